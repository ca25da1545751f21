//! Interface of a core for the stepper.

use bytes::Bytes;
use kvraft_core_api::{Consensus, Effect, Entry, Input, Status, TermAndVote};
use kvraft_types::{Instant, LogIndex, NodeId, Term};

use crate::stepper::frame::Sentence;
use crate::stepper::log::Log;
use crate::stepper::properties::Property;
use crate::stepper::setup::Setup;

/// One call of [`Consensus::step`].
pub struct Transition<'a, C: Consensus> {
    pub now: Instant,
    pub setup: &'a Setup,
    pub input: &'a Input<C>,
    pub effects: &'a [Effect<C>],
    pub old_core: &'a C,
    pub core: &'a C,
    pub before: &'a Status,
    pub after: &'a Status,
    /// The log before and after the call.
    pub old_log: &'a Log,
    pub log: &'a Log,
}

impl<C: SteppedCore> Transition<'_, C> {
    pub fn has_timer_expired(&self) -> bool {
        self.old_core.timer().is_some_and(|(_, deadline)| deadline <= self.now)
    }

    /// Returns the term of an entry after the call. That of the last discarded one is still known.
    pub fn term_at(&self, index: LogIndex) -> Option<Term> {
        let (start, term) = self.log.start;
        self.log.get(index).map(|entry| entry.term).or((index == start).then_some(term))
    }

    pub fn sent(&self) -> impl Iterator<Item = (NodeId, &C::Message)> {
        self.effects.iter().filter_map(|effect| match effect {
            Effect::Send { to, message, .. } => Some((*to, message)),
            _ => None,
        })
    }
}

pub trait SteppedCore: Consensus {
    const TERM_NAME: &'static str;
    /// Properties that the core guarantees.
    const PROPERTIES: &'static [Property];
    /// Chapter on crashes and restarts.
    const RESTART_CHAPTER: &'static str;
    /// False if the leader changes with every block, and tracks no follower's log.
    const HAS_LEADER: bool = true;

    /// Something that the core did, with the facts that explain it.
    type Reason: Clone;

    /// Facts for later reasons that the core keeps private. A restart clears them.
    type Notes: Clone + Default;

    fn reasons(transition: &Transition<'_, Self>, notes: &mut Self::Notes) -> Vec<Self::Reason>;

    /// Returns a sentence that begins with its verb. Its subject is the node.
    fn sentence(reason: &Self::Reason) -> Sentence;

    /// Checks the signatures in a message, as a node does before its core gets the message.
    fn verify(_from: NodeId, _message: &Self::Message) -> Result<(), Self::Reason> {
        Ok(())
    }

    /// Returns the state on the disk of a node that starts with older entries.
    fn hard_state_with(_: TermAndVote) -> Self::HardState {
        Self::HardState::default()
    }

    /// Changes entries of the log into those that the state machine gets.
    fn as_applied(_entries: &mut [Entry]) {}

    fn role_name(status: &Status) -> String;

    /// Returns the name and the deadline of the timer that `timeout` fires.
    fn timer(&self) -> Option<(&'static str, Instant)>;

    /// Describes the content of each entry.
    fn contents(entries: &[Entry]) -> Vec<String>;

    fn label(message: &Self::Message) -> String;

    fn text(message: &Self::Message) -> String;

    /// Describes a message with all of its fields, for a golden script.
    fn trace(message: &Self::Message) -> String {
        Self::text(message)
    }

    /// Returns the message with `write` in place of its last write; `None` if it has none.
    fn with_write(message: &Self::Message, write: &Bytes) -> Option<Self::Message>;

    /// Parses the arguments of `forge`.
    fn forge(_words: &[String]) -> Result<Self::Message, String> {
        Err(format!("messages of {} cannot be forged; use `lie`", Self::NAME))
    }

    /// Answers a core's request for a signature.
    fn sign(_id: NodeId, _request: Self::Message) -> Option<Self::Message> {
        None
    }
}
