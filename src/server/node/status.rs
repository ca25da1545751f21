//! Status of a node, for clients and operators.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use super::clock::Clock;
use super::faults::Faults;
use crate::peer::WireFormat;
use kvraft_config::NodeConfig;
use kvraft_control::{LinkTraffic, MemberAddress, NodeStatus, PeerStatus, ServedRequests};
use kvraft_core_api::{GroupCommit, Timeouts};
use kvraft_host::observe::build_info;
use kvraft_replica::hosts::NodeState;
use kvraft_replica::{Replica, ReplicaStatus};
use kvraft_rpc::client_messages::Hello;
use kvraft_storage::Disk;
use kvraft_types::Instant;

/// Maximum number of committed entries that a ready node may lack.
const MAX_LAG: u64 = 1000;

/// Number of heartbeats without a message from the leader after which a node does not know the
/// cluster's progress.
const MAX_SILENT_HEARTBEATS: u32 = 10;

/// Access to the replica between its turns.
pub struct NodeView<C: WireFormat, D: Disk> {
    pub replica: Rc<RefCell<Replica<C, D>>>,
    pub clock: Clock,
    pub config: NodeConfig,
    pub faults: Rc<Faults>,
}

/// Returns the reason as an error if a node is not ready. `heartbeat` is the heartbeat interval.
///
/// After a start or a partition, the node's own commit index may be a fraction of what the cluster
/// has committed. So readiness depends on the commit index that the current leader reports. A new
/// leader does not know how far its predecessors came until an entry of its own term is committed.
/// Its followers do not know it before they have heard of that.
pub(crate) fn check_readiness(
    status: &ReplicaStatus,
    commit: Option<GroupCommit>,
    now: Instant,
    heartbeat: Duration,
) -> Result<(), String> {
    if let Some(repair) = &status.repair {
        return Err(repair.waits_for.clone());
    }
    if let Some(index) = status.disagreed_at {
        return Err(format!("the replicas' states differed at index {index}: writes are refused"));
    }
    let (Some(leader), Some(commit)) = (status.consensus.leader, commit) else {
        return Err("no leader is known".to_owned());
    };
    let silence = commit.heard.map_or(Duration::ZERO, |heard| now.since(heard));
    if silence > heartbeat * MAX_SILENT_HEARTBEATS {
        return Err(format!("node {leader}, the leader, has been silent for {silence:?}"));
    }
    let behind = status.machine_applied.distance_to(commit.index);
    if behind > MAX_LAG {
        return Err(format!("{behind} committed entries are still to be applied"));
    }
    if !commit.is_of_this_term {
        let term = status.consensus.term;
        return Err(format!("the commit index is not known yet in term {term}"));
    }
    Ok(())
}

/// Same as [`check_readiness`] for a cluster without a leader, where a quorum takes its place.
fn check_readiness_among_peers(
    status: &ReplicaStatus,
    commit: Option<GroupCommit>,
    now: Instant,
    heartbeat: Duration,
) -> Result<(), String> {
    let is_heard = |heard| now.since(heard) <= heartbeat * MAX_SILENT_HEARTBEATS;
    match commit {
        _ if status.repair.is_some() => check_readiness(status, commit, now, heartbeat),
        Some(known) if known.heard.is_some_and(is_heard) => match known.is_of_this_term {
            true => check_readiness(status, commit, now, heartbeat),
            false => Err("other nodes have committed blocks that this node lacks".to_owned()),
        },
        _ => Err("this node does not hear from a quorum".to_owned()),
    }
}

impl<C: WireFormat, D: Disk> NodeView<C, D> {
    /// Returns the status of the replica.
    pub fn status(&self) -> ReplicaStatus {
        self.replica.borrow().status()
    }

    /// Returns the timeouts of the core, if it adapts them.
    pub(crate) fn timeouts(&self) -> Option<Timeouts> {
        self.replica.borrow().timeouts()
    }

    /// Returns the heartbeat interval, longer by as much as the election timeout has grown: on a
    /// slow link, heartbeats arrive as irregularly as that timeout allows.
    fn expected_heartbeat_interval(&self) -> Duration {
        let configured = Duration::from_millis(self.config.election_timeout_min_millis);
        let growth =
            self.timeouts().map_or(1.0, |it| it.election.start.div_duration_f64(configured));
        Duration::from_millis(self.config.heartbeat_millis).mul_f64(growth)
    }

    /// Returns the reason as an error if the node with this `status` is not ready.
    pub fn readiness(&self, status: &ReplicaStatus) -> Result<(), String> {
        let heartbeat = self.expected_heartbeat_interval();
        let commit = self.replica.borrow().group_commit();
        let check = match C::FAULT_MODEL.capabilities().stable_leader {
            true => check_readiness,
            false => check_readiness_among_peers,
        };
        check(status, commit, self.clock.now(), heartbeat)?;
        match self.replica.borrow().has_passed_barrier() {
            true => Ok(()),
            false => Err("this node is catching up".to_owned()),
        }
    }

    /// Returns the addresses of the members in the latest configuration.
    pub(crate) fn members(&self) -> Vec<MemberAddress> {
        let (replica, addresses) =
            (self.replica.borrow(), self.status().consensus.configuration.addresses);
        let announced = |node| replica.state()?.cluster_info().member(node)?.client_urls.first();
        let member = |(node, peer)| MemberAddress {
            node,
            peer,
            client_url: announced(node).cloned().unwrap_or_default(),
        };
        addresses.into_iter().map(member).collect()
    }

    /// Returns the state for a standalone node's own decisions.
    pub(crate) fn state(&self) -> NodeState {
        NodeState::of(&self.replica.borrow(), |status| self.readiness(status))
    }

    /// Returns the greeting for clients.
    pub fn hello(&self) -> Hello {
        let status = self.status();
        Hello {
            cluster: self.config.cluster,
            node: self.config.node,
            leader: status.consensus.leader,
            term: status.consensus.term,
            applied_index: status.consensus.applied_index,
            revision: status.revision,
            build: build_info::node_version().to_owned(),
        }
    }

    /// Returns the status for operators, including the traffic to peers and the requests of
    /// clients.
    pub fn node_status(&self, links: Vec<LinkTraffic>, served: ServedRequests) -> NodeStatus {
        let status = self.status();
        let now = self.clock.now();
        let core = &status.consensus;
        let peers = core.peers.iter().map(|(node, peer)| PeerStatus {
            node: *node,
            match_index: peer.match_index,
            next_index: peer.next_index,
            state: peer.state.to_owned(),
            silent_millis: peer.last_heard.map(|heard| now.since(heard).as_millis() as u64),
        });
        let mut node_status = NodeStatus::default();
        node_status.node = self.config.node;
        node_status.cluster = self.config.cluster;
        node_status.pid = std::process::id();
        node_status.role = core.role.into();
        node_status.term = core.term;
        node_status.voted_for = core.voted_for;
        node_status.leader = core.leader;
        node_status.first_index = core.first_index;
        node_status.last_index = core.last_index;
        node_status.durable_index = core.durable_index;
        node_status.commit_index = core.commit_index;
        node_status.applied_index = core.applied_index;
        node_status.revision = status.revision;
        node_status.keys = status.keys;
        node_status.state_hash = format!("{:032x}", status.state_hash);
        node_status.uptime_millis = self.clock.uptime().as_millis() as u64;
        node_status.log_bytes = status.log.disk_bytes;
        node_status.segments = status.log.segments.try_into().unwrap_or(u32::MAX);
        node_status.disk_full = status.log.full;
        node_status.ready = self.readiness(&status).is_ok();
        node_status.peers = peers.collect();
        node_status.voters = core.configuration.voters.iter().copied().collect();
        node_status.learners = core.configuration.learners.iter().copied().collect();
        node_status.outgoing = core.configuration.outgoing.iter().copied().collect();
        node_status.snapshot_index = Some(status.snapshot_index).filter(|index| index.0 > 0);
        node_status.snapshot_bytes = status.log.snapshot_bytes;
        node_status.transfer_target = core.transfer_to;
        node_status.durability = self.config.durability;
        node_status.build = build_info::node_version().to_owned();
        node_status.faults = self.faults.active_count().try_into().unwrap_or(u32::MAX);
        node_status.faults_version = self.faults.version();
        node_status.last_member = status.last_member;
        node_status.snapshots_installed = status.counters.snapshots_installed;
        node_status.links = links;
        node_status.served = served;
        node_status
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_core_api::Role;
    use kvraft_types::{LogIndex, NodeId, Term};

    const HEARTBEAT: Duration = Duration::from_millis(50);
    const NOW: Instant = Instant::from_millis(100_000);

    /// Applies `change` to a follower that has everything. Returns the reason why it is then not
    /// ready.
    fn why_not(change: impl FnOnce(&mut ReplicaStatus, &mut GroupCommit)) -> Option<String> {
        let mut status = ReplicaStatus::nothing();
        status.machine_applied = LogIndex(5000);
        let core = &mut status.consensus;
        (core.role, core.term, core.leader) = (Role::Follower, Term(4), Some(NodeId(1)));
        (core.commit_index, core.applied_index) = (LogIndex(5000), LogIndex(5000));
        let heard = Some(Instant::from_millis(99_960));
        let mut commit = GroupCommit { index: LogIndex(5001), is_of_this_term: true, heard };
        change(&mut status, &mut commit);
        check_readiness(&status, Some(commit), NOW, HEARTBEAT).err()
    }

    #[test]
    fn a_node_is_ready_once_it_has_caught_up_with_the_current_leader() {
        assert_eq!(why_not(|_, _| {}), None);
        let why = why_not(|status, _| status.consensus.leader = None);
        assert_eq!(why.as_deref(), Some("no leader is known"));
        // The node has applied everything that it knows to be committed, but the cluster has
        // continued.
        let why = why_not(|_, commit| commit.index = LogIndex(905_000));
        assert_eq!(why.as_deref(), Some("900000 committed entries are still to be applied"));
        // A snapshot is being installed. The core counts it as applied, but the state is old.
        let why = why_not(|status, _| status.machine_applied = LogIndex(1));
        assert!(why.is_some_and(|why| why.starts_with("5000 committed entries")));
        let why = why_not(|_, commit| commit.is_of_this_term = false);
        assert!(why.is_some_and(|why| why.contains("not known yet in term 4")));
        // The node was isolated or paused, and still follows a former leader.
        let why = why_not(|_, commit| commit.heard = Some(Instant::from_millis(1)));
        assert!(why.is_some_and(|why| why.contains("silent")));
        // A leader hears from no leader.
        assert_eq!(why_not(|_, commit| commit.heard = None), None);
    }
}
