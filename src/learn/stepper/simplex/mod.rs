//! Simplex in the stepper.
//!
//! The signatures of nodes are blank, because no command signs in another node's name. Those of
//! clients are checked, so a liar can choose among their writes but cannot invent one.

mod explain;
mod reason;
mod wording;

#[cfg(test)]
mod tests;

use bytes::Bytes;
use kvraft_core_api::printer::Printer;
use kvraft_core_api::{Consensus, Entry, Payload, Status};
use kvraft_simplex::{Block, Message, Signature, Simplex, Statement, Vote};
use kvraft_types::{Instant, NodeId};

use crate::stepper::entry_text::{content, write_text};
use crate::stepper::frame::Sentence;
use crate::stepper::properties::Property;
use crate::stepper::signed_write;
use crate::stepper::stepped_core::{SteppedCore, Transition};
use reason::Reason;

impl SteppedCore for Simplex {
    const TERM_NAME: &'static str = "view";
    // Logs may differ within a view, as long as no node commits the difference.
    const PROPERTIES: &'static [Property] =
        &[Property::StateMachineSafety, Property::FreshReads, Property::Invariants];
    const RESTART_CHAPTER: &'static str = "restart";
    const HAS_LEADER: bool = false;

    type Reason = Reason;
    type Notes = explain::Notes;

    fn reasons(transition: &Transition<'_, Simplex>, notes: &mut Self::Notes) -> Vec<Reason> {
        explain::reasons(transition, notes)
    }

    fn sentence(reason: &Reason) -> Sentence {
        wording::sentence(reason)
    }

    /// Only a proposal can have a forged write, because `lie` alters nothing else.
    fn verify(from: NodeId, message: &Message) -> Result<(), Reason> {
        let Message::Propose { block, .. } = message else { return Ok(()) };
        match block.commands().iter().find(|it| signed_write::open(it).1.is_none()) {
            Some(forged) => Err(Reason::RejectsForgery { from, write: write_text(forged) }),
            None => Ok(()),
        }
    }

    fn as_applied(entries: &mut [Entry]) {
        for block in entries.chunk_by_mut(|a, b| a.term == b.term) {
            block[0].payload = Payload::Noop;
        }
    }

    fn role_name(status: &Status) -> String {
        if status.leader == Some(status.id) { "proposer" } else { "voter" }.to_owned()
    }

    fn timer(&self) -> Option<(&'static str, Instant)> {
        Some(("timer", self.next_deadline()?))
    }

    fn contents(entries: &[Entry]) -> Vec<String> {
        let blocks = entries.chunk_by(|a, b| a.term == b.term).flat_map(|entries| {
            let name = Block::from_entries(entries).map(|block| block.hash().to_string());
            let header = name.unwrap_or_else(|| content(&entries[0]));
            [header].into_iter().chain(entries[1..].iter().map(content))
        });
        blocks.collect()
    }

    fn label(message: &Message) -> String {
        let name = match message {
            Message::Propose { vote, .. } | Message::Vote(vote) => {
                return format!("{:?}", vote.statement.kind());
            }
            Message::Requests { .. } => "requests",
            Message::Certificate(_) => "certificate",
            Message::Progress(_) => "progress",
            Message::Fetch { .. } => "fetch",
            Message::Blocks { .. } => "blocks",
            Message::Evidence(_) => "evidence",
            Message::WhichView { .. } | Message::InView { .. } => "read",
            _ => "snapshot",
        };
        name.to_owned()
    }

    fn text(message: &Message) -> String {
        match message {
            Message::Propose { vote, block } => {
                let writes = block.commands().iter().map(write_text);
                format!("{} [{}]", vote.statement, writes.collect::<Vec<_>>().join(", "))
            }
            Message::Requests { requests, .. } => format!("client requests: {}", requests.len()),
            other => other.describe(Printer::CORE),
        }
    }

    fn with_write(message: &Message, write: &Bytes) -> Option<Message> {
        let Message::Propose { vote, block } = message else { return None };
        let mut writes = block.commands().to_vec();
        *writes.last_mut()? = write.clone();
        let block = Block::new(block.header().clone(), writes);
        let statement = Statement::Propose { view: block.view(), block: block.hash() };
        Some(Message::Propose { vote: Vote { statement, ..*vote }, block })
    }

    fn sign(signer: NodeId, request: Message) -> Option<Message> {
        let Message::Sign(statement) = request else { return None };
        Some(Message::Vote(Vote { statement, signer, signature: Signature::default() }))
    }
}
