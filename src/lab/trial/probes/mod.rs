//! Clients that reach rare states on purpose.
//!
//! Random operations hardly ever let a lease expire while its owner waits for a lock, or ask about
//! a lease that has ended. Each probe repeats one such sequence on keys of its own. A probe judges
//! nothing, because the model checks its messages. It gives up a round if a fault spoils it.

mod leases;
mod watches;

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::connector::Connector;
use crate::history_handle::HistoryHandle;
use crate::node_endpoints::NodeEndpoints;
use crate::prefixes::{KeyPrefixes, lease_id_range};
use crate::workload::{Workload, WorkloadKind};
use kvraft_etcd_client::{Client, Error, Options};
use kvraft_types::LeaseId;

/// Time between two looks at a lease, and between two rounds.
const POLL_INTERVAL: Duration = Duration::from_millis(300);
const ROUND_TIMEOUT: Duration = Duration::from_secs(20);
/// Number of waiters at once. Under faults, most of them lose their node before their lease ends.
const WAITERS: usize = 3;

pub(crate) struct Probes {
    connector: Connector,
    nodes: Vec<NodeEndpoints>,
    /// Prefix of the probes' keys, which no watch of the workload `watch` covers.
    prefix: String,
    /// The probes take their leases from the end of the trial's range.
    last_lease: Cell<u64>,
    rounds: Cell<usize>,
    /// Number of leases that expired while their owner waited for a lock.
    pub expired_waiters: Cell<u64>,
    /// Number of times that a watch continued after its client had stopped reading.
    pub slow_reads: Cell<u64>,
}

impl Probes {
    /// Starts those probes in `tasks` that belong to the workload.
    pub fn start(
        workload: &Workload,
        prefixes: &KeyPrefixes,
        nodes: &[NodeEndpoints],
        connector: &Connector,
        history_handle: &HistoryHandle,
        tasks: &mut JoinSet<()>,
    ) -> Rc<Probes> {
        let probes = Rc::new(Probes {
            connector: connector.clone(),
            nodes: nodes.to_vec(),
            prefix: prefixes.lock_service.clone(),
            last_lease: Cell::new(lease_id_range(history_handle.began_unix_millis()).end),
            rounds: Cell::default(),
            expired_waiters: Cell::default(),
            slow_reads: Cell::default(),
        });
        let has = |kind| connector.recorder.is_some() && workload.kinds.contains(&kind);
        if has(WorkloadKind::Lease) || has(WorkloadKind::LockService) {
            tasks.spawn_local(watches::follow_own_keys(probes.clone()));
        }
        if has(WorkloadKind::Lease) {
            tasks.spawn_local(probes.clone().repeat(leases::ask_until_the_end));
        }
        for _ in (0..WAITERS).filter(|_| has(WorkloadKind::LockService)) {
            tasks.spawn_local(probes.clone().repeat(leases::expire_while_waiting));
        }
        if has(WorkloadKind::Watch) {
            for prefix in [prefixes.keys.clone(), prefixes.objects()] {
                tasks.spawn_local(watches::read_slowly(probes.clone(), prefix));
            }
        }
        probes
    }

    /// Returns all nodes, beginning with another one each time.
    fn next_nodes(&self) -> impl Iterator<Item = &NodeEndpoints> {
        self.rounds.set(self.rounds.get() + 1);
        let (before, after) = self.nodes.split_at(self.rounds.get() % self.nodes.len());
        after.iter().chain(before)
    }

    async fn grant(&self, client: &Client, ttl: Duration) -> Result<LeaseId, Error> {
        let lease = LeaseId(self.last_lease.get() - 1);
        self.last_lease.set(lease.0);
        client.lease_grant(ttl, lease).await.map(|_| lease)
    }

    /// Runs one round after another, each with a new name for its keys.
    async fn repeat(
        self: Rc<Self>,
        round: impl AsyncFn(&Probes, &Client, &str) -> Result<(), Error>,
    ) {
        while let Ok(client) = self.connector.etcd_client(self.next_nodes(), Options::default()) {
            let name = format!("{}probe-{}", self.prefix, self.rounds.get());
            // The history has the error, and the leases of the round end by themselves.
            let _ = timeout(ROUND_TIMEOUT, round(&self, &client, &name)).await;
            sleep(POLL_INTERVAL).await;
        }
    }
}
