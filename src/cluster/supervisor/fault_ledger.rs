//! The faults in the state file.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use kvraft_chaos::client::ClientFault;
use kvraft_chaos::{Effects, Fault, FaultId, FaultTable, Network};
use kvraft_config::steady_clock::{steady_millis, to_calendar};
use kvraft_control::relay::{Ports, Recording, RegionLink};
use kvraft_host::process::Identity;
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
    #[serde(skip_serializing_if = "Network::is_unused")]
    pub network: Network,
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

/// Guard that the active faults of a node need.
#[derive(Clone, Copy)]
pub(super) struct WantedGuard {
    pub fault: FaultId,
    pub until_millis: Option<u64>,
    /// Share of the time in which the node runs, unless it is paused.
    pub share: Option<f64>,
}

/// Test for an effect of a fault.
pub(super) type Test = fn(&Effects) -> bool;

pub(super) fn pauses(effects: &Effects) -> bool {
    effects.pauses
}

/// Returns `fault` with the times that other programs expect.
pub(super) fn on_calendar(mut fault: Fault) -> Fault {
    let since_millis = to_calendar(fault.since_millis);
    fault.until_millis = fault.until_millis.map(|until| until - fault.since_millis + since_millis);
    fault.since_millis = since_millis;
    fault
}

/// Same as [`on_calendar`], for the faults of clients.
pub(super) fn all_on_calendar(mut faults: Vec<ClientFault>) -> Vec<ClientFault> {
    for fault in &mut faults {
        let ends = fault.until_millis.iter_mut().chain(&mut fault.ended_millis);
        ends.chain([&mut fault.since_millis]).for_each(|time| *time = to_calendar(*time));
    }
    faults
}

impl ChaosState {
    pub fn active(&self) -> impl Iterator<Item = &Fault> {
        let now = steady_millis();
        self.faults.iter().filter(move |fault| !fault.is_over(now))
    }

    /// Returns the active faults as operators may see them.
    pub fn shown(&self) -> Vec<Fault> {
        self.active().map(|fault| on_calendar(fault.shown())).collect()
    }

    /// Returns the active faults of `id` itself that pass `test`.
    fn on(&self, id: NodeId, test: Test) -> impl Iterator<Item = &Fault> {
        self.active().filter(move |fault| test(&fault.effects_on(id)))
    }

    pub fn has(&self, id: NodeId, test: Test) -> bool {
        self.on(id, test).next().is_some()
    }

    /// True if the end of such a fault brings the node back, because no operator has taken it over.
    pub fn controls(&self, id: NodeId, test: Test) -> bool {
        self.on(id, test).any(|fault| !fault.spent.contains(&id))
    }

    /// Returns the guard for the slowest share of CPU time, or for the pause that ends last. A node
    /// never has both kinds of fault.
    pub fn wanted_guard(&self, id: NodeId) -> Option<WantedGuard> {
        let end = |fault: &Fault| fault.until_millis.unwrap_or(u64::MAX);
        let guard = |fault: &Fault, share| WantedGuard {
            fault: fault.id,
            until_millis: fault.until_millis,
            share,
        };
        let shares =
            self.active().filter_map(|fault| Some((fault, fault.effects_on(id).cpu_share?)));
        if let Some((fault, share)) = shares.min_by(|one, other| one.1.total_cmp(&other.1)) {
            return Some(guard(fault, Some(share)));
        }
        let last = self.on(id, pauses).max_by_key(|fault| end(fault))?;
        (last.until_millis.is_some() && self.controls(id, pauses)).then(|| guard(last, None))
    }

    /// Returns the part of the faults and of the normal delays that `id` enforces.
    pub fn table_of(&self, id: NodeId) -> FaultTable {
        let mut table = Fault::table(self.version, &self.faults, id);
        table.faults.extend(self.network.table_entries(id));
        table
    }

    /// Returns the links of each named client that lives in a region.
    pub fn client_links(&self) -> BTreeMap<String, BTreeMap<NodeId, RegionLink>> {
        let network = &self.network;
        let now = steady_millis();
        let link = |client: &str, to: NodeId| {
            let is_cut =
                |from| Fault::table(0, &self.faults, from).policy(to, now).passes_nothing();
            let delay = network.delay(network.clients.get(client), to);
            (to, RegionLink { delay, is_cut: network.cuts_off(client, to, is_cut) })
        };
        let links = |client| network.nodes.keys().map(|to| link(client, *to)).collect();
        network.clients.keys().map(|client| (client.clone(), links(client))).collect()
    }

    /// True if an active fault slows `id` down.
    pub fn is_slowed(&self, id: NodeId) -> bool {
        self.has(id, |effects| effects.cpu_share.is_some())
    }

    /// True if `id` is not paused even while its process is suspended. A guard that slows it down
    /// may outlast its fault, and the node is resumed when that guard ends.
    pub fn may_be_throttled(&self, id: NodeId) -> bool {
        let is_for_pause = |guard: &GuardRecord| {
            self.faults.iter().any(|it| it.id == guard.fault && it.effects_on(id).pauses)
        };
        let mut guards = self.guards.iter().filter(|guard| guard.node == id);
        self.is_slowed(id) || !self.has(id, pauses) && guards.any(|guard| !is_for_pause(guard))
    }

    /// Returns the smallest limit that the active faults demand.
    pub fn memory_limit(&self, id: NodeId) -> Option<u64> {
        self.active().filter_map(|fault| fault.effects_on(id).memory_bytes).min()
    }

    /// Marks a fault that makes a single sync fail as done: the node exits when that happens.
    pub fn consume_one_shot_faults(&mut self, id: NodeId) {
        for fault in &mut self.faults {
            if fault.effects_on(id).disk.is_some_and(|policy| policy.sync_error) {
                fault.spent.insert(id);
                self.version += 1;
            }
        }
    }

    /// Records that an operator has done to `id` what the faults that pass `test` do. Their end
    /// then leaves the node as it is.
    pub fn leave_to_operator(&mut self, id: NodeId, test: Test) {
        for fault in self.faults.iter_mut().filter(|fault| test(&fault.effects_on(id))) {
            fault.spent.insert(id);
        }
    }

    /// Takes over a newer `ledger`, whose clock shows `now_millis`.
    pub(super) fn adopt_ledger(&mut self, mut ledger: ChaosState, now_millis: u64) {
        let ahead_millis = steady_millis().wrapping_sub(now_millis) as i64;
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
    /// Address of Kubernetes' API server, for which each client then has a port too.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub api_server: Option<SocketAddr>,
}

impl ClientState {
    pub fn is_unused(&self) -> bool {
        *self == ClientState::default()
    }

    pub fn active(&self) -> impl Iterator<Item = &ClientFault> {
        self.faults.iter().filter(|fault| fault.ended_millis.is_none())
    }
}
