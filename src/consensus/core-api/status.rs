//! Reports of a core about itself and its peers.

use std::collections::BTreeMap;

use crate::{Configuration, Role};
use kvraft_types::{Instant, LogIndex, NodeId, Term};

/// Status of a core, for display, metrics and invariants.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Status {
    /// Identifier of this node.
    pub id: NodeId,
    /// Its current role.
    pub role: Role,
    /// Its current term.
    pub term: Term,
    /// Candidate for which this node voted in `term`, if the algorithm has votes.
    pub voted_for: Option<NodeId>,
    /// Leader that this node knows.
    pub leader: Option<NodeId>,
    /// Last entry known to be committed.
    pub commit_index: LogIndex,
    /// Last entry that the state machine has applied.
    pub applied_index: LogIndex,
    /// First entry that the log still has.
    pub first_index: LogIndex,
    /// Last entry of the log.
    pub last_index: LogIndex,
    /// Term of that entry.
    pub last_term: Term,
    /// Last entry that is durable on this node.
    pub durable_index: LogIndex,
    /// Last entry that the latest snapshot covers; zero if there is none.
    pub snapshot_index: LogIndex,
    /// Members according to the newest configuration in the log.
    pub configuration: Configuration,
    /// All other members, as the leader sees them. Empty on followers.
    pub peers: BTreeMap<NodeId, PeerStatus>,
    /// Number of reads that wait for the leadership to be confirmed.
    pub pending_reads: usize,
    /// Target of the leadership transfer in progress.
    pub transfer_to: Option<NodeId>,
    /// Bytes of accepted commands that are not yet applied.
    pub uncommitted_bytes: usize,
    /// Number of elections that this core has started since its own start.
    pub elections_started: u64,
    /// Number of elections that this core has won since its own start.
    pub elections_won: u64,
    /// Number of turns that each member has missed, if the members propose in turn.
    pub missed_turns: BTreeMap<NodeId, u64>,
}

/// Commit index of a group, as known to one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct GroupCommit {
    /// Highest known commit index. The member may lack the entries up to there.
    pub index: LogIndex,
    /// True if the member has committed an entry of this term, and so knows all earlier commits.
    /// Without a lasting leader: true if it has committed about as much as its peers report.
    pub is_of_this_term: bool,
    /// Time of a follower's last message from its leader. Without a lasting leader: the latest time
    /// since which it has heard from a quorum.
    pub heard: Option<Instant>,
}

/// The leader's knowledge of a member.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PeerStatus {
    /// Last entry known to be durable on the member.
    pub match_index: LogIndex,
    /// Next entry to send.
    pub next_index: LogIndex,
    /// `probe`, `replicate` or `snapshot`.
    pub state: &'static str,
    /// Time of its last response.
    pub last_heard: Option<Instant>,
    /// Number of messages with entries that have no response yet, and their bytes.
    pub in_flight: (usize, usize),
    /// The member has been behind at least since this time; `None` if it lacks no entry.
    pub behind_since: Option<Instant>,
    /// True if the member recovers from a loss of data, so that its responses do not count.
    pub is_recovering: bool,
}
