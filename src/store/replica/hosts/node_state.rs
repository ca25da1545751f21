//! The state of a running node, from which its host decides.

use std::collections::BTreeMap;

use super::MemberState;
use crate::{Replica, ReplicaStatus};
use kvraft_core_api::{Configuration, Consensus, GroupCommit, Role};
use kvraft_storage::Disk;
use kvraft_types::{LogIndex, NodeId, Term};

/// State of a node at one moment.
pub struct NodeState {
    pub status: ReplicaStatus,
    /// Readiness of the replica.
    pub readiness: Result<(), String>,
    pub commit: Option<GroupCommit>,
    /// Last configuration that was applied.
    pub applied: Configuration,
    /// True if an entry of the current term has been applied, and so all of earlier terms.
    pub has_applied_this_term: bool,
    acknowledged: BTreeMap<NodeId, (Term, LogIndex)>,
}

impl NodeState {
    pub fn of<C: Consensus, D: Disk>(
        replica: &Replica<C, D>,
        readiness: impl FnOnce(&ReplicaStatus) -> Result<(), String>,
    ) -> NodeState {
        let status = replica.status();
        let matched = status.consensus.peers.iter().map(|(id, peer)| (*id, peer.match_index));
        NodeState {
            readiness: readiness(&status),
            commit: replica.group_commit(),
            applied: replica.applied_configuration().cloned().unwrap_or_default(),
            has_applied_this_term: replica.applied_term() == status.consensus.term,
            acknowledged: matched.map(|(id, at)| (id, (replica.term_at(at), at))).collect(),
            status,
        }
    }

    /// Completes the description that the host gives of this member while it does not run.
    pub fn describe(&self, stopped: MemberState) -> MemberState {
        let members = self.applied.members();
        let mut acknowledged = self.acknowledged.clone();
        let is_damaged = self.status.repair.is_some();
        let last = if is_damaged { Some(self.status.recoverable_end) } else { self.last_entry() };
        acknowledged.extend(last.map(|last| (stopped.node, last)));
        MemberState {
            is_damaged,
            is_leader: self.status.consensus.role == Role::Leader,
            last_member: members.last().copied().unwrap_or_default().max(self.status.last_member),
            members: members.into_iter().collect(),
            term: self.status.consensus.term,
            acknowledged,
            ..stopped
        }
    }

    /// Returns the end of the log, unless that is being repaired.
    pub fn last_entry(&self) -> Option<(Term, LogIndex)> {
        let core = &self.status.consensus;
        self.commit.map(|_| (core.last_term, core.last_index))
    }
}
