//! Messages between Raft servers.
//!
//! The paper uses remote procedure calls. Here requests and responses are separate messages,
//! because a response can be lost, delayed or duplicated like any other message. Messages do not
//! contain the sender: the transport identifies it.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::adaptive::report::Report;
use super::ping::Ping;
use crate::{CoreMessage, Entry, EntrySpan, MessageSummary};
use kvraft_types::{LogIndex, Term};

/// Message from one server to another.
///
/// The messages from [`Message::Ping`] on go beyond the paper and the dissertation. A first reading
/// can skip them.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Message {
    /// Request for a pre-vote: asks whether the receiver would vote for the sender (dissertation
    /// §9.6). It changes no server's term.
    PreVote {
        /// Term of the election that would follow: the sender's current term plus one.
        next_term: Term,
        /// As in [`Message::RequestVote`].
        last_log_index: LogIndex,
        /// As in [`Message::RequestVote`].
        last_log_term: Term,
    },
    /// Response to [`Message::PreVote`].
    PreVoteReply {
        /// The voter's current term.
        term: Term,
        /// `next_term` of the request.
        next_term: Term,
        /// True if the voter would vote for the sender.
        granted: bool,
    },
    /// Request for a vote, sent by candidates (figure 2, RequestVote RPC).
    RequestVote {
        /// The candidate's term.
        term: Term,
        /// Index of the candidate's last log entry.
        last_log_index: LogIndex,
        /// Term of the candidate's last log entry. The voter compares both with its own log
        /// (§5.4.1).
        last_log_term: Term,
        /// True if the leader or an operator requested the election. Servers that still hear a
        /// leader then vote as well (dissertation §4.2.3).
        transfer: bool,
    },
    /// Response to [`Message::RequestVote`].
    RequestVoteReply {
        /// The voter's current term, for the candidate to update itself.
        term: Term,
        /// True if the candidate has received the vote.
        granted: bool,
    },
    /// Entries that the leader replicates; a heartbeat if there are none (figure 2, AppendEntries
    /// RPC).
    AppendEntries {
        /// The leader's term.
        term: Term,
        /// Index of the entry immediately preceding `entries`.
        prev_log_index: LogIndex,
        /// Term of that entry. The follower refuses `entries` if its log lacks it (§5.3).
        prev_log_term: Term,
        /// Consecutive log entries, starting at `prev_log_index + 1`.
        entries: Vec<Entry>,
        /// The leader's commit index.
        leader_commit: LogIndex,
        /// Number of the newest round of heartbeats for reads. The response repeats it, and so
        /// confirms that the follower still recognized this leader after the round began (§8;
        /// dissertation §6.4).
        round: u64,
    },
    /// Response to [`Message::AppendEntries`].
    AppendEntriesReply {
        /// The follower's current term, for the leader to update itself.
        term: Term,
        /// Round of the request.
        round: u64,
        /// Outcome of the request.
        result: AppendResult,
    },
    /// Chunk of the leader's snapshot, for a follower whose next entries the leader has discarded
    /// (figure 13, InstallSnapshot RPC).
    InstallSnapshot {
        /// The leader's term.
        term: Term,
        /// Index of the last entry that the snapshot covers.
        snapshot_index: LogIndex,
        /// Term of the last entry that the snapshot covers.
        snapshot_term: Term,
        /// Position of `data` in the snapshot, in bytes.
        offset: u64,
        /// The bytes of this chunk.
        data: Bytes,
        /// True if this is the last chunk.
        done: bool,
    },
    /// Response to [`Message::InstallSnapshot`].
    InstallSnapshotReply {
        /// The follower's current term, for the leader to update itself.
        term: Term,
        /// `snapshot_index` of the request.
        snapshot_index: LogIndex,
        /// Progress of the transfer.
        result: SnapshotResult,
    },
    /// Request to start an election immediately, sent by a leader that transfers its leadership
    /// (dissertation §3.10).
    TimeoutNow {
        /// The leader's term.
        term: Term,
    },
    /// Request for the read index: the index that a follower must have applied before it serves its
    /// waiting reads (dissertation §6.4).
    ReadIndex {
        /// The follower's current term.
        term: Term,
        /// Identifier of the request, chosen by the follower.
        context: ReadContext,
    },
    /// Response to [`Message::ReadIndex`].
    ReadIndexReply {
        /// The leader's term.
        term: Term,
        /// Identifier of the request.
        context: ReadContext,
        /// Read index: the follower may serve the reads once it has applied this entry.
        at: LogIndex,
    },
    /// Request to answer at once, which [measures](super::ping) a round trip.
    Ping(Ping),
    /// Response to [`Message::Ping`].
    PingReply {
        /// The request.
        ping: Ping,
        /// Time that the sender's disk needs for a write.
        sync: Duration,
    },
    /// The sender's speed, for a [handover](super::handover). It is rare and large, so the box
    /// keeps all other messages small.
    Report(Box<Report>),
    /// Request of a [recovering](super::recovery) server for the receiver's state.
    RecoveryQuestion {
        /// Random number of [`NONCE_BITS`](super::recovery::NONCE_BITS), chosen for each recovery.
        nonce: u64,
    },
    /// Response to [`Message::RecoveryQuestion`].
    RecoveryAnswer {
        /// Nonce of the request.
        nonce: u64,
        /// The sender's state.
        answer: RecoveryAnswer,
    },
    /// Reminder for a follower that refuses an entry which it has acknowledged before. It may have
    /// to [recover](super::recovery).
    Reminder {
        /// The leader's term.
        term: Term,
        /// Term and index of the entry.
        entry: (Term, LogIndex),
    },
}

/// Identifier of a [`Message::ReadIndex`] request. It distinguishes the response from responses to
/// other requests of the same follower, including those that it sent before a restart. The follower
/// itself is identified by the transport.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct ReadContext {
    /// Random number, chosen at each start of the follower.
    pub incarnation: u64,
    /// Number of requests since that start.
    pub counter: u64,
}

/// Progress of a follower in receiving a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum SnapshotResult {
    /// The follower has stored some bytes. The leader continues from there.
    Received {
        /// Their number, from the start of the snapshot.
        bytes: u64,
    },
    /// The follower's disk holds everything up to the snapshot's index, through this snapshot or
    /// otherwise.
    Installed,
}

/// Outcome of an AppendEntries request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum AppendResult {
    /// The follower's log equals the leader's up to this index, *and is durable* up to there.
    Matched(LogIndex),
    /// The request has an older term than the follower. The response then says nothing about logs
    /// or rounds.
    Stale,
    /// The follower lacks the previous entry. The fields let the leader skip a whole term of
    /// conflicting entries at a time (end of §5.3).
    Conflict {
        /// `prev_log_index` of the request.
        rejected: LogIndex,
        /// Term of the follower's entry at that index; zero if its log is shorter.
        term: Term,
        /// First index with that term in the follower's log, or one past its last entry.
        index: LogIndex,
    },
}

/// State of another server after a [loss of data](super::recovery).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RecoveryAnswer {
    /// Its current term.
    pub term: Term,
    /// Term and index of its last entry.
    pub last: (Term, LogIndex),
    /// True if it leads that term.
    pub is_leader: bool,
    /// True if it and the recovering server are the only voters.
    pub is_only_peer: bool,
    /// True if it recovers too.
    #[serde(default)]
    pub is_recovering: bool,
}

/// Round in the responses of a recovering server. It tells the leader not to count them. No leader
/// reaches this number, and it is still small enough for a transport that refuses huge ones.
pub(super) const UNCOUNTED: u64 = 1 << 59;

impl CoreMessage for Message {
    fn summary(&self) -> MessageSummary {
        match self {
            Message::AppendEntries { entries, .. } if !entries.is_empty() => MessageSummary::Bulk,
            Message::InstallSnapshot { data, done, .. } => {
                MessageSummary::SnapshotChunk { bytes: data.len(), is_last: *done }
            }
            _ => MessageSummary::Urgent,
        }
    }

    fn log_bytes(&self) -> usize {
        match self {
            Message::AppendEntries { entries, .. } => entries.iter().map(Entry::size).sum(),
            _ => 0,
        }
    }

    fn entry_span(&self) -> Option<EntrySpan> {
        let Message::AppendEntries { term, entries, .. } = self else { return None };
        Some((*term, entries.first()?.index..entries.last()?.index.next()))
    }

    fn skip_entries(&mut self, first: LogIndex) {
        if let Message::AppendEntries { prev_log_index, prev_log_term, entries, .. } = self {
            let count = entries.partition_point(|entry| entry.index < first);
            if let Some(last) = entries.drain(..count).next_back() {
                (*prev_log_index, *prev_log_term) = (last.index, last.term);
            }
        }
    }

    fn is_planned_change(&self) -> bool {
        matches!(self, Message::TimeoutNow { .. } | Message::RequestVote { transfer: true, .. })
    }

    fn is_from_leader(&self) -> bool {
        matches!(self, Message::AppendEntries { .. })
    }
}

impl Message {
    /// Returns the sender's term. Measurements have none, and a recovery has its own rules for
    /// terms, so their messages return `None`.
    pub fn term(&self) -> Option<Term> {
        match self {
            Message::PreVoteReply { term, .. }
            | Message::RequestVote { term, .. }
            | Message::RequestVoteReply { term, .. }
            | Message::AppendEntries { term, .. }
            | Message::AppendEntriesReply { term, .. }
            | Message::InstallSnapshot { term, .. }
            | Message::InstallSnapshotReply { term, .. }
            | Message::TimeoutNow { term }
            | Message::ReadIndex { term, .. }
            | Message::ReadIndexReply { term, .. } => Some(*term),
            // The sender has not incremented its term yet.
            Message::PreVote { next_term, .. } => Some(Term(next_term.0.saturating_sub(1))),
            Message::Ping(_)
            | Message::PingReply { .. }
            | Message::Report(_)
            | Message::RecoveryQuestion { .. }
            | Message::RecoveryAnswer { .. }
            | Message::Reminder { .. } => None,
        }
    }
}

#[cfg(test)]
mod tests {
    /// Each message is moved several times on its way, so the largest variant slows down all.
    #[test]
    fn no_message_is_larger_than_a_chunk_of_a_snapshot() {
        assert!(size_of::<super::Message>() <= 72);
    }
}
