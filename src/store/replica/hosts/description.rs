//! Description that a host gives to other hosts.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use kvraft_config::HostPort;
use kvraft_types::{ClusterId, LogIndex, NodeId, Term};

/// Description of a host, or the reason why it gave none.
pub type Answer = (HostPort, Result<Description, String>);

/// Number of earlier generations that a cluster remembers.
const MAX_ANCESTORS: usize = 100;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    pub host: HostPort,
    pub peers: Vec<HostPort>,
    pub unix_millis: u64,
    /// Highest version of the state machine with which this host agrees to found a cluster.
    pub max_version: u16,
    pub state: HostState,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HostState {
    /// The host runs no node. `obstacle` says why it allows no new cluster.
    Empty {
        disk: u64,
        obstacle: Option<String>,
        /// Hash of a restored state that has not served yet, or the number of such a recovery.
        backup: Option<u64>,
    },
    Member(MemberState),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberState {
    pub cluster: ClusterId,
    pub node: NodeId,
    pub is_leader: bool,
    /// Members of the last applied configuration.
    pub members: Vec<NodeId>,
    /// Highest id in any applied configuration.
    pub last_member: NodeId,
    pub founders: Vec<Founder>,
    pub generation: Generation,
    pub term: Term,
    /// Last entry of this member itself, and the last one that each follower has acknowledged to it
    /// as the leader. A term is zero if unknown.
    pub acknowledged: BTreeMap<NodeId, (Term, LogIndex)>,
    /// True if the member does not vote until its log is repaired. Its last entry is then the last
    /// one that a recovery would keep.
    pub is_damaged: bool,
}

/// Disk with which a cluster was founded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Founder {
    pub host: HostPort,
    pub disk: u64,
}

impl MemberState {
    /// True if this member's cluster is a later generation of `cluster`.
    pub fn succeeds(&self, cluster: ClusterId) -> bool {
        self.generation.ancestors.contains(&cluster)
    }

    /// Returns the end of this member's log, unless the member does not run.
    pub fn last_entry(&self) -> Option<(Term, LogIndex)> {
        self.acknowledged.get(&self.node).copied()
    }

    /// True if this proves that `node` was removed. Ids only grow, so a node that is merely too new
    /// for this member has an id above `last_member`.
    pub fn has_removed(&self, node: NodeId) -> bool {
        node <= self.last_member && !self.members.contains(&node)
    }
}

impl Description {
    pub fn member(&self) -> Option<&MemberState> {
        match &self.state {
            HostState::Member(member) => Some(member),
            HostState::Empty { .. } => None,
        }
    }
}

/// Describes the hosts that gave no answer, if there are any.
pub fn silent(answers: &[Answer]) -> Option<String> {
    let why = |(host, answer): &Answer| Some(format!("{host} ({})", answer.as_ref().err()?));
    let silent: Vec<String> = answers.iter().filter_map(why).collect();
    (!silent.is_empty()).then(|| format!("no answer from {}", silent.join(", ")))
}

/// Lists hosts for a message.
pub fn join(hosts: &[HostPort]) -> String {
    hosts.iter().map(HostPort::to_string).collect::<Vec<_>>().join(", ")
}

/// Origin of a cluster. It is empty for one that was founded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Generation {
    /// Clusters that this one replaces, the oldest first.
    pub ancestors: Vec<ClusterId>,
    /// Hash of the first state, if that was restored from a backup. It is never zero.
    pub backup: Option<u64>,
}

impl Generation {
    /// Returns the generation of `cluster`, as one of its members has described it.
    pub fn of(cluster: ClusterId, answers: &[Answer]) -> Generation {
        let mut members = answers.iter().filter_map(|(_, it)| it.as_ref().ok()?.member());
        members.find(|it| it.cluster == cluster).map(|it| it.generation.clone()).unwrap_or_default()
    }

    pub(crate) fn replace(&mut self, cluster: ClusterId) {
        if !self.ancestors.contains(&cluster) {
            self.ancestors.push(cluster);
            self.ancestors.drain(..self.ancestors.len().saturating_sub(MAX_ANCESTORS));
        }
    }
}
