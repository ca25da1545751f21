//! Injected faults that affect this node.
//!
//! The supervisor decides which faults apply. It writes this node's [`FaultTable`] to `faults.json`
//! before it informs the node. So a restarted node comes up inside its partition, and a node that
//! was paused meanwhile does not miss the faults. From then on the node acts on its own, and ends
//! each fault when its time is over.
//!
//! The times of faults are calendar times (Unix time), because faults outlive processes. Consensus
//! uses a different clock.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;

use super::clock::Clock;
use super::inbox::Inbox;
use super::peers::Peers;
use crate::peer::WireFormat;
use kvraft_chaos::link::Policy;
use kvraft_chaos::{FaultId, FaultTable, link_faults};
use kvraft_config::steady_clock::steady_millis;
use kvraft_core_api::Lie;
pub use kvraft_host::node_files::FAULTS_FILE;
use kvraft_storage::DiskFaultInjector;
use kvraft_types::{Instant, NodeId};

/// Maximum time until a suspension of the machine is noticed.
const MAX_SLEEP: Duration = Duration::from_millis(500);

/// Replaces the faults on the links, whichever core's messages they carry.
type SetPolicies = Box<dyn Fn(Instant, BTreeMap<NodeId, Vec<Policy>>)>;

type SetLies = Box<dyn Fn(&BTreeSet<Lie>)>;

/// Injected faults of one node.
pub struct Faults {
    table: RefCell<FaultTable>,
    /// Version of the table, assigned by the supervisor.
    version: Cell<u64>,
    changed: Notify,
    set_policies: SetPolicies,
    clock: Clock,
    /// Number of clock jumps that each fault has caused.
    jumps: RefCell<BTreeMap<FaultId, u64>>,
    disk: DiskFaultInjector,
    /// Lies that the node tells now, and the function that is told about each change.
    lies: RefCell<BTreeSet<Lie>>,
    set_lies: OnceCell<SetLies>,
    /// Wakes the event loop.
    notifier: Arc<Notify>,
}

/// Reason why `faults.json` is unusable. The node must not start without its faults.
#[derive(Debug, thiserror::Error)]
#[error(
    "{}: {why}; if a newer kvraft wrote this file, use that version; otherwise remove it to start \
     without the faults that it holds", path.display()
)]
pub struct FaultsError {
    pub path: PathBuf,
    pub why: String,
}

/// Reads the table that the last supervisor left in `directory`. Returns an empty table if there is
/// no file.
pub fn read_table(directory: &Path) -> Result<FaultTable, FaultsError> {
    let path = directory.join(FAULTS_FILE);
    let invalid = |why: String| FaultsError { path: path.clone(), why };
    match std::fs::read_to_string(&path) {
        Ok(text) => FaultTable::from_json(&text).map_err(invalid),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(FaultTable::default()),
        Err(error) => Err(invalid(error.to_string())),
    }
}

impl Faults {
    /// Creates the faults of a node and applies `table`.
    pub fn new<C: WireFormat>(
        table: FaultTable,
        peers: Rc<RefCell<Peers<C>>>,
        clock: Clock,
        disk: DiskFaultInjector,
        inbox: Rc<Inbox<C>>,
    ) -> Rc<Faults> {
        // The clock has just started without the earlier jumps, and need not repeat them.
        let mut jumps = BTreeMap::new();
        table.clock_jumps(steady_millis(), &mut jumps);
        let faults = Faults {
            jumps: RefCell::new(jumps),
            disk,
            lies: RefCell::default(),
            set_lies: OnceCell::new(),
            version: Cell::new(table.version),
            table: RefCell::new(table),
            changed: Notify::new(),
            set_policies: Box::new(move |now, all| peers.borrow_mut().set_faults(now, all)),
            clock,
            notifier: inbox.notifier().clone(),
        };
        let active = faults.active_count();
        if active > 0 {
            tracing::warn!("{active} injected faults are active at startup");
        }
        faults.apply();
        Rc::new(faults)
    }

    /// Replaces the current table and applies the new one. An older version has no effect.
    pub fn set(&self, table: FaultTable) {
        if table.version < self.version.get() {
            return;
        }
        self.version.set(table.version);
        let before = self.table.replace(table);
        if before.faults != self.table.borrow().faults {
            tracing::info!("{} injected faults are active", self.active_count());
        }
        self.apply();
        self.changed.notify_one();
    }

    /// Calls `set_lies` now, and whenever the node's lies change. Only the first call counts.
    pub(crate) fn on_lies(&self, set_lies: impl Fn(&BTreeSet<Lie>) + 'static) {
        self.set_lies.get_or_init(|| Box::new(set_lies))(&self.lies.borrow());
    }

    /// Returns true if the node tells this lie now.
    pub(crate) fn tells(&self, lie: Lie) -> bool {
        self.lies.borrow().contains(&lie)
    }

    /// Returns the time that injected faults add to each write.
    pub(crate) fn disk_delay_millis(&self) -> u64 {
        self.table.borrow().disk_faults(steady_millis()).delay_millis
    }

    /// Version of the current table.
    pub fn version(&self) -> u64 {
        self.version.get()
    }

    /// Number of faults currently active.
    pub fn active_count(&self) -> usize {
        self.table.borrow().active_count(steady_millis())
    }

    /// Ends faults when their time is over, and switches flapping faults on and off.
    pub async fn run(self: Rc<Self>) {
        loop {
            // In the other order, a fault that ends in between would stay in force for ever.
            let now = steady_millis();
            self.apply();
            let next = self.table.borrow().next_change(now);
            let delay = next.map(|next| Duration::from_millis(next - now).min(MAX_SLEEP));
            let delay = async {
                match delay {
                    Some(delay) => tokio::time::sleep(delay).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                () = delay => {}
                () = self.changed.notified() => {}
            }
        }
    }

    fn apply(&self) {
        let (table, now) = (self.table.borrow(), steady_millis());
        self.disk.set(table.disk_faults(now));
        let jumps = table.clock_jumps(now, &mut self.jumps.borrow_mut());
        self.clock.disturb(table.clock_rate(now), &jumps, table.sets_clock_back(now));
        let lies = table.lies(now);
        if self.lies.replace(lies.clone()) != lies
            && let Some(set_lies) = self.set_lies.get()
        {
            set_lies(&lies);
        }
        let to = table.affected_peers();
        let policies = to.into_iter().map(|to| (to, link_faults(&table, to, now))).collect();
        (self.set_policies)(self.clock.true_now(), policies);
        // Messages that a fault held back may be due, and the clock or the links may have new
        // deadlines. So the event loop must run and reset its timer.
        self.notifier.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    /// A fault may end after it was applied, and before the loop asks for the next change.
    #[test]
    fn links_are_healed_although_no_further_change_is_due() {
        let is_faulty = Rc::new(Cell::new(true));
        let link = is_faulty.clone();
        let faults = Faults {
            table: RefCell::default(),
            version: Cell::default(),
            changed: Notify::new(),
            set_policies: Box::new(move |_, policies| link.set(!policies.is_empty())),
            clock: Clock::start(),
            jumps: RefCell::default(),
            disk: DiskFaultInjector::default(),
            lies: RefCell::default(),
            set_lies: OnceCell::new(),
            notifier: Arc::default(),
        };
        Rc::new(faults).run().now_or_never();
        assert!(!is_faulty.get());
    }
}
