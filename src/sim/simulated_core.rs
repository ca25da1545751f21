//! The simulator's interface to a consensus core's checks, texts and known bugs.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use bytes::Bytes;

use super::Schedule;
use super::bug_search::BugSearch;
use super::coverage::CoverageEvent;
use super::properties::{Properties, PropertyResult};
use kvraft_consensus::types::{Instant, LogIndex, NodeId, Term};
use kvraft_consensus::{Consensus, Entry, Lie, Persist, Signer};

/// A core's own properties, coverage, message texts and known bugs.
///
/// The [properties](super::properties) that hold for every core are checked without it. A core
/// without a lasting leader can leave out the checks of leaders.
pub trait SimulatedCore: Consensus {
    /// State that the core's own checks keep during a run.
    type Checks: Debug + Default;
    /// Bug that can be enabled in a cluster of this core.
    type KnownBug;

    /// False if [`Consensus::leader`] changes with every block, so that no check should follow it.
    const HAS_LEADER: bool = true;

    /// Returns the nodes that lie in a run, and their lies.
    fn liars(_schedule: &Schedule) -> BTreeMap<NodeId, BTreeSet<Lie>> {
        BTreeMap::new()
    }

    /// Returns the holder of a node's keys, if the core signs its messages.
    fn signer(_schedule: &Schedule, _id: NodeId) -> Option<Box<dyn Signer<Self>>> {
        None
    }

    /// Returns a command as a client of this core sends it.
    fn sign_as_client(command: Bytes) -> Bytes {
        command
    }

    /// Changes the entries of a write into those that the state machine will get.
    fn as_applied(_entries: &mut [Entry]) {}

    /// Checks a write that `id` requests, before the model of its log changes.
    fn check_write(
        properties: &mut Properties<Self>,
        id: NodeId,
        persist: &Persist<Self::HardState>,
    ) -> PropertyResult;

    /// Checks a message that leaves `from`.
    fn check_send(
        properties: &mut Properties<Self>,
        from: NodeId,
        to: NodeId,
        message: &Self::Message,
    ) -> PropertyResult;

    /// Checks a node that has begun to lead `term`.
    fn check_leader(
        _properties: &mut Properties<Self>,
        _id: NodeId,
        _term: Term,
    ) -> PropertyResult {
        Ok(())
    }

    /// Checks a node that still believes that it leads, although another one has led a newer term
    /// since `_since`.
    fn check_superseded(_id: NodeId, _since: Instant, _now: Instant) -> PropertyResult {
        Ok(())
    }

    /// Checks a leader that stopped leading when it received a message.
    fn check_step_down(_id: NodeId, _from: NodeId, _message: &Self::Message) -> PropertyResult {
        Ok(())
    }

    /// Returns the kind of event as which a sent message counts.
    fn coverage_of(message: &Self::Message) -> Option<CoverageEvent>;

    /// Returns the approximate size of a message on the wire, for links with a limited rate.
    fn link_bytes(message: &Self::Message) -> usize;

    /// Describes a message in one line.
    fn describe(message: &Self::Message) -> String;

    /// Returns true if a message belongs in a trace. Routine messages do not.
    fn is_notable(message: &Self::Message) -> bool;

    /// Returns true if an honest node sends the message to all others, so that a trace shows it
    /// only once.
    fn is_broadcast(_message: &Self::Message) -> bool {
        false
    }

    /// Returns the position that a routine message acknowledges. A trace shows the message if the
    /// position is new.
    fn acknowledged(_message: &Self::Message) -> Option<(Term, LogIndex)> {
        None
    }

    /// Returns the entries in a message, so that a trace can omit some of them.
    fn entries_mut(message: &mut Self::Message) -> Option<&mut Vec<Entry>>;

    /// Returns the search plan for a known bug.
    fn search_for(bug: Self::KnownBug) -> BugSearch;
}
