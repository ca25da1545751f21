//! Status of a server, for display, metrics and checks. No rule of Raft depends on it.

use std::collections::BTreeMap;

use super::state::{Leader, Raft, RoleState};
use crate::{Consensus, GroupCommit, PeerStatus, Role, Status};
use kvraft_types::{Instant, LogIndex, NodeId};

impl Raft {
    pub(super) fn role(&self) -> Role {
        match &self.role {
            RoleState::Leader(_) => Role::Leader,
            RoleState::PreCandidate { .. } => Role::PreCandidate,
            RoleState::Candidate { .. } => Role::Candidate,
            RoleState::Follower { .. } if self.may_campaign() => Role::Follower,
            RoleState::Follower { .. } => Role::Learner,
        }
    }

    /// Returns the time of a leader's next heartbeat, or else the end of the election timeout
    /// before it [grows](super::timeouts). The lessons show it.
    #[doc(hidden)]
    pub fn role_deadline(&self) -> Instant {
        match &self.role {
            RoleState::Leader(leader) => leader.heartbeat_due,
            RoleState::Follower { deadline, .. }
            | RoleState::PreCandidate { deadline, .. }
            | RoleState::Candidate { deadline, .. } => *deadline,
        }
    }

    /// Returns the answers that a candidate or a pre-candidate has so far. The lessons show them.
    #[doc(hidden)]
    pub fn votes(&self) -> Option<&BTreeMap<NodeId, bool>> {
        match &self.role {
            RoleState::PreCandidate { votes, .. } | RoleState::Candidate { votes, .. } => {
                Some(votes)
            }
            RoleState::Follower { .. } | RoleState::Leader(_) => None,
        }
    }

    pub(super) fn describe(&self) -> Status {
        let leader = self.leading();
        Status {
            id: self.id(),
            role: self.role(),
            term: self.term(),
            voted_for: self.checkpoint().voted_for,
            leader: self.leader(),
            commit_index: self.commit_index,
            applied_index: self.applying.applied,
            first_index: self.log.first_index(),
            last_index: self.log.last_index(),
            last_term: self.log.last_term(),
            durable_index: self.durability.index,
            snapshot_index: self.log.snapshot().index,
            configuration: self.log.configuration().clone(),
            peers: leader.map(|l| l.peers(self.log.last_index())).unwrap_or_default(),
            pending_reads: leader.map_or(self.forwarded_reads.pending(), |l| l.reads.pending()),
            transfer_to: leader.and_then(|l| l.transfer.as_ref()).map(|transfer| transfer.to),
            uncommitted_bytes: leader.map_or(0, |leader| leader.proposed_bytes),
            elections_started: self.elections_started,
            elections_won: self.elections_won,
            missed_turns: BTreeMap::new(),
        }
    }

    pub(super) fn describe_commit(&self) -> GroupCommit {
        let loyalty = self.config.election_timeout.start;
        GroupCommit {
            index: self.leader_commit.max(self.commit_index),
            is_of_this_term: self.log.term(self.commit_index) == Some(self.term()),
            heard: match &self.role {
                // The time of loyalty starts with the leader's last message.
                RoleState::Follower { leader: Some(_), .. } => {
                    Some(Instant(self.loyal_until.0.saturating_sub(loyalty)))
                }
                _ => None,
            },
        }
    }
}

impl Leader {
    fn peers(&self, last: LogIndex) -> BTreeMap<NodeId, PeerStatus> {
        self.progress.iter().map(|(id, progress)| (*id, progress.status(last))).collect()
    }
}
