//! The events that a driver passes to a core.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

#[cfg(doc)]
use crate::Effect;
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
