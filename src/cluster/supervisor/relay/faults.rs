//! Active faults of one client, and their counters.
//!
//! A call *claims* a fault before it waits for anything, so concurrent calls never exceed the
//! count. The fault has *fired* only when its effect is certain. If it cannot have that effect,
//! for example because the write failed, the next call gets the claim.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use tokio::time::timeout;

use kvraft_chaos::client::{
    CallSelector, ClientFault, ClientFaultKind, ClientFaultSpec, Direction, is_on, next_change,
    selected_calls,
};
use kvraft_config::steady_clock::steady_millis;
use kvraft_host::process::Notifier;
use kvraft_types::NodeId;

/// Maximum time until a suspension of the machine is noticed.
const MAX_SLEEP_MILLIS: u64 = 1000;

#[derive(Default)]
pub struct Faults {
    list: RefCell<Vec<Rc<ActiveFault>>>,
    /// Signals that a fault has begun, flapped or ended.
    pub changes: Notifier,
}

pub struct ActiveFault {
    pub fault: ClientFault,
    /// `None` if the fault acts on no single calls.
    pub selected_calls: Option<CallSelector>,
    pub note: RefCell<Option<String>>,
    /// The fault's current nodes, which follow the members.
    nodes: RefCell<BTreeSet<NodeId>>,
    is_on: Cell<bool>,
    is_removed: Cell<bool>,
    has_failed: Cell<bool>,
    /// Number of selected calls, including the skipped ones.
    selected: Cell<u64>,
    claimed: Cell<u64>,
    fired: Cell<u64>,
    /// Number of claims that are still in use.
    busy: Cell<u64>,
    changes: Notifier,
}

impl Faults {
    pub fn all(&self) -> Vec<Rc<ActiveFault>> {
        self.list.borrow().clone()
    }

    pub fn is_empty(&self) -> bool {
        self.list.borrow().is_empty()
    }

    /// Keeps the counters of the faults that remain, and returns the new ones.
    pub fn replace(&self, mut faults: Vec<&ClientFault>) -> Vec<Rc<ActiveFault>> {
        let mut list = self.list.borrow_mut();
        for old in list.extract_if(.., |old| faults.iter().all(|it| it.id != old.fault.id)) {
            old.is_removed.set(true);
            old.is_on.set(false);
            old.changes.notify();
            self.changes.notify();
        }
        faults.retain(|it| {
            let old = list.iter().find(|old| old.fault.id == it.id);
            old.map(|old| old.nodes.replace(it.nodes.clone())).is_none()
        });
        let added: Vec<_> = faults.into_iter().map(ActiveFault::new).collect();
        for fault in &added {
            fault.update_phase(&self.changes);
            tokio::task::spawn_local(fault.clone().run_timer(self.changes.clone()));
            list.push(fault.clone());
        }
        added
    }

    /// Returns the faults that apply to one direction of the connections to `node` now.
    pub fn on_link(&self, node: NodeId, direction: Direction) -> Vec<Rc<ActiveFault>> {
        let applies = |it: &&Rc<ActiveFault>| {
            let nodes = it.nodes.borrow();
            it.is_on.get()
                && (nodes.is_empty() || nodes.contains(&node))
                && [Direction::Both, direction].contains(&it.fault.spec.direction)
        };
        self.list.borrow().iter().filter(applies).cloned().collect()
    }

    /// Counts a call for each fault that `selects` it, and claims the oldest one that is due.
    pub fn claim(&self, node: NodeId, selects: impl Fn(&ClientFaultSpec) -> bool) -> Option<Claim> {
        self.claim_unless(node, |active| selects(&active.fault.spec), |_| None)
    }

    /// Like [`claim`](Self::claim), but passes over a fault for which `obstacle` gives a reason.
    /// The call still counts as selected, so `--skip` means the same for all kinds of faults.
    pub fn claim_unless(
        &self,
        node: NodeId,
        selects: impl Fn(&ActiveFault) -> bool,
        obstacle: impl Fn(ClientFaultKind) -> Option<String>,
    ) -> Option<Claim> {
        let mut faults = self.on_link(node, Direction::Both);
        faults.retain(|it| selects(it));
        faults.iter().for_each(|it| it.selected.update(|count| count + 1));
        faults.retain(|it| {
            let ClientFaultSpec { skip, count, .. } = it.fault.spec;
            it.selected.get() > skip && count.is_none_or(|count| it.claimed.get() < count)
        });
        let fault = faults.into_iter().find(|it| {
            let Some(why) = obstacle(it.kind()) else { return true };
            if it.fired.get() == 0 {
                it.note.replace(Some(why));
            }
            false
        })?;
        fault.claimed.update(|count| count + 1);
        fault.busy.update(|count| count + 1);
        Some(Claim { active: fault, has_fired: false })
    }
}

impl ActiveFault {
    fn new(fault: &ClientFault) -> Rc<ActiveFault> {
        let (note, is_on, is_removed, has_failed, busy, changes) = Default::default();
        // The fault may have fired in an earlier relay.
        let selected = Cell::new(if fault.fired > 0 { fault.spec.skip } else { 0 });
        let (claimed, fired, fault) = (fault.fired.into(), fault.fired.into(), fault.clone());
        Rc::new(Self {
            nodes: fault.nodes.clone().into(),
            selected_calls: selected_calls(&fault.spec),
            fault,
            note,
            is_on,
            is_removed,
            has_failed,
            selected,
            claimed,
            fired,
            busy,
            changes,
        })
    }

    pub fn kind(&self) -> ClientFaultKind {
        self.fault.spec.kind
    }

    pub fn fire(&self) {
        self.fired.update(|count| count + 1);
        self.note.take();
    }

    /// Ends a fault that cannot have its effect.
    pub fn give_up(&self, why: String) {
        self.note.replace(Some(why));
        self.has_failed.set(true);
        self.is_on.set(false);
        self.changes.notify();
    }

    pub fn is_removed(&self) -> bool {
        self.is_removed.get()
    }

    fn is_over(&self) -> bool {
        self.is_removed()
            || self.has_failed.get()
            || self.fault.until_millis.is_some_and(|until| until <= steady_millis())
    }

    pub async fn until_off(&self) {
        self.changes.wait_for(|| !self.is_on.get()).await;
    }

    pub async fn until_idle(&self) {
        self.changes.wait_for(|| self.busy.get() == 0).await;
    }

    pub fn report(&self) -> ClientFault {
        let mut fault = self.fault.clone();
        (fault.fired, fault.note) = (self.fired.get(), self.note.borrow().clone());
        let is_spent = fault.spec.count.is_some_and(|count| fault.fired >= count);
        fault.ended_millis =
            (self.busy.get() == 0 && (is_spent || self.is_over())).then(steady_millis);
        fault
    }

    fn update_phase(&self, connections: &Notifier) {
        let is_on = !self.is_over() && is_on(&self.fault, steady_millis());
        if self.is_on.replace(is_on) != is_on {
            // The kernel refuses connections without telling the relay.
            if is_on && self.kind() == ClientFaultKind::Refuse {
                self.fire();
            }
            self.changes.notify();
            connections.notify();
        }
    }

    async fn run_timer(self: Rc<Self>, connections: Notifier) {
        loop {
            let (now, is_over) = (steady_millis(), self.is_over());
            self.update_phase(&connections);
            let Some(next) = next_change(&self.fault, now).filter(|_| !is_over) else { return };
            let left = Duration::from_millis(next.saturating_sub(now).min(MAX_SLEEP_MILLIS));
            let _ = timeout(left, self.changes.wait_for(|| self.is_removed())).await;
        }
    }
}

/// Right to fire a fault once.
pub struct Claim {
    pub active: Rc<ActiveFault>,
    has_fired: bool,
}

impl Claim {
    pub fn fire(&mut self) {
        self.has_fired = true;
        self.active.fire();
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.active.claimed.update(|count| count - u64::from(!self.has_fired));
        self.active.busy.update(|count| count - 1);
        if self.active.busy.get() == 0 {
            self.active.changes.notify();
        }
    }
}
