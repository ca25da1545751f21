//! The interface between a consensus algorithm and the code that drives it.
//!
//! A consensus core is a *value*. It receives events ([`Input`]) and returns the actions to take
//! ([`Effect`]). It has no sockets, files, clock, threads or global random generator: the driver
//! passes in the time ([`Instant`]) and a random seed, and performs disk writes and network
//! transfers. So the same core runs in a node, in a simulator, and in a test that steps it by hand.
//! All events go through [`Consensus::step`], so a recorded run can be replayed elsewhere.
//!
//! This crate has Raft ([`raft`]), and `kvraft-simplex` has a core that tolerates lying members.
//! The layers above this interface must not depend on the core that they drive.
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
//!
//! # Example
//!
//! ```
#![doc = include_str!("examples/three_nodes.rs")]
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::hash::Hash;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use kvraft_types::{Instant, LogIndex, NodeId, RequestId, Term, WriteId};

mod algorithm;
mod config;
mod entry;
mod fault_model;
pub mod known_bugs;
mod lie;
mod message_summary;
pub mod raft;
mod role;
mod signed_command;
mod signer;
mod snapshot_transfer;
#[doc(hidden)]
pub mod speed;
mod status;
mod timeouts;
mod to_bytes;
pub mod types;

pub use algorithm::Algorithm;
pub use config::{Config, Lease};
pub use entry::{Entry, Payload};
pub use fault_model::{Capabilities, FaultModel};
pub use lie::Lie;
pub use message_summary::{EntrySpan, MessageSummary};
pub use role::Role;
pub use signed_command::SignedCommand;
pub use signer::{CommandCheck, Signer};
pub use snapshot_transfer::{SnapshotChunk, SnapshotTransfer};
pub use status::{GroupCommit, PeerStatus, Status};
pub use timeouts::Timeouts;
pub use to_bytes::ToBytes;

/// The part of any core's hard state that tools show and check. Raft's hard state has nothing else.
pub type TermAndVote = raft::HardState;

/// Digest of this crate's source. Only a core with the same digest can replay a recording.
pub const FINGERPRINT: &str = env!("KVRAFT_CORE");

/// Consensus algorithm as a deterministic value. See the [module](self) for the contract. A core
/// can be cloned, compared, hashed and serialized, including its random generator, so that a run
/// can be recorded and replayed.
pub trait Consensus: Clone + Hash + Eq + Debug + Serialize + DeserializeOwned {
    /// Message between members.
    type Message: Clone + Hash + Eq + Debug + Serialize + DeserializeOwned;
    /// State that must survive a crash, besides the log. For Raft: term and vote.
    type HardState: Clone + Hash + Eq + Debug + Default + ToBytes;
    /// Evidence of a commit: none for Raft, a quorum certificate for a Byzantine algorithm.
    type Proof: Clone + Hash + Eq + Debug;

    /// Name of the algorithm, for messages to people.
    const NAME: &'static str = "consensus";
    /// Digest of the core's source. Only a core with the same digest can replay a recording, so a
    /// core in another crate needs its own.
    const FINGERPRINT: &'static str = FINGERPRINT;
    /// Faults that the algorithm tolerates. The layers above take their quorum sizes from it.
    const FAULT_MODEL: FaultModel = FaultModel::Crash;

    /// Restores a core from the data on disk. `config.seed` is its only source of randomness, and
    /// `now` its first time.
    fn recover(now: Instant, config: Config, saved: PersistedState<Self>) -> Self;

    /// Handles an event. It cannot fail: invalid input changes nothing, and is reported by an
    /// effect ([`Effect::PeerRejected`], [`Effect::Refuse`]).
    fn step(&mut self, now: Instant, input: Input<Self>) -> Vec<Effect<Self>>;

    /// Returns the bytes that this message would add to the log, for a disk that is nearly full.
    fn log_bytes(message: &Self::Message) -> usize;

    /// Classifies a message. By default, it is bulk if it adds to the log.
    fn summarize(message: &Self::Message) -> MessageSummary {
        match Self::log_bytes(message) {
            0 => MessageSummary::Urgent,
            _ => MessageSummary::Bulk,
        }
    }

    /// Returns the entries of a message whose first entries a transport may omit, if the receiver
    /// gets them from an earlier message. By default, there is no such message.
    fn entry_span(_: &Self::Message) -> Option<EntrySpan> {
        None
    }

    /// Removes the entries before `first`, which is within the message's [span](Self::entry_span).
    fn skip_entries(_: &mut Self::Message, _first: LogIndex) {}

    /// Returns the term and the vote in a hard state, as [`Status`] shows them after a restart. By
    /// default, there are none.
    fn term_and_vote(_hard_state: &Self::HardState) -> TermAndVote {
        TermAndVote::default()
    }

    /// Returns the term and the index of an entry that a hard state shows to be committed. By
    /// default, it shows none. No block of entries continues past that one.
    fn committed_in(_hard_state: &Self::HardState) -> (Term, LogIndex) {
        Default::default()
    }

    /// Returns the hard state of a member that has entered `term` and promised nothing in it. Tools
    /// need it to restore a backup or to replace a lost quorum; with `None`, they refuse.
    fn hard_state_in(_term: Term) -> Option<Self::HardState> {
        None
    }

    /// Returns the time of the next [`Input::Elapsed`], if nothing else happens before. There is no
    /// periodic tick, and a simulator can jump from one deadline to the next.
    fn next_deadline(&self) -> Option<Instant>;

    /// Returns the leader that this core knows; itself, if it is the leader.
    fn leader(&self) -> Option<NodeId>;

    /// Returns the member whose core accepts this member's [`Input::Propose`]: by default, the
    /// leader. Writes are forwarded to it unless it is this member. Writes and reads wait while
    /// there is none, and are tried again when the leader or the term changes.
    fn proposal_target(&self) -> Option<NodeId> {
        self.leader()
    }

    /// Lets the core lengthen its timeouts while its links or disks are slow, with the configured
    /// ones as the lower bound, and hand its leadership to a much faster member. The driver calls
    /// this before the first step, or not at all. By default, it has no effect.
    fn adapt_timeouts(&mut self, _now: Instant) {}

    /// Returns the current timeouts, if the core [adapts](Self::adapt_timeouts) them.
    fn timeouts(&self) -> Option<Timeouts> {
        None
    }

    /// Returns the speed of this member, if the core [measures](Self::adapt_timeouts) it.
    #[doc(hidden)]
    fn speed(&self, _now: Instant) -> Option<speed::Speed> {
        None
    }

    /// Returns how long to wait for `peer`, if the core [measures](Self::adapt_timeouts) that.
    #[doc(hidden)]
    fn peer_timing(&self, _peer: NodeId) -> Option<speed::PeerTiming> {
        None
    }

    /// True if `message`, from another member, shows that the leader is handing over on purpose.
    #[doc(hidden)]
    fn is_planned_change(_message: &Self::Message) -> bool {
        false
    }

    /// Returns the hard state of a member that has lost an unknown part of its log, given the last
    /// one that it can read. With it, the core promises nothing until its peers have made up for
    /// the loss. A hard state that already says so stays the same. `None` if the core cannot
    /// recover.
    #[doc(hidden)]
    fn after_loss(_hard_state: &Self::HardState) -> Option<Self::HardState> {
        None
    }

    /// Returns `Some` while the core recovers [from a loss](Self::after_loss), with the members
    /// whose answers it lacks.
    #[doc(hidden)]
    fn recovering(&self) -> Option<BTreeSet<NodeId>> {
        None
    }

    /// True if only a leader sends `message`.
    #[doc(hidden)]
    fn is_from_leader(_message: &Self::Message) -> bool {
        false
    }

    /// Returns the indexes of the snapshots that are being sent. Their files must not be removed.
    fn snapshots_in_use(&self) -> BTreeSet<LogIndex>;

    /// Returns the core's status.
    fn status(&self) -> Status;

    /// Returns the group's highest known commit index; `None` if the core does not track it.
    fn group_commit(&self) -> Option<GroupCommit> {
        None
    }

    /// Returns the number of turns that a member has missed, if the members propose in turn.
    #[doc(hidden)]
    fn missed_turns(&self, _member: NodeId) -> u64 {
        0
    }

    /// Returns the values against which the next step is checked.
    fn checkpoint(&self) -> Checkpoint;

    /// Panics if the core's state, or the step from `before` to it, violates an invariant of the
    /// algorithm. The node then stops, because it cannot continue safely.
    fn assert_invariants(&self, before: &Checkpoint);
}

/// Event for a core.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(bound = "")]
pub enum Input<C: Consensus> {
    /// Time has passed. A deadline may be due.
    Elapsed,
    /// A message arrived. `from` is the sender according to the transport.
    Receive { from: NodeId, message: C::Message },
    /// Commands from clients, to be appended in this order. Each is answered by
    /// [`Effect::Accepted`] or [`Effect::Refuse`].
    Propose(Vec<Proposal>),
    /// Read request of a client, answered by [`Effect::ServeRead`] or [`Effect::Refuse`].
    Read { ticket: RequestId },
    /// Request to start an election immediately, regardless of the election timeout.
    Campaign,
    /// Request to transfer the leadership to `to`, or to the best other voter. Answered by
    /// [`Effect::Refuse`] if the transfer is impossible or takes longer than an election timeout.
    /// If it succeeds, there is a new leader, and no answer.
    Transfer { ticket: RequestId, to: Option<NodeId> },
    /// Request to change the members, with all `changes` at once. Answered by [`Effect::Refuse`],
    /// or by [`Effect::Accepted`] with the entry that begins the change. The change is complete
    /// once a configuration without outgoing voters is applied, at or after that entry.
    ChangeMembership { ticket: RequestId, changes: Vec<MembershipChange> },
    /// A snapshot of this node's state machine as of `index` is durable, and the log up to there,
    /// too.
    SnapshotSaved { index: LogIndex },
    /// Answer to [`Effect::ReadSnapshot`]. `None` if the snapshot is damaged or no longer exists.
    SnapshotRead { to: NodeId, index: LogIndex, offset: u64, chunk: Option<SnapshotChunk> },
    /// Answer to [`Effect::WriteSnapshot`]: the number of bytes of the snapshot that are written.
    SnapshotWritten { index: LogIndex, bytes: u64 },
    /// A received snapshot is complete, verified and durable.
    SnapshotReceived { snapshot: SnapshotMetadata },
    /// The received snapshot of `index` was damaged or could not be stored, and is deleted.
    SnapshotRejected { index: LogIndex },
    /// The write `seq` and all writes before it are durable.
    Persisted { seq: WriteId },
    /// The state machine has applied all entries up to `index`.
    Applied { index: LogIndex },
    /// Another member, when in `term`, had committed all entries up to `index`. The information
    /// comes with other traffic, such as the response to a forwarded request.
    Committed { term: Term, index: LogIndex },
    /// Answer to [`Effect::ReadLog`]: consecutive entries from `from` on; none if they were
    /// removed.
    LogRead { from: LogIndex, entries: Vec<Entry> },
    /// Request to discard the entries up to `to`, because the log is too large. A snapshot whose
    /// mark is durable must cover them. Answered by [`Effect::Compact`], with a smaller index if a
    /// follower is about to need some of the entries.
    Compact { to: LogIndex },
    /// Hint that the leader of `term` seems to have exited, for instance because its connections
    /// have closed. The core may then start an election sooner. The hint may be late or wrong.
    LeaderExited { term: Term },
    /// The member's own disk has filled up, or has room again. A core starts with room. One that
    /// [adapts](Consensus::adapt_timeouts) hands its leadership over while its disk is full.
    DiskChanged { is_full: bool },
}

/// Action for the driver of a core.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Effect<C: Consensus> {
    /// Writes to the log, atomically and in the order of `seq`. Answered by [`Input::Persisted`].
    Persist(Persist<C::HardState>),
    /// Sends `message` to `to`, immediately or once the write `after` is durable. The message may
    /// be lost, delayed or duplicated.
    Send { to: NodeId, message: C::Message, after: Option<WriteId> },
    /// Applies committed entries, which follow the previous ones. Answered by [`Input::Applied`].
    Apply { entries: Vec<Entry>, proof: C::Proof },
    /// Reads log entries from `from` up to `to`: at least one, and otherwise no more than
    /// `max_bytes`. Answered by [`Input::LogRead`]. Only a few reads are in flight at a time.
    ReadLog { from: LogIndex, to: LogIndex, max_bytes: usize },
    /// The command `ticket` is in the log at `index` with `term`, but *not* committed. It is
    /// committed once an `Apply` contains this index with the same term. If the term differs, it
    /// never will be.
    Accepted { ticket: RequestId, index: LogIndex, term: Term },
    /// Serves the read once the state machine has applied all entries up to `at`.
    ServeRead { ticket: RequestId, at: LogIndex },
    /// Reads up to `max_bytes` of the snapshot of `index`, starting at `offset`. Answered by
    /// [`Input::SnapshotRead`].
    ReadSnapshot { to: NodeId, index: LogIndex, offset: u64, max_bytes: usize },
    /// Writes a chunk of a received snapshot at `offset`. Offset 0 replaces everything received
    /// before. Answered by [`Input::SnapshotWritten`]; after the last chunk (`done`), by
    /// [`Input::SnapshotReceived`] or [`Input::SnapshotRejected`].
    WriteSnapshot { index: LogIndex, term: Term, offset: u64, chunk: SnapshotChunk },
    /// Replaces the state of the state machine with the received snapshot of `index`. All entries
    /// up to `index` then count as applied, without [`Input::Applied`].
    InstallSnapshot { index: LogIndex },
    /// Discards the entries up to `to`, which a durable snapshot covers.
    Compact { to: LogIndex },
    /// Refuses a request, which has had no effect and never will.
    Refuse { ticket: RequestId, why: Refusal },
    /// Reports an invalid message from `from`, which changed nothing. The driver counts and logs
    /// it.
    PeerRejected { from: NodeId, why: String },
}

/// One atomic write to the log, applied in this order: snapshot, truncation, entries, hard state.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Persist<H> {
    /// Consecutive number of the write.
    pub seq: WriteId,
    /// Mark of a durable snapshot, which covers the log up to its index from now on.
    pub snapshot: Option<SnapshotMetadata>,
    /// True if the log does not contain the snapshot's last entry. All entries are then removed,
    /// and the log continues after the snapshot.
    pub discard_log: bool,
    /// New hard state, if it has changed.
    pub hard_state: Option<H>,
    /// First index to remove, with all entries after it.
    pub truncate_from: Option<LogIndex>,
    /// Consecutive entries to append to the rest of the log.
    pub entries: Vec<Entry>,
}

/// Command of a client for the log.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Proposal {
    pub ticket: RequestId,
    pub command: Bytes,
}

/// Members of the group. Stored in the log, and in effect once appended (paper §6).
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Configuration {
    /// Members whose majority decides.
    pub voters: BTreeSet<NodeId>,
    /// Old voters during a joint change, when a majority of each set must agree. Otherwise empty.
    pub outgoing: BTreeSet<NodeId>,
    /// Members that receive the log but do not vote.
    pub learners: BTreeSet<NodeId>,
    /// Address at which each member listens for its peers, in the transport's format (`unix:/…`,
    /// `tcp:127.0.0.1:…`). Consensus does not interpret it.
    pub addresses: BTreeMap<NodeId, String>,
}

impl Configuration {
    /// Returns all members, including learners and outgoing voters.
    pub fn members(&self) -> BTreeSet<NodeId> {
        self.voters.iter().chain(&self.outgoing).chain(&self.learners).copied().collect()
    }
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

/// Single change of the members.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum MembershipChange {
    /// Adds `node`, which listens at `address`, as a member without a vote.
    AddLearner { node: NodeId, address: String },
    /// Gives a learner a vote. Refused until it has caught up.
    Promote { node: NodeId },
    /// Turns a voter into a learner.
    Demote { node: NodeId },
    /// Removes a member.
    Remove { node: NodeId },
    /// Changes the address of a member.
    Relocate { node: NodeId, address: String },
}

/// Reason for refusing a request, which had no effect and may be retried elsewhere or later.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Refusal {
    /// This node is not the leader. `leader` is the one that it knows.
    NotLeader { leader: Option<NodeId> },
    /// Too many requests are in progress. Retry later.
    Busy,
    /// Another membership change or leadership transfer is in progress.
    ChangeUnderWay,
    /// `node` lacks too much of the log for this request.
    NotCaughtUp { node: NodeId },
    /// The request is invalid in the current state of the group, for the given reason.
    Invalid(String),
    /// The leadership could not be transferred within an election timeout.
    TransferFailed { to: NodeId },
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
    pub role: Role,
    pub term: Term,
    pub voted_for: Option<NodeId>,
    pub commit_index: LogIndex,
    pub applied_index: LogIndex,
    pub last_index: LogIndex,
}
