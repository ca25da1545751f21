//! The record that ties a log to its generation.

use serde::{Deserialize, Serialize};

use super::HostState;
use super::description::Generation;
use kvraft_config::HostPort;
use kvraft_types::ClusterId;

/// Facts about a log. They are kept in its directory, so that one rename replaces both.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GenerationRecord {
    pub generation: Generation,
    /// True from a restore until the host has checked that it may start.
    pub is_pending: bool,
    /// Host for which the log was recovered.
    pub host: Option<HostPort>,
    /// Hosts with a conflicting history, because of which the node must not run.
    pub rivals: Vec<HostPort>,
    /// Ancestors that this log replaces only once it starts. A recovery fills the list, and the
    /// host empties it when it has checked that it may start.
    pub replaces: Vec<ClusterId>,
    /// Hosts of the members before a recovery. The list of peers may no longer name them.
    pub former_hosts: Vec<HostPort>,
    /// Hosts whose data has kept this log from starting.
    pub objectors: Vec<HostPort>,
    /// True if the operator has allowed this log to replace the data of hosts that answer.
    pub is_forced: bool,
}

impl GenerationRecord {
    /// Name of the file. A log of the first generation may have none.
    pub const FILE: &str = "generation.json";

    /// Returns the record of a log that is recovered from this one, which belongs to `cluster`.
    ///
    /// A log that has not started passes its checks on, so that a second command cannot skip them.
    pub fn recovered(self, cluster: ClusterId, host: Option<HostPort>) -> GenerationRecord {
        let mut record = GenerationRecord { host, rivals: Vec::new(), is_forced: false, ..self };
        if !record.is_pending {
            record.generation.backup = None;
        }
        record.replace(cluster);
        record
    }

    /// Returns the record of a log that is restored from a backup of `cluster`.
    pub fn restored(cluster: ClusterId, state_hash: u128) -> GenerationRecord {
        let backup = Some(state_hash as u64 | 1);
        let generation = Generation { ancestors: vec![cluster], backup };
        GenerationRecord { generation, is_pending: true, ..GenerationRecord::default() }
    }

    /// True if this log of `cluster` may be used on a host that remembers `remembered`.
    pub fn fits(&self, cluster: ClusterId, remembered: ClusterId) -> bool {
        cluster == remembered || self.is_pending || self.generation.ancestors.contains(&remembered)
    }

    /// True if a restore or a recovery has created the log, and the host has not started it yet.
    pub fn is_waiting(&self) -> bool {
        self.is_pending || !self.replaces.is_empty()
    }

    /// Names a waiting log in messages.
    pub fn kind(&self) -> &'static str {
        if self.is_pending { "a restored backup" } else { "a recovered log" }
    }

    /// Returns the state that a host reports while its log of `cluster` is waiting. No two
    /// recoveries report the same `backup`.
    pub fn waiting_state(&self, cluster: ClusterId) -> HostState {
        let obstacle = Some(format!("has {}", self.kind()));
        let backup = self.generation.backup.or(Some(cluster.0 | 1));
        HostState::Empty { disk: 0, obstacle, backup }
    }

    /// Makes `cluster` an ancestor of this waiting log.
    pub(crate) fn replace(&mut self, cluster: ClusterId) {
        if !self.is_pending && !self.generation.ancestors.contains(&cluster) {
            self.replaces.push(cluster);
        }
        self.generation.replace(cluster);
    }

    /// Ends the waiting. A restore also replaces the cluster that the host remembers.
    pub(crate) fn activate(&mut self, remembered: Option<ClusterId>) {
        if let Some(cluster) = remembered.filter(|_| self.is_pending) {
            self.generation.replace(cluster);
        }
        let (generation, host) = (self.generation.clone(), self.host.take());
        *self = GenerationRecord { generation, host, ..GenerationRecord::default() };
    }
}
