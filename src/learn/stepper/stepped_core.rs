//! Interface of a core for the stepper, in addition to that for the simulator.

use bytes::Bytes;
use kvraft_consensus::{Consensus, Effect, Entry, Input, Status};
use kvraft_sim::SimulatedCore;
use kvraft_types::{Instant, NodeId};

use crate::frame::Sentence;
use crate::log::Log;
use crate::properties::Property;

/// One call of [`Consensus::step`].
pub struct Transition<'a, C: Consensus> {
    pub now: Instant,
    pub input: &'a Input<C>,
    pub effects: &'a [Effect<C>],
    pub old_core: &'a C,
    pub core: &'a C,
    pub before: &'a Status,
    pub after: &'a Status,
    /// The log after the call.
    pub log: &'a Log,
}

impl<C: Consensus> Transition<'_, C> {
    /// Completes sentences that begin with their verb, and whose subject is this node.
    pub fn with_subject(&self, sentences: impl Iterator<Item = Sentence>) -> Vec<Sentence> {
        let id = self.after.id;
        sentences.map(|it| Sentence { text: format!("Node {id} {}.", it.text), ..it }).collect()
    }

    pub fn sent(&self) -> impl Iterator<Item = (NodeId, &C::Message)> {
        self.effects.iter().filter_map(|effect| match effect {
            Effect::Send { to, message, .. } => Some((*to, message)),
            _ => None,
        })
    }
}

pub trait SteppedCore: SimulatedCore {
    const TERM_NAME: &'static str;
    /// Properties that the core guarantees.
    const PROPERTIES: &'static [Property];
    /// Chapter on crashes and restarts.
    const RESTART_CHAPTER: &'static str;

    /// Says what the core did, and why.
    fn explain(transition: &Transition<'_, Self>) -> Vec<Sentence>;

    fn role_name(status: &Status) -> String;

    /// Returns the name and the deadline of the timer that `timeout` fires.
    fn timer(&self) -> Option<(&'static str, Instant)>;

    /// Describes the content of each entry.
    fn contents(entries: &[Entry]) -> Vec<String>;

    fn label(message: &Self::Message) -> String;

    fn text(message: &Self::Message) -> String;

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
