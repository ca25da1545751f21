//! A simulated host, and the log on its volume.

use crate::SimulatedCore;
use kvraft_config::HostPort;
use kvraft_replica::Replica;
use kvraft_replica::hosts::generation::GenerationRecord;
use kvraft_replica::hosts::{Founder, HostState, MemberState, NodeState};
use kvraft_storage::{Identity, MemoryDisk};
use kvraft_types::{ClusterId, Instant, LogIndex, NodeId, RequestId};

pub struct Log {
    pub disk: MemoryDisk,
    pub identity: Identity,
    pub founders: Vec<Founder>,
    pub record: GenerationRecord,
    /// Number of the history that it belongs to. Only the checks know it.
    pub history: usize,
}

impl Log {
    pub fn copy(&self) -> Log {
        let (founders, record) = (self.founders.clone(), self.record.clone());
        Log { disk: self.disk.fork(), founders, record, ..*self }
    }
}

pub struct Host<C: SimulatedCore> {
    pub name: HostPort,
    /// True while its process runs.
    pub is_up: bool,
    /// Hosts reach each other if they are on the same side.
    pub side: bool,
    pub log: Option<Log>,
    /// Random number of the disk while it has no log.
    pub disk_number: u64,
    pub remembered: Option<ClusterId>,
    pub replica: Option<Replica<C, MemoryDisk>>,
    pub next_survey: Instant,
    /// Time from which a restored or recovered host counts its retries.
    pub asking_since: Instant,
    /// Request to a leader that may give this disk this id.
    pub joining: Option<(RequestId, NodeId)>,
    pub committed_at_start: LogIndex,
    /// True if the node has served since the process started.
    pub has_served: bool,
    /// True if the process runs no node, because that was removed.
    pub is_removed: bool,
}

impl<C: SimulatedCore> Host<C> {
    pub fn new(number: u64) -> Host<C> {
        Host {
            name: HostPort::parse(&format!("h{number:02}"), 2380).expect("the name is valid"),
            is_up: true,
            side: false,
            log: None,
            disk_number: number,
            remembered: None,
            replica: None,
            next_survey: Instant::default(),
            asking_since: Instant::default(),
            joining: None,
            committed_at_start: LogIndex(0),
            has_served: false,
            is_removed: false,
        }
    }

    /// True if the node has caught up and knows a leader.
    pub fn serves(&self) -> bool {
        self.replica.as_ref().is_some_and(|it| it.has_passed_barrier() && it.leader().is_some())
    }

    /// True if the node serves as the leader.
    pub fn leads(&self) -> bool {
        let own = self.log.as_ref().map(|log| log.identity.node);
        self.serves() && self.replica.as_ref().is_some_and(|it| it.leader() == own)
    }

    pub fn node_state(&self) -> Option<NodeState> {
        let readiness = if self.serves() { Ok(()) } else { Err(String::new()) };
        Some(NodeState::of(self.replica.as_ref()?, |_| readiness))
    }

    pub fn state(&self) -> HostState {
        let Some(Log { identity: Identity { cluster, node }, founders, record, .. }) = &self.log
        else {
            let obstacle = self.remembered.map(|_| "remembers a cluster".to_owned());
            return HostState::Empty { disk: self.disk_number, obstacle, backup: None };
        };
        let stopped = MemberState {
            cluster: *cluster,
            node: *node,
            founders: founders.clone(),
            generation: record.generation.clone(),
            ..MemberState::default()
        };
        match self.node_state() {
            Some(state) => HostState::Member(state.describe(stopped)),
            None if record.is_waiting() => record.waiting_state(*cluster),
            None => HostState::Member(stopped),
        }
    }
}
