//! Raft in the stepper.

mod explain;
mod forge;
mod messages;
mod reason;
mod wording;

#[cfg(test)]
mod tests;

use bytes::Bytes;
use kvraft_consensus::raft::{HardState, Message, Raft};
use kvraft_core_api::printer::Printer;
use kvraft_core_api::{Consensus, Entry, Payload, Role, Status, TermAndVote};
use kvraft_types::Instant;
use kvraft_types::known_bugs::Bug;

use crate::stepper::entry_text::content;
use crate::stepper::frame::Sentence;
use crate::stepper::properties::Property;
use crate::stepper::stepped_core::{SteppedCore, Transition};

/// Known bugs of the log and the replica, which scripts do not run.
const OUTSIDE_THE_CORE: &[Bug] = &[
    Bug::SyncRetried,
    Bug::AckBeforeDisk,
    Bug::CorruptionCut,
    Bug::SnapshotAheadOfState,
    Bug::CompactionGap,
    Bug::WipedNodeReturns,
    Bug::DivergentApply,
];

/// Returns the known bug of the core that has this name.
pub fn known_bug(name: &str) -> Result<Bug, String> {
    let bugs = Bug::ALL.iter().copied().filter(|bug| !OUTSIDE_THE_CORE.contains(bug));
    bugs.clone().find(|bug| bug.slug() == name).ok_or_else(|| {
        let names: Vec<_> = bugs.map(Bug::slug).collect();
        format!("`{name:.40}` is not a known bug of the core; choose one of {}", names.join(", "))
    })
}

impl SteppedCore for Raft {
    const TERM_NAME: &'static str = "term";
    const PROPERTIES: &'static [Property] = Property::ALL;
    const RESTART_CHAPTER: &'static str = "state";

    type Reason = reason::Reason;
    type Notes = ();

    fn reasons(transition: &Transition<'_, Raft>, (): &mut ()) -> Vec<Self::Reason> {
        explain::reasons(transition)
    }

    fn sentence(reason: &Self::Reason) -> Sentence {
        wording::sentence(reason)
    }

    fn hard_state_with(term_and_vote: TermAndVote) -> HardState {
        term_and_vote
    }

    fn role_name(status: &Status) -> String {
        status.role.to_string()
    }

    fn timer(&self) -> Option<(&'static str, Instant)> {
        match self.checkpoint().role {
            Role::Learner => None,
            Role::Leader => Some(("heartbeat", self.role_deadline())),
            _ => Some(("election", self.role_deadline())),
        }
    }

    fn contents(entries: &[Entry]) -> Vec<String> {
        entries.iter().map(content).collect()
    }

    fn label(message: &Message) -> String {
        messages::label(message)
    }

    fn text(message: &Message) -> String {
        messages::text(message)
    }

    fn trace(message: &Message) -> String {
        message.describe(Printer::CORE)
    }

    fn with_write(message: &Message, write: &Bytes) -> Option<Message> {
        let mut altered = message.clone();
        let Message::AppendEntries { entries, .. } = &mut altered else { return None };
        let last = entries.iter_mut().rfind(|it| matches!(it.payload, Payload::Command(_)))?;
        last.payload = Payload::Command(write.clone());
        Some(altered)
    }

    fn forge(words: &[String]) -> Result<Message, String> {
        forge::message(words)
    }
}
