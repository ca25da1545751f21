//! The faults in the state file.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use kvraft_chaos::client::ClientFault;
use kvraft_chaos::{Fault, FaultId, FaultTable, NodeFault};
use kvraft_control::relay::{Ports, Recording};
use kvraft_process::Identity;
use kvraft_text::unix_millis;
use kvraft_types::NodeId;

/// Faults in the state file.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct ChaosState {
    /// Id of the latest fault.
    pub last: FaultId,
    /// Version of the nodes' list of faults. It grows with every change.
    pub version: u64,
    pub faults: Vec<Fault>,
    pub guards: Vec<GuardRecord>,
    /// Number of node starts so far. The difference of two values is the number of starts in
    /// between.
    pub starts: u64,
}

/// Guard that resumes a node for a fault.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct GuardRecord {
    pub fault: FaultId,
    pub node: NodeId,
    pub process: Identity,
}

impl ChaosState {
    pub fn active(&self) -> impl Iterator<Item = &Fault> {
        let now = unix_millis();
        self.faults.iter().filter(move |fault| !fault.is_over(now))
    }

    /// Returns the active faults as operators may see them.
    pub fn shown(&self) -> Vec<Fault> {
        self.active().map(Fault::shown).collect()
    }

    /// Returns the active faults that affect `id` itself.
    pub fn on(&self, id: NodeId) -> Vec<(Fault, NodeFault)> {
        self.active().filter_map(|fault| Some((fault.clone(), fault.on(id)?.clone()))).collect()
    }

    /// Returns the part of the faults that `id` enforces.
    pub fn table_of(&self, id: NodeId) -> FaultTable {
        Fault::table(self.version, &self.faults, id)
    }

    /// True if `id` is being slowed down. Such a node is not paused, even if its process is
    /// suspended at the moment.
    pub fn is_slowed(&self, id: NodeId) -> bool {
        self.active().any(|fault| matches!(fault.on(id), Some(NodeFault::SlowCpu { .. })))
    }

    /// Returns the smallest limit that the active faults demand.
    pub fn memory_limit(&self, id: NodeId) -> Option<u64> {
        let limit = |fault: &Fault| match fault.on(id)? {
            NodeFault::Memory { bytes } => Some(*bytes),
            _ => None,
        };
        self.active().filter_map(limit).min()
    }

    /// Marks a fault that makes a single sync fail as done: the node exits when that happens.
    pub fn consume_one_shot_faults(&mut self, id: NodeId) {
        for fault in &mut self.faults {
            if matches!(fault.on(id), Some(NodeFault::Disk(policy)) if policy.sync_error) {
                fault.spent.insert(id);
                self.version += 1;
            }
        }
    }

    /// Records that an operator stopped `id`: it stays down even after the end of a fault that also
    /// keeps it down.
    pub fn record_operator_stop(&mut self, id: NodeId) {
        for fault in &mut self.faults {
            if fault.on(id).is_some_and(NodeFault::keeps_down) {
                fault.spent.insert(id);
            }
        }
    }

    /// Takes over a newer `ledger`, whose clock shows `now_millis`.
    pub(super) fn adopt_ledger(&mut self, mut ledger: ChaosState, now_millis: u64) {
        let ahead_millis = unix_millis().wrapping_sub(now_millis) as i64;
        ledger.faults.retain(|fault| !fault.is_over(now_millis));
        for fault in &mut ledger.faults {
            let times = [&mut fault.since_millis].into_iter().chain(&mut fault.until_millis);
            times.for_each(|time| *time = time.saturating_add_signed(ahead_millis));
        }
        if ledger.version > self.version {
            *self = ledger;
        }
    }
}

/// Named clients and their faults in the state file. The ids come from [`ChaosState::last`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct ClientState {
    pub ports: BTreeMap<String, Ports>,
    /// Active faults, and recently ended ones, for which a test may still wait.
    pub faults: Vec<ClientFault>,
    pub recording: Recording,
}

impl ClientState {
    pub fn is_unused(&self) -> bool {
        *self == ClientState::default()
    }

    pub fn active(&self) -> impl Iterator<Item = &ClientFault> {
        self.faults.iter().filter(|fault| fault.ended_millis.is_none())
    }
}
