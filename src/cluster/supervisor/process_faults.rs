//! Effects of faults on the nodes' processes.
//!
//! Several faults may affect one process, and it may be replaced while they last. So no fault
//! undoes its own effect. Whenever a fault begins or ends, or a process starts, the state of the
//! process is derived from all active faults:
//!
//! - It is down while any fault keeps it down, and paused while any fault pauses it.
//! - It has the smallest share of CPU time and the smallest memory limit that any fault demands.
//!
//! The end of a fault must not undo an operator's action. So a fault is refused for a node that an
//! operator has stopped or paused. If the operator does so later, the fault is `spent` on it.
//!
//! Only [`ProcessFaults::begin`] waits before it acts. Everything else takes effect in the same
//! step as the change of the faults, so that no state file is written between the two.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use super::cluster::Cluster;
use super::fault_ledger::{GuardRecord, WantedGuard, pauses};
use super::file_damage::damage_file;
use super::node_actions::{KILL_TIMEOUT, START_TIMEOUT};
use super::nodes::Nodes;
use super::refusal::Refusal;
use kvraft_chaos::catalog::{Corruption, LogFile, Stop};
use kvraft_chaos::{Effects, Fault, FaultId};
use kvraft_control::{Action, EventKind, State};
use kvraft_host::process::guard::{self};
use kvraft_host::process::{Exit, Identity, Process, Signal};
use kvraft_types::NodeId;

/// Delay before a guard that has failed is replaced.
const GUARD_RETRY_DELAY: Duration = Duration::from_secs(1);

pub struct ProcessFaults {
    pub cluster: Rc<Cluster>,
    pub nodes: Rc<Nodes>,
    /// Faults that are recorded, but have not taken effect yet. They neither end nor are enforced.
    pub pending_faults: RefCell<BTreeSet<FaultId>>,
    /// Damaged nodes that have not been ready since.
    pub unrepaired: RefCell<BTreeSet<NodeId>>,
}

impl ProcessFaults {
    /// Refuses a new fault that does not suit the state of one of its nodes.
    pub fn check(&self, fault: &Fault) -> Result<(), Refusal> {
        self.unrepaired.borrow_mut().retain(|id| {
            self.nodes
                .get(*id)
                .is_some_and(|node| !node.report.as_ref().is_some_and(|report| report.0.ready))
        });
        fault.nodes.iter().try_for_each(|id| self.check_node(*id, &fault.effects_on(*id)))
    }

    fn check_node(&self, id: NodeId, effects: &Effects) -> Result<(), Refusal> {
        let chaos = &self.cluster.state().chaos;
        let Some(node) = self.nodes.get(id) else { return Ok(()) };
        let state = node.lifecycle.state();
        if effects.pauses && state == State::Paused && !chaos.controls(id, pauses) {
            return Err(Refusal::PausedByHand(id));
        }
        if effects.pauses && chaos.is_slowed(id) {
            return Err(Refusal::SlowedDown(id));
        }
        if effects.cpu_share.is_some() && (state == State::Paused || chaos.has(id, pauses)) {
            return Err(Refusal::SlowsPausedNode(id));
        }
        if let Some(corruption) = &effects.corruption {
            if chaos.has(id, Effects::keeps_down) {
                return Err(Refusal::KeptDown(id));
            }
            let count = node.report.as_ref().map(|(report, _)| u64::from(report.segments));
            if let Some((segment, count)) = corruption.segment.zip(count)
                && segment >= count
            {
                return Err(Refusal::NoSuchSegment { node: id, segment, count });
            }
            self.check_repairable(id, corruption)?;
        }
        // A node that is between two processes gets the fault with its next one.
        let is_down = node.lifecycle.stays_down() || state == State::CrashLooping;
        let allows_down = effects.is_enforced_by_node()
            || effects.kill_interval_millis.is_some()
            || effects.keeps_down() && chaos.controls(id, Effects::keeps_down);
        if is_down && !allows_down {
            return Err(Refusal::NoProcess { node: id, state });
        }
        Ok(())
    }

    /// Refuses damage unless the other nodes have what it destroys.
    fn check_repairable(&self, id: NodeId, corruption: &Corruption) -> Result<(), Refusal> {
        // A node that has just started has no report yet.
        let voters = self.nodes.reports().map(|report| report.voters.len()).max();
        let voters = voters.unwrap_or(self.nodes.ids().len());
        let has_repair = match corruption.loses_end() {
            true => self.cluster.config().fault_model().repairs_lost_end(voters),
            false => voters > 1 || corruption.file == LogFile::Marker,
        };
        if !has_repair {
            return Err(Refusal::TooFewToRepair);
        }
        // A new supervisor knows of earlier damage only by its active fault.
        let is_damaged = |other: &NodeId| {
            self.unrepaired.borrow().contains(other)
                || self.cluster.state().chaos.has(*other, |effects| effects.corruption.is_some())
        };
        match self.nodes.ids().into_iter().filter(|other| *other != id).find(is_damaged) {
            Some(other) => Err(Refusal::OtherUnrepaired(other)),
            None => Ok(()),
        }
    }

    /// Applies a pending fault, and waits for its effect. After an error, the caller must end it.
    pub async fn begin(self: &Rc<Self>, fault: &Fault) -> Result<(), Refusal> {
        let taken_down = self.take_down(fault).await;
        self.pending_faults.borrow_mut().remove(&fault.id);
        taken_down?;
        fault.nodes.iter().try_for_each(|id| self.try_enforce(*id))?;
        let is_in_force = |id: &NodeId| {
            self.nodes.state_of(*id) != Some(State::Paused)
                || self.nodes.process(*id).is_none_or(|process| process.is_paused())
        };
        let done = || fault.nodes.iter().all(is_in_force);
        self.cluster.updates.wait_until(KILL_TIMEOUT, done).await;
        self.start_crash_loop(fault);
        Ok(())
    }

    /// Ends the processes that `fault` keeps down.
    ///
    /// All signals are sent at once. Otherwise a simulated power cut would be wrong: a node that is
    /// killed later could still sync entries that an earlier one has lost.
    async fn take_down(&self, fault: &Fault) -> Result<(), Refusal> {
        self.cluster.check_up()?;
        let Some(first) = fault.nodes.first().copied() else { return Ok(()) };
        let effects = fault.effects_on(first);
        let Some(stop) = effects.stop else { return Ok(()) };
        for id in fault.nodes.iter().copied() {
            match self.nodes.process(id) {
                Some(_) if stop == Stop::Kill => {
                    let killed = self.nodes.try_transition(id, |node, _| node.kill_and_keep());
                    killed.map_err(|error| Refusal::Action { node: id, error })?;
                }
                _ => self.nodes.request(id, Action::Stop)?,
            }
        }
        let is_gone = |id: &NodeId| self.nodes.state_of(*id) != Some(State::Stopping);
        let timeout = self.cluster.config().supervisor.stop_grace() + KILL_TIMEOUT;
        // SIGKILL cannot be undone, so the fault is active even if a process still exists.
        self.cluster.updates.wait_until(timeout, || fault.nodes.iter().all(is_gone)).await;
        match effects.corruption {
            Some(corruption) => self.corrupt(first, corruption).await,
            None => Ok(()),
        }
    }

    async fn corrupt(&self, id: NodeId, corruption: Corruption) -> Result<(), Refusal> {
        let log = self.cluster.directory.node(id).log_directory();
        // This reads the whole log, so it runs on another thread.
        let done =
            tokio::task::spawn_blocking(move || damage_file(&log, &corruption, rand::random()));
        let done = done.await.map_err(Refusal::passed)?;
        let place = done.map_err(|error| Refusal::NotCorrupted { node: id, error })?;
        self.cluster.record(Some(id), EventKind::LogCorrupted, place);
        self.unrepaired.borrow_mut().insert(id);
        Ok(())
    }

    /// Updates the nodes of faults that were just removed. Returns the nodes that it starts.
    pub fn end(self: &Rc<Self>, ended: &[Fault]) -> BTreeSet<NodeId> {
        let mut started = BTreeSet::new();
        for fault in ended {
            for id in fault.nodes.difference(&fault.spent).copied() {
                let effects = fault.effects_on(id);
                self.lift_limits(id, &effects);
                let action = self.action_after(id, &effects);
                if let Some(Err(why)) = action.map(|action| self.nodes.request(id, action)) {
                    tracing::info!(node = %id, %why, "nothing to undo");
                }
                started.extend((action == Some(Action::Start)).then_some(id));
            }
        }
        ended.iter().flat_map(|fault| &fault.nodes).for_each(|id| self.enforce(*id));
        started
    }

    fn lift_limits(&self, id: NodeId, ended: &Effects) {
        if ended.memory_bytes.is_some() || ended.disk.is_some() {
            // The fault may have struck just before its end. The crash that follows must not
            // complete a crash loop.
            self.nodes.transition(id, |node, _| node.forget_crashes());
        }
        if ended.memory_bytes.is_some()
            && let Some(process) = self.nodes.process(id)
            && let Err(why) = self.limit_memory(id, &process)
        {
            tracing::error!(node = %id, "{why}");
        }
    }

    /// Returns the action that brings a node back after one of its faults, if the others allow it.
    fn action_after(&self, id: NodeId, ended: &Effects) -> Option<Action> {
        let chaos = &self.cluster.state().chaos;
        match self.nodes.state_of(id)? {
            _ if chaos.has(id, Effects::keeps_down) => None,
            // A node that is still dying is started once it is dead.
            State::Stopped | State::Stopping if ended.keeps_down() => Some(Action::Start),
            // The fault may have caused the crashes.
            State::CrashLooping => Some(Action::Start),
            State::Paused if pauses(ended) && !chaos.has(id, pauses) => Some(Action::Resume),
            _ => None,
        }
    }

    /// Waits until the guards of the `ended` faults are gone and the `started` nodes answer.
    pub async fn wait_for_end(&self, ended: &[Fault], started: &BTreeSet<NodeId>) {
        let is_settled = |id: &NodeId| {
            let state = self.nodes.state_of(*id);
            !matches!(state, Some(State::Starting | State::Stopping | State::BackingOff))
        };
        let is_left = |guard: &GuardRecord| ended.iter().any(|fault| fault.id == guard.fault);
        let done = || {
            started.iter().all(is_settled) && !self.cluster.state().chaos.guards.iter().any(is_left)
        };
        let timeout = self.cluster.config().supervisor.stop_grace() + START_TIMEOUT;
        self.cluster.updates.wait_until(timeout, done).await;
    }

    /// Gives the process of a node the state that the active faults demand.
    pub fn enforce(self: &Rc<Self>, id: NodeId) {
        if let Err(why) = self.try_enforce(id) {
            tracing::error!(node = %id, %why, "cannot apply the node's faults");
        }
    }

    fn try_enforce(self: &Rc<Self>, id: NodeId) -> Result<(), Refusal> {
        let mut chaos = self.cluster.state().chaos.clone();
        chaos.faults.retain(|fault| !self.pending_faults.borrow().contains(&fault.id));
        let wanted = chaos.wanted_guard(id);
        let guards = chaos.guards.iter().filter(|guard| guard.node == id);
        let (kept, outdated): (Vec<_>, Vec<_>) =
            guards.partition(|guard| wanted.is_some_and(|wanted| wanted.fault == guard.fault));
        outdated.iter().for_each(|guard| kill_guard(&guard.process));
        // The exit of a process may not have been handled yet.
        let is_alive = |process: &Rc<Process>| process.identity.is_alive().unwrap_or(true);
        let Some(process) = self.nodes.process(id).filter(is_alive) else { return Ok(()) };
        if chaos.memory_limit(id).is_some() {
            self.limit_memory(id, &process)?;
        }
        if self.nodes.state_of(id) == Some(State::Stopping) {
            return Ok(());
        }
        // The guard comes first: without it, the node might stay suspended forever.
        if let Some(wanted) = wanted.filter(|_| kept.is_empty()) {
            self.start_guard(id, &process, wanted)?;
        }
        if chaos.has(id, pauses) {
            self.nodes.request(id, Action::Pause)?;
            // The guard of a shorter pause may have resumed the process just now.
            process
                .send(Signal::Pause)
                .map_err(|error| Refusal::NotSignalled { node: id, error })?;
        }
        Ok(())
    }

    /// Limits the memory of a process to the smallest value that the active faults demand.
    fn limit_memory(&self, id: NodeId, process: &Process) -> Result<(), Refusal> {
        process
            .limit_memory(self.cluster.state().chaos.memory_limit(id))
            .map_err(|error| Refusal::MemoryNotLimited { node: id, error })
    }

    /// Continues the faults and watches the guards that an earlier supervisor recorded.
    pub fn take_over(self: &Rc<Self>) {
        let chaos = self.cluster.state().chaos.clone();
        for guard in chaos.guards {
            let process = Process::of_identity(&guard.process).unwrap_or_else(|error| {
                tracing::error!(%error, "cannot watch a guard");
                None
            });
            tokio::task::spawn_local(self.clone().watch_guard(guard, process));
        }
        self.nodes.ids().into_iter().for_each(|id| self.enforce(id));
        chaos.faults.iter().for_each(|fault| self.start_crash_loop(fault));
    }

    fn start_crash_loop(self: &Rc<Self>, fault: &Fault) {
        let interval =
            fault.nodes.first().and_then(|id| fault.effects_on(*id).kill_interval_millis);
        if let Some(every) = interval.map(Duration::from_millis) {
            tokio::task::spawn_local(self.clone().crash_loop(fault.id, every));
        }
    }

    async fn crash_loop(self: Rc<Self>, fault: FaultId, every: Duration) {
        loop {
            let active = self.cluster.state().chaos.active().find(|it| it.id == fault).cloned();
            let Some(active) = active else { return };
            // A node that does not run yet is killed in the next round.
            for id in active.nodes.into_iter().filter(|id| self.nodes.process(*id).is_some()) {
                if let Err(why) = self.nodes.request(id, Action::Kill) {
                    tracing::info!(node = %id, %why, "cannot kill the node");
                }
            }
            tokio::time::sleep(every).await;
        }
    }

    fn start_guard(
        self: &Rc<Self>,
        id: NodeId,
        node: &Process,
        WantedGuard { fault, until_millis, share }: WantedGuard,
    ) -> Result<(), Refusal> {
        let guard =
            guard::start(&node.identity, until_millis, share, self.cluster.directory.path())
                .map_err(|error| Refusal::NoGuard { node: id, error })?;
        let record = GuardRecord { fault, node: id, process: guard.identity.clone() };
        self.cluster.state_mut().chaos.guards.push(record.clone());
        self.cluster.mark_dirty();
        tokio::task::spawn_local(self.clone().watch_guard(record, Some(guard)));
        Ok(())
    }

    /// Waits for a guard to exit, and replaces it if it is still needed.
    async fn watch_guard(self: Rc<Self>, record: GuardRecord, guard: Option<Process>) {
        let id = record.node;
        let exit = match guard {
            Some(guard) => guard.ended().await,
            None => Ok(Exit::Unknown),
        };
        // A guard that slows a node may have been killed while the node was suspended.
        if self.nodes.state_of(id) != Some(State::Paused)
            && let Some(Err(error)) = self.nodes.process(id).map(|it| it.send(Signal::Continue))
        {
            tracing::error!(node = %id, %error, "cannot resume the node");
        }
        if matches!(exit, Err(_) | Ok(Exit::Code(1..))) {
            tracing::error!(node = %id, ?exit, "the node's guard has failed");
            tokio::time::sleep(GUARD_RETRY_DELAY).await;
        }
        self.cluster.state_mut().chaos.guards.retain(|other| *other != record);
        self.cluster.mark_dirty();
        self.enforce(id);
    }
}

fn kill_guard(guard: &Identity) {
    if let Err(error) = guard.kill() {
        tracing::warn!(pid = guard.pid, %error, "cannot stop a node's guard");
    }
}
