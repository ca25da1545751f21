//! The two sides of a step: the events that a driver passes to a core, and the actions that the
//! core asks of its driver.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{Consensus, Entry, MembershipChange, SnapshotChunk, SnapshotMetadata};
use kvraft_types::{LogIndex, NodeId, RequestId, Term, WriteId};

/// Event for a core. It is exhaustive, so that no core can overlook a new one.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(bound = "")]
pub enum Input<C: Consensus> {
    /// Time has passed. A deadline may be due.
    Elapsed,
    /// A message arrived.
    Receive {
        /// The sender, according to the transport.
        from: NodeId,
        /// The content, which the core validates.
        message: C::Message,
    },
    /// Commands from clients, to be appended in this order. Each is answered by
    /// [`Effect::Accepted`] or [`Effect::Refuse`].
    Propose(Vec<Proposal>),
    /// Read request of a client, answered by [`Effect::ServeRead`] or [`Effect::Refuse`].
    Read {
        /// The driver's identifier of the request, which the answer repeats.
        ticket: RequestId,
    },
    /// Request to start an election immediately, regardless of the election timeout.
    Campaign,
    /// Request to transfer the leadership to `to`, or to the best other voter. Answered by
    /// [`Effect::Refuse`] if the transfer is impossible or takes longer than an election timeout.
    /// If it succeeds, there is a new leader, and no answer.
    Transfer {
        /// The driver's identifier of the request, which the answer repeats.
        ticket: RequestId,
        /// The new leader; `None` for the best other voter.
        to: Option<NodeId>,
    },
    /// Request to change the members, with all `changes` at once. Answered by [`Effect::Refuse`],
    /// or by [`Effect::Accepted`] with the entry that begins the change. The change is complete
    /// once a configuration without outgoing voters is applied, at or after that entry.
    ChangeMembership {
        /// The driver's identifier of the request, which the answer repeats.
        ticket: RequestId,
        /// Changes that take effect together.
        changes: Vec<MembershipChange>,
    },
    /// A snapshot of this node's state machine as of `index` is durable, and the log up to there,
    /// too.
    SnapshotSaved {
        /// Index of the last entry that the snapshot covers.
        index: LogIndex,
    },
    /// Answer to [`Effect::ReadSnapshot`].
    SnapshotRead {
        /// Member that is to get the snapshot.
        to: NodeId,
        /// Index of the last entry that the snapshot covers.
        index: LogIndex,
        /// Position in the snapshot, in bytes.
        offset: u64,
        /// `None` if the snapshot is damaged or no longer exists.
        chunk: Option<SnapshotChunk>,
    },
    /// Answer to [`Effect::WriteSnapshot`].
    SnapshotWritten {
        /// Index of the last entry that the snapshot covers.
        index: LogIndex,
        /// Number of bytes that are written so far.
        bytes: u64,
    },
    /// A received snapshot is complete, verified and durable.
    SnapshotReceived {
        /// The mark that the snapshot contains.
        snapshot: SnapshotMetadata,
    },
    /// The received snapshot of `index` was damaged or could not be stored, and is deleted.
    SnapshotRejected {
        /// Index of the last entry that the snapshot covers.
        index: LogIndex,
    },
    /// The write `seq` and all writes before it are durable.
    Persisted {
        /// Number of the write.
        seq: WriteId,
    },
    /// The state machine has applied all entries up to `index`.
    Applied {
        /// Last entry that it has applied.
        index: LogIndex,
    },
    /// Another member, when in `term`, had committed all entries up to `index`. The information
    /// comes with other traffic, such as the response to a forwarded request.
    Committed {
        /// That member's term.
        term: Term,
        /// Its commit index.
        index: LogIndex,
    },
    /// Answer to [`Effect::ReadLog`].
    LogRead {
        /// First index of the request.
        from: LogIndex,
        /// Consecutive entries; none if they were removed.
        entries: Vec<Entry>,
    },
    /// Request to discard the entries up to `to`, because the log is too large. A snapshot whose
    /// mark is durable must cover them. Answered by [`Effect::Compact`], with a smaller index if a
    /// follower is about to need some of the entries.
    Compact {
        /// Last entry to discard.
        to: LogIndex,
    },
    /// Hint that the leader of `term` seems to have exited, for instance because its connections
    /// have closed. The core may then start an election sooner. The hint may be late or wrong.
    LeaderExited {
        /// This member's term when the driver noticed it.
        term: Term,
    },
    /// The member's own disk has filled up, or has room again. A core starts with room. One that
    /// [adapts](Consensus::adapt_timeouts) hands its leadership over while its disk is full.
    DiskChanged {
        /// False if the disk has room again.
        is_full: bool,
    },
}

/// Command of a client for the log.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Proposal {
    /// The driver's identifier of the request, which the answer repeats.
    pub ticket: RequestId,
    /// Command for the state machine, opaque to consensus.
    pub command: Bytes,
}

/// Action for the driver of a core. It is exhaustive, so that no driver can overlook a new one.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Effect<C: Consensus> {
    /// Writes to the log, atomically and in the order of `seq`. Answered by [`Input::Persisted`].
    Persist(Persist<C::HardState>),
    /// Sends `message` to `to`, immediately or once the write `after` is durable. The message may
    /// be lost, delayed or duplicated.
    Send {
        /// The receiver.
        to: NodeId,
        /// The content, which it gets as [`Input::Receive`].
        message: C::Message,
        /// Write that must be durable first.
        after: Option<WriteId>,
    },
    /// Applies committed entries, which follow the previous ones. Answered by [`Input::Applied`].
    Apply {
        /// Consecutive entries, at least one.
        entries: Vec<Entry>,
        /// Evidence that they are committed.
        proof: C::Proof,
    },
    /// Reads log entries from `from` up to `to`: at least one, and otherwise no more than
    /// `max_bytes`. Answered by [`Input::LogRead`]. Only a few reads are in flight at a time.
    ReadLog {
        /// First entry to read.
        from: LogIndex,
        /// Last entry to read.
        to: LogIndex,
        /// Limit on their [size](Entry::size) in all.
        max_bytes: usize,
    },
    /// The command `ticket` is in the log at `index` with `term`, but *not* committed. It is
    /// committed once an `Apply` contains this index with the same term. If the term differs, it
    /// never will be.
    Accepted {
        /// Identifier of the request.
        ticket: RequestId,
        /// Index of its entry.
        index: LogIndex,
        /// Term of its entry.
        term: Term,
    },
    /// Serves the read once the state machine has applied all entries up to `at`.
    ServeRead {
        /// Identifier of the request.
        ticket: RequestId,
        /// The read index.
        at: LogIndex,
    },
    /// Reads up to `max_bytes` of the snapshot of `index`, starting at `offset`. Answered by
    /// [`Input::SnapshotRead`].
    ReadSnapshot {
        /// Member that is to get the snapshot.
        to: NodeId,
        /// Index of the last entry that the snapshot covers.
        index: LogIndex,
        /// Position in the snapshot, in bytes.
        offset: u64,
        /// Maximum size of the chunk.
        max_bytes: usize,
    },
    /// Writes a chunk of a received snapshot at `offset`. Offset 0 replaces everything received
    /// before. Answered by [`Input::SnapshotWritten`]; after the last chunk (`done`), by
    /// [`Input::SnapshotReceived`] or [`Input::SnapshotRejected`].
    WriteSnapshot {
        /// Index of the last entry that the snapshot covers.
        index: LogIndex,
        /// Term of that entry.
        term: Term,
        /// Position in the snapshot, in bytes.
        offset: u64,
        /// The bytes to write.
        chunk: SnapshotChunk,
    },
    /// Replaces the state of the state machine with the received snapshot of `index`. All entries
    /// up to `index` then count as applied, without [`Input::Applied`].
    InstallSnapshot {
        /// Index of the last entry that the snapshot covers.
        index: LogIndex,
    },
    /// Discards the entries up to `to`, which a durable snapshot covers.
    Compact {
        /// Last entry to discard.
        to: LogIndex,
    },
    /// Refuses a request, which has had no effect and never will.
    Refuse {
        /// Identifier of the request.
        ticket: RequestId,
        /// The reason.
        why: Refusal,
    },
    /// Reports an invalid message from `from`, which changed nothing. The driver counts and logs
    /// it.
    PeerRejected {
        /// The sender.
        from: NodeId,
        /// The reason, for people.
        why: String,
    },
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

/// Reason for refusing a request, which had no effect and may be retried elsewhere or later.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Refusal {
    /// This node is not the leader.
    NotLeader {
        /// The leader that it knows.
        leader: Option<NodeId>,
    },
    /// Too many requests are in progress. Retry later.
    Busy,
    /// Another membership change or leadership transfer is in progress.
    ChangeUnderWay,
    /// `node` lacks too much of the log for this request.
    NotCaughtUp {
        /// The member that is behind.
        node: NodeId,
    },
    /// The request is invalid in the current state of the group, for the given reason.
    Invalid(String),
    /// The leadership could not be transferred within an election timeout.
    TransferFailed {
        /// The member that was to take over.
        to: NodeId,
    },
}
