//! The interface between a consensus algorithm and the code that drives it.
//!
//! A consensus core is a *value*. It receives events ([`Input`]) and returns the actions to take
//! ([`Effect`]). It has no sockets, files, clock, threads or global random generator: the driver
//! passes in the time ([`Instant`]) and a random seed, and performs disk writes and network
//! transfers. So the same core runs in a node, in a simulator, and in a test that steps it by hand.
//! All events go through [`Consensus::step`], so a recorded run can be replayed elsewhere.
//!
//! `kvraft-consensus` has Raft, and `kvraft-simplex` has a core that tolerates lying members. The
//! layers above this interface must not depend on the core that they drive.
//!
//! ```text
//!              Input                                   Effect
//!   Elapsed ───────────┐                      ┌──► Persist{seq, …} ──► the log ──► Persisted{seq}
//!   Receive{from, m} ──┤    ┌────────────┐    ├──► Send{to, m, after} ──► a link to a peer
//!   Propose(batch) ────┼───►│    core    │────┼──► Apply{entries} ──► state machine ──► Applied
//!   Read{ticket} ──────┤    └────────────┘    ├──► ServeRead / Accepted / Refuse ──► a client
//!   Persisted{seq} ────┤                      ├──► ReadLog ──► the log ──► LogRead
//!   Transfer, Change… ─┘                      └──► Read/Write/InstallSnapshot, Compact
//! ```
//!
//! # Durability
//!
//! The driver answers each [`Effect::Persist`] with [`Input::Persisted`], in order. Several writes
//! may share one fdatasync. An [`Effect::Send`] with `after` waits until that write is durable.
//! Without `after` it is sent immediately. So votes and acknowledgements wait for the disk, but
//! heartbeats and the leader's entries do not (dissertation §10.2.1: the leader writes to its disk
//! in parallel with its followers).
//!
//! # Memory
//!
//! A core keeps the end of the log in memory: all entries that are not yet both committed and
//! applied, and a cache of limited size before them. It reads older entries from disk
//! ([`Effect::ReadLog`]), for a follower that is far behind, or for its own state machine after a
//! restart.

#![warn(missing_docs)]

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::hash::Hash;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use kvraft_types::{Instant, LogIndex, NodeId, Term};

mod algorithm;
mod config;
mod configuration;
mod entry;
mod fault_model;
mod hard_state;
pub mod known_bugs;
mod lie;
mod message;
#[doc(hidden)]
pub mod printer;
mod role;
pub mod roster;
mod signed_command;
mod signer;
mod snapshot_transfer;
pub mod speed;
mod status;
mod step;
mod timeouts;
pub mod types;

pub use algorithm::Algorithm;
pub use config::{Config, Lease};
pub use configuration::{Configuration, MembershipChange};
pub use entry::{Entry, Payload};
pub use fault_model::{Capabilities, FaultModel};
pub use hard_state::{CoreHardState, TermAndVote, ToBytes};
pub use lie::Lie;
pub use message::{CoreMessage, EntrySpan, MessageSummary};
pub use role::Role;
pub use snapshot_transfer::SnapshotChunk;
pub use status::{GroupCommit, PeerStatus, Status};
pub use step::{Effect, Input, Persist, Proposal, Refusal};
pub use timeouts::Timeouts;

// Only kvraft's own Byzantine core and its driver need these.
#[doc(hidden)]
pub use signed_command::SignedCommand;
#[doc(hidden)]
pub use signer::{CommandCheck, Signer};
#[doc(hidden)]
pub use snapshot_transfer::SnapshotTransfer;

/// Consensus algorithm as a deterministic value. See the [module](self) for the contract. A core
/// can be cloned, compared, hashed and serialized, including its random generator, so that a run
/// can be recorded and replayed.
pub trait Consensus: Clone + Hash + Eq + Debug + Serialize + DeserializeOwned {
    /// Message between members.
    type Message: CoreMessage + Clone + Hash + Eq + Debug + Serialize + DeserializeOwned;
    /// State that must survive a crash, besides the log. For Raft: term and vote.
    type HardState: CoreHardState + Clone + Hash + Eq + Debug;
    /// Evidence of a commit: none for Raft, a quorum certificate for a Byzantine algorithm.
    type Proof: Clone + Hash + Eq + Debug;

    /// Name of the algorithm, for messages to people.
    const NAME: &'static str = "consensus";
    /// Digest of the core's source. Only a core with the same digest can replay a recording.
    const FINGERPRINT: &'static str;
    /// Faults that the algorithm tolerates. The layers above take their quorum sizes from it.
    const FAULT_MODEL: FaultModel = FaultModel::Crash;

    /// Restores a core from the data on disk. `config.seed` is its only source of randomness, and
    /// `now` its first time.
    fn recover(now: Instant, config: Config, saved: PersistedState<Self>) -> Self;

    /// Handles an event. It cannot fail: invalid input changes nothing, and is reported by an
    /// effect ([`Effect::PeerRejected`], [`Effect::Refuse`]).
    fn step(&mut self, now: Instant, input: Input<Self>) -> Vec<Effect<Self>>;

    /// Returns the time of the next [`Input::Elapsed`], if nothing else happens before. There is no
    /// periodic tick, and a simulator can jump from one deadline to the next.
    fn next_deadline(&self) -> Option<Instant>;

    /// Returns the leader that this core knows; itself, if it is the leader.
    fn leader(&self) -> Option<NodeId>;

    /// Lets the core lengthen its timeouts while its links or disks are slow, with the configured
    /// ones as the lower bound, and hand its leadership to a much faster member. The driver calls
    /// this before the first step, or not at all. By default, it has no effect.
    fn adapt_timeouts(&mut self, _now: Instant) {}

    /// Returns the current timeouts, if the core [adapts](Self::adapt_timeouts) them.
    fn timeouts(&self) -> Option<Timeouts> {
        None
    }

    /// Returns the speed of this member, if the core [measures](Self::adapt_timeouts) it.
    fn speed(&self, _now: Instant) -> Option<speed::Speed> {
        None
    }

    /// Returns how long to wait for `peer`, if the core [measures](Self::adapt_timeouts) that.
    fn peer_timing(&self, _peer: NodeId) -> Option<speed::PeerTiming> {
        None
    }

    /// Returns `Some` while the core recovers [from a loss](CoreHardState::after_loss), with the
    /// members whose answers it lacks.
    fn recovering(&self) -> Option<BTreeSet<NodeId>> {
        None
    }

    /// Returns the indexes of the snapshots that are being sent. Their files must not be removed.
    fn snapshots_in_use(&self) -> BTreeSet<LogIndex>;

    /// Returns the core's status.
    fn status(&self) -> Status;

    /// Returns the group's highest known commit index; `None` if the core does not track it.
    fn group_commit(&self) -> Option<GroupCommit> {
        None
    }

    /// Returns the values against which the next step is checked.
    fn checkpoint(&self) -> Checkpoint;

    /// Panics if the core's state, or the step from `before` to it, violates an invariant of the
    /// algorithm. The node then stops, because it cannot continue safely.
    fn assert_invariants(&self, before: &Checkpoint);
}

/// Mark of a snapshot in the log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SnapshotMetadata {
    /// Index of the last entry that the snapshot covers.
    pub index: LogIndex,
    /// Term of that entry.
    pub term: Term,
    /// Configuration in effect at `index`.
    pub configuration: Configuration,
}

/// Data on disk when a core starts.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PersistedState<C: Consensus> {
    /// Last hard state that was written.
    pub hard_state: C::HardState,
    /// Latest snapshot, from which the state machine starts; zeros if there is none.
    pub snapshot: SnapshotMetadata,
    /// Index and term of the entry immediately preceding the log. This is the snapshot's last
    /// entry, or an earlier one if the log still contains entries that the snapshot covers.
    pub log_start: (LogIndex, Term),
    /// All configurations in the log, in order.
    pub configurations: Vec<(LogIndex, Configuration)>,
    /// Terms of the log entries as runs: first index and term of each. Terms never decrease.
    pub term_runs: Vec<(LogIndex, Term)>,
    /// Index of the last log entry; the snapshot's index if the log is empty.
    pub last_index: LogIndex,
}

/// Values that limit what the next step may change. Cheap to copy, so production checks every step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Checkpoint {
    /// Current role.
    pub role: Role,
    /// Current term.
    pub term: Term,
    /// Candidate that has the vote of that term.
    pub voted_for: Option<NodeId>,
    /// Last entry known to be committed.
    pub commit_index: LogIndex,
    /// Last entry that the state machine has applied.
    pub applied_index: LogIndex,
    /// Last entry of the log.
    pub last_index: LogIndex,
}
