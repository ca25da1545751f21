//! Events and outputs of a replica, and the messages between replicas.

use std::time::Duration;

use kvraft_core_api::{Configuration, Entry, SnapshotChunk};
use kvraft_kv::protocol::{AdminRequest, AdminResult, Request, Response};
use kvraft_storage::LogError;
use kvraft_types::{LogIndex, NodeId, RequestId, Term, TraceContext};

/// Event that a replica must handle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event<M> {
    /// Time has passed; a deadline may have expired.
    Elapsed,
    /// The disk has completed operations.
    Disk,
    /// A message has arrived. The transport names `from` as its sender.
    Peer { from: NodeId, message: PeerMessage<M> },
    /// Request of a client. [`Output::Reply`] answers it exactly once, within about `timeout`.
    /// `trace` is the parent context of a traced request.
    Client { ticket: RequestId, request: Request, timeout: Duration, trace: Option<TraceContext> },
    /// The client has disconnected, and `ticket` needs no response.
    Forget { ticket: RequestId },
    /// Admin request. [`Output::OrderDone`] answers it exactly once, within about `timeout`.
    Order { ticket: RequestId, order: AdminRequest, timeout: Duration },
    /// Request to start an election now.
    Campaign,
    /// Hint that the leader of `term` seems to have exited. It may be late or wrong.
    LeaderExited { term: Term },
    /// Request to discard all entries that the newest snapshot covers, so that a follower that lags
    /// needs the snapshot.
    DiscardLog,
    /// Request to stop. The replica refuses new requests, answers those in flight, and hands over
    /// its leadership.
    Stop,
}

/// Action that the driver of a replica must carry out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output<M> {
    /// Message for the link to `to`. It may be lost.
    Send { to: NodeId, message: PeerMessage<M> },
    /// Response to a client.
    Reply { ticket: RequestId, response: Response },
    /// Result for an operator.
    OrderDone { ticket: RequestId, result: AdminResult },
    /// The members or their addresses have changed.
    Configuration(Configuration),
    /// `from` has sent a message that no correct member sends.
    PeerRejected { from: NodeId, why: String },
}

/// Message between replicas.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum PeerMessage<M> {
    /// Message between the consensus cores.
    Consensus(M),
    /// Client's request that a follower forwards to the leader. It is sent once under each ticket.
    /// `term` is the term in which the receiver leads, as known to the sender. `trace` is the
    /// sender's trace context of a traced request.
    Forward {
        ticket: RequestId,
        term: Term,
        request: Request,
        timeout: Duration,
        trace: Option<TraceContext>,
    },
    /// Response to a forward. `applied` holds the sender's term and the last index that the sender
    /// had applied. The receiver passes on the success of a write only after it has applied that
    /// index as well. `applied` is `None` from a node that repairs its log.
    ForwardReply { ticket: RequestId, response: Response, applied: Option<(Term, LogIndex)> },
    /// Question to the leader of `term` about a forward whose response is late: see
    /// [`forward`](super::forward).
    ForwardQuestion { ticket: RequestId, term: Term },
    /// Answer to a question from a node that cannot tell the outcome of the forward, because it has
    /// restarted. `why` is for the client, and `applied` is as in a response.
    ForwardUnknown { ticket: RequestId, why: String, applied: Option<(Term, LogIndex)> },
    /// State hash of the sender at `index`: see [`divergence`](super::divergence).
    StateHash { index: LogIndex, hash: u128 },
    /// Newest version of the state machine that the sender's program supports: see
    /// [`upgrade`](super::upgrade).
    Supports { version: u16 },
    /// Request for the entry at `index`, to repair the sender's damaged log. `term` is the entry's
    /// term, if known.
    RepairRequest { index: LogIndex, term: Option<Term> },
    /// Response to a repair request. `applied_term` is the term of the last entry that the sender
    /// has applied, and `is_committed` is true if it has applied the entry.
    RepairReply { index: LogIndex, verdict: RepairVerdict, applied_term: Term, is_committed: bool },
    /// Request for part of a snapshot that covers the entry `covers`, which is damaged at the
    /// sender and compacted elsewhere. `snapshot` and `offset` continue a transfer; without
    /// `snapshot`, the sender wants the newest one from its beginning.
    SnapshotRequest { covers: LogIndex, snapshot: Option<LogIndex>, offset: u64 },
    /// Part of the snapshot whose last entry has this index and term.
    SnapshotReply { index: LogIndex, term: Term, offset: u64, chunk: SnapshotChunk },
}

/// Answer of a replica about an entry that is damaged in a peer's log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum RepairVerdict {
    /// The undamaged entry.
    Entry(Entry),
    /// The replica certainly lacks the entry: its log is undamaged there, and either ends before
    /// the entry or has one of another term.
    Lacks,
    /// The entry is unreadable here as well, or a snapshot covers it. `compacted_to` is the last
    /// index that the snapshot covers, or zero without one.
    CannotTell { compacted_to: LogIndex },
}

/// Reason to stop the node at once, because going on could break a guarantee.
#[derive(Debug, thiserror::Error)]
pub enum Fatal {
    #[error("the log failed: {0}")]
    Log(#[from] LogError),
    #[error(
        "the cluster raised its state machine to version {to}, but this program supports only \
         versions up to {supports}: start this node with a newer program"
    )]
    Outgrown { to: u16, supports: u16 },
    #[error(
        "at index {index} this node's state has the hash {own:032x}, but a majority of the voters \
         has {majority:032x}: this node has diverged. Keep its directory for investigation, and \
         add the node again without its data, under a new id"
    )]
    Diverged { index: LogIndex, own: u128, majority: u128 },
    #[error(
        "the received snapshot of index {index} cannot be installed: {why}. This machine's disk \
         or memory may be faulty; if both are sound, start the node again"
    )]
    Snapshot { index: LogIndex, why: String },
}
