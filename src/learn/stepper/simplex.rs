//! Simplex in the stepper. Signatures are blank, because no command signs in another node's name.

use bytes::Bytes;
use kvraft_consensus::{Consensus, Effect, Entry, Input, Payload, Refusal, Status};
use kvraft_printer::Printer;
use kvraft_simplex::{Block, Kind, Message, Signature, Simplex, Statement, Vote, Voters};
use kvraft_types::{Instant, NodeId};

use crate::entry_text::content;
use crate::frame::{Sentence, node_list};
use crate::properties::Property;
use crate::stepped_core::{SteppedCore, Transition};

type Step<'a> = Transition<'a, Simplex>;

impl SteppedCore for Simplex {
    const TERM_NAME: &'static str = "view";
    // Logs may differ within a view, as long as no node commits the difference.
    const PROPERTIES: &'static [Property] =
        &[Property::StateMachineSafety, Property::FreshReads, Property::Invariants];
    const RESTART_CHAPTER: &'static str = "restart";
    const HAS_LEADER: bool = false;

    /// Each one repeats a message or an effect of the core, so there are no further facts to check.
    type Reason = Sentence;

    fn reasons(step: &Step) -> Vec<Sentence> {
        let view = (step.after.term > step.before.term).then(|| {
            let view = step.after.term;
            let text = format!("enters view {view}: a quorum has voted to end the view before it");
            Sentence::detail("certificates", text)
        });
        let proofs = step.core.evidence().filter(|it| step.old_core.evidence().all(|o| o != *it));
        let proofs = proofs.map(|it| Sentence::notable("evidence", format!("proves a lie: {it}")));
        let effects = step.effects.iter().filter_map(effect);
        input(step).into_iter().chain(view).chain(proofs).chain(effects).collect()
    }

    fn sentence(reason: &Sentence) -> Sentence {
        reason.clone()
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
                let writes = block.commands().iter().map(|it| String::from_utf8_lossy(it));
                format!("{} [{}]", vote.statement, writes.collect::<Vec<_>>().join(", "))
            }
            Message::Requests { requests, .. } => format!("client requests: {}", requests.len()),
            other => Printer::CORE.simplex_message(other),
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

fn input(step: &Step) -> Option<Sentence> {
    let is_refused = step.effects.iter().any(|it| matches!(it, Effect::Refuse { .. }));
    let (chapter, text) = match step.input {
        Input::Propose(_) | Input::Read { .. } if is_refused => return None,
        Input::Read { .. } => ("reads", "asks a quorum whether it misses a block".to_owned()),
        Input::Propose(_) => {
            ("requests", "keeps the client's request until a block holds it".to_owned())
        }
        Input::Elapsed => ("certificates", "wakes up, and sends what is due".to_owned()),
        Input::Receive { from, message } if *from != step.after.id => match message {
            Message::Vote(Vote { statement, .. }) => {
                let quorum = Voters::new(&step.after.configuration.voters).quorum();
                (
                    "vote",
                    format!("gets {statement} from node {from}; a quorum is {quorum} such votes"),
                )
            }
            Message::Certificate(it) => {
                let signers = node_list(it.signatures.keys().copied());
                ("certificates", format!("gets proof that {signers} signed {}", it.statement))
            }
            other => {
                let chapter = match other {
                    Message::Propose { .. } => "proposal",
                    Message::Requests { .. } => "requests",
                    Message::Evidence(_) => "evidence",
                    Message::WhichView { .. } | Message::InView { .. } => "reads",
                    _ => "catch_up",
                };
                (chapter, format!("receives “{}” from node {from}", Simplex::text(other)))
            }
        },
        _ => return None,
    };
    Some(Sentence::detail(chapter, text))
}

fn effect(effect: &Effect<Simplex>) -> Option<Sentence> {
    let (chapter, text) = match effect {
        Effect::Send { message: Message::Sign(statement), .. } => {
            let (chapter, why) = match statement.kind() {
                Kind::Propose => ("proposal", "it is the proposer of this view"),
                Kind::Notarize => ("notarization", "this is the first valid block of the view"),
                Kind::Nullify => ("nullification", "it gives up on this view"),
                Kind::Finalize => (
                    "finalization",
                    "a quorum has notarized it, and this node has not signed Nullify",
                ),
            };
            return Some(Sentence::detail(chapter, format!("signs {statement}: {why}")));
        }
        Effect::Apply { entries, .. } => {
            let writes = entries.iter().filter(|it| matches!(it.payload, Payload::Command(_)));
            let writes = writes.map(content).reduce(|all, next| format!("{all}, {next}"))?;
            let why = "a quorum has finalized this block or a later one";
            ("finalization", format!("applies {writes}: {why}"))
        }
        Effect::ServeRead { at, .. } => {
            ("reads", format!("may answer the read once it has applied entry {at}: it is final"))
        }
        Effect::Refuse { why: Refusal::Invalid(why), .. } => {
            ("requests", format!("refuses the request: {why}"))
        }
        Effect::Refuse { .. } => ("requests", "refuses the request: it is busy".to_owned()),
        Effect::PeerRejected { from, why } => {
            ("proposal", format!("rejects a message of node {from}: {why}"))
        }
        _ => return None,
    };
    Some(Sentence::notable(chapter, text))
}
