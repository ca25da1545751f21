//! The oracle's facts about a node's part in a move, and the paper's definitions.

use std::collections::{BTreeMap, BTreeSet};

use kvraft_consensus::raft::{AppendResult, Message, Raft, SnapshotResult};
use kvraft_core_api::{Configuration, Consensus, Role, Status};
use kvraft_types::known_bugs::Bug;
use kvraft_types::{Instant, LogIndex, NodeId, Term};

use super::super::reason::{Ballot, LastEntry, Loyalty, Nodes, Reason};
use crate::stepper::log::Log;
use crate::stepper::network::Envelope;
use crate::stepper::tests::decision::Decision;
use crate::stepper::tests::replay::{Move, Oracle};

const SHORTEST_TIMEOUT_MILLIS: u128 = 150;

/// Votes, confirmations and heartbeats that the nodes have received so far.
#[derive(Default)]
pub struct Memory {
    /// Candidate, term and voter of each granted vote, and pre-vote, that has arrived.
    votes: BTreeSet<(NodeId, Term, NodeId)>,
    pre_votes: BTreeSet<(NodeId, Term, NodeId)>,
    /// Highest index that a follower has confirmed, by leader, term and follower.
    confirmed: BTreeMap<(NodeId, Term, NodeId), LogIndex>,
    heard_leader: BTreeMap<NodeId, Instant>,
}

impl Oracle<Raft> for Memory {
    fn is_true(&self, made: &Move<'_, Raft>, id: NodeId, reason: &Reason) -> bool {
        Facts::of(made, id, self).is_true(reason)
    }

    fn decisions(&self, made: &Move<'_, Raft>, id: NodeId) -> Vec<Decision> {
        if made.has_restarted(id) { Vec::new() } else { Facts::of(made, id, self).decisions() }
    }

    fn observe(&mut self, made: &Move<'_, Raft>) {
        let Some(&Envelope { from, to, ref message, .. }) = made.delivered else { return };
        match *message {
            Message::RequestVoteReply { term, granted: true } => {
                self.votes.insert((to, term, from));
            }
            Message::PreVoteReply { next_term, granted: true, .. } => {
                self.pre_votes.insert((to, next_term, from));
            }
            Message::AppendEntriesReply { term, result: AppendResult::Matched(index), .. }
            | Message::InstallSnapshotReply {
                term,
                snapshot_index: index,
                result: SnapshotResult::Installed,
            } => {
                let known = self.confirmed.entry((to, term, from)).or_default();
                *known = index.max(*known);
            }
            Message::AppendEntries { term, .. } | Message::InstallSnapshot { term, .. }
                if made.after.core(to).is_some_and(|core| core.status().term == term) =>
            {
                self.heard_leader.insert(to, made.after.now());
            }
            _ => {}
        }
    }
}

/// Section 6: a joint configuration needs separate majorities of the old and the new voters.
pub fn is_majority(nodes: &Nodes, members: &Configuration) -> bool {
    let of = |voters: &Nodes| voters.intersection(nodes).count() * 2 > voters.len();
    of(&members.voters) && (members.outgoing.is_empty() || of(&members.outgoing))
}

/// Section 5.4.1: the later term wins, and for equal terms the longer log.
pub fn is_behind(log: LastEntry, other: LastEntry) -> bool {
    log.term < other.term || (log.term == other.term && log.index < other.index)
}

pub fn term_at(log: &Log, index: LogIndex) -> Option<Term> {
    log.get(index).map(|entry| entry.term).or((index == log.start.0).then_some(log.start.1))
}

pub fn last_entry(log: &Log) -> LastEntry {
    LastEntry { index: log.last_index(), term: term_at(log, log.last_index()).unwrap() }
}

/// One node's part in a move.
pub struct Facts<'a> {
    pub made: &'a Move<'a, Raft>,
    memory: &'a Memory,
    pub old: Status,
    pub new: Status,
    pub old_log: Log,
    pub log: Log,
    pub sender: Option<NodeId>,
    pub message: Option<&'a Message>,
}

impl<'a> Facts<'a> {
    fn of(made: &'a Move<'a, Raft>, id: NodeId, memory: &'a Memory) -> Facts<'a> {
        let received = made.received_by(id);
        Facts {
            made,
            memory,
            old: made.before.core(id).unwrap().status(),
            new: made.after.core(id).unwrap().status(),
            old_log: made.before.log(id),
            log: made.after.log(id),
            sender: received.map(|(sender, _)| sender),
            message: received.map(|(_, message)| message),
        }
    }

    pub fn is_off(&self, rule: Bug) -> bool {
        self.made.setup.bugs.is(rule)
    }

    /// Returns true if `voter` is the node itself, or its consent has arrived.
    pub fn supports(&self, voter: NodeId, ballot: Ballot, term: Term) -> bool {
        let grants = match ballot {
            Ballot::Vote => &self.memory.votes,
            Ballot::PreVote => &self.memory.pre_votes,
        };
        voter == self.new.id || grants.contains(&(self.new.id, term, voter))
    }

    pub fn is_voter(&self) -> bool {
        let Configuration { voters, outgoing, .. } = &self.new.configuration;
        voters.contains(&self.new.id) || outgoing.contains(&self.new.id)
    }

    pub fn request(&self, ballot: Ballot) -> Option<LastEntry> {
        match (ballot, self.message?) {
            (Ballot::PreVote, &Message::PreVote { last_log_term, last_log_index, .. })
            | (Ballot::Vote, &Message::RequestVote { last_log_term, last_log_index, .. }) => {
                Some(LastEntry { term: last_log_term, index: last_log_index })
            }
            _ => None,
        }
    }

    pub fn is_loyal(&self, loyalty: Loyalty) -> bool {
        let heard = self.memory.heard_leader.get(&self.new.id);
        let is_recent =
            |at: &Instant| self.made.after.now().since(*at).as_millis() < SHORTEST_TIMEOUT_MILLIS;
        match loyalty {
            Loyalty::Leads => self.old.role == Role::Leader,
            Loyalty::HeardLeader => heard.is_some_and(is_recent),
            Loyalty::HeardLeaderOrStarted => self.made.setup.leases,
        }
    }

    pub fn confirmed_by(&self, follower: NodeId) -> LogIndex {
        let key = (self.new.id, self.new.term, follower);
        self.memory.confirmed.get(&key).copied().unwrap_or_default()
    }
}
