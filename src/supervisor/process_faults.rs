//! Effects of faults on the nodes' processes.
//!
//! Undoing an effect has two special cases:
//!
//! - Another fault may have the same effect. A node that two faults keep down is started only when
//!   the second one ends.
//! - An operator may have paused or stopped the node before the fault. The fault is then refused,
//!   because its end would undo the operator's action.
//!
//! If a process starts while a fault limits its CPU time or memory, the limit applies from its
//! start.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use futures::future::join_all;

use super::bit_flip::flip_bit;
use super::chaos::GuardRecord;
use super::daemon::Supervisor;
use super::lifecycle::Signal;
use super::pause_guard::stop_guard;
use super::process::Process;
use kvraft_api::control::{Action, State, unix_millis};
use kvraft_consensus::types::NodeId;
use kvraft_engine::chaos::{Fault, FaultId, NodeFault};

const LOG_TARGET: &str = "kvraft::supervisor::node_faults";

/// Maximum wait for a process to exit after SIGKILL.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);

impl Supervisor {
    /// Applies `fault`, which is already in the list, to all of its nodes. If one of them fails,
    /// undoes all effects and removes the fault from the list.
    ///
    /// The nodes are affected concurrently. Otherwise a simulated power cut would be wrong: a node
    /// that is killed later could still sync entries that an earlier one has lost.
    pub(super) async fn apply_fault(self: &Rc<Self>, fault: &Fault) -> Result<(), String> {
        let attempts = fault
            .nodes
            .iter()
            .map(|id| async { (*id, self.apply_fault_to_node(fault, *id).await) });
        let mut affected = BTreeSet::new();
        let mut refused = None;
        for (id, done) in join_all(attempts).await {
            match done {
                Ok(()) => drop(affected.insert(id)),
                Err(why) => refused = refused.or(Some(why)),
            }
        }
        match refused {
            None => Ok(()),
            Some(why) => {
                {
                    let inner = &mut *self.inner.borrow_mut();
                    inner.state.chaos.version += 1;
                    inner.state.chaos.faults.retain(|other| other.id != fault.id);
                    affected.extend(inner.pending_faults.remove(&fault.id).unwrap_or_default());
                }
                self.undo_faults(&[Fault { nodes: affected, ..fault.clone() }]).await;
                Err(why)
            }
        }
    }

    async fn apply_fault_to_node(self: &Rc<Self>, fault: &Fault, id: NodeId) -> Result<(), String> {
        let Some(kind) = fault.on(id) else { return Ok(()) };
        let mut others = self.faults_on(id);
        others.retain(|(other, _)| other.id != fault.id);
        let is = |test: fn(&NodeFault) -> bool| others.iter().any(|(_, other)| test(other));
        let was_left = self.was_left_to(fault.id, id);
        let paused = is(|other| *other == NodeFault::Pause) || was_left;
        let down = is(NodeFault::keeps_down) || was_left;
        let state = self.inner.borrow().nodes.get(&id).map(|node| node.lifecycle.state());
        match kind {
            NodeFault::Pause if state == Some(State::Paused) && !paused => {
                Err(format!("node {id} was already paused by hand: resume it first"))
            }
            NodeFault::Pause if is(|other| matches!(other, NodeFault::SlowCpu { .. })) => {
                Err(format!("node {id} is slowed down: heal that first"))
            }
            NodeFault::SlowCpu { .. } if state == Some(State::Paused) => {
                Err(format!("node {id} is paused, so it cannot be slowed down"))
            }
            NodeFault::Pause => {
                self.act(Some(id), Action::Pause).await?;
                let guarded = self.guard(fault, id, None);
                // Without a guard, the node might stay suspended forever. The pause of another
                // fault has its own guard.
                if guarded.is_err() && !paused {
                    self.act(Some(id), Action::Resume).await?;
                }
                guarded
            }
            NodeFault::SlowCpu { share } => self.guard(fault, id, Some(*share)),
            NodeFault::Corrupt { .. } if down => {
                Err(format!("another fault keeps node {id} down: heal that first"))
            }
            kind if kind.keeps_down() && down => Ok(()),
            NodeFault::Kill => self.kill_and_keep_down(id).await,
            NodeFault::Terminate => match self.process(id) {
                None => Err(self.no_process_message(id)),
                Some(_) => self.act(Some(id), Action::Stop).await.map(drop),
            },
            NodeFault::Corrupt { segment } => {
                // Check first, so that no node is killed for a segment that does not exist.
                let count = self.inner.borrow().nodes.get(&id).and_then(|node| {
                    node.report.as_ref().map(|(report, _)| u64::from(report.segments))
                });
                if let (Some(number), Some(count)) = (segment, count)
                    && *number >= count
                {
                    return Err(format!(
                        "node {id} has no segment {number}; it has {count}, numbered from 0"
                    ));
                }
                self.kill_and_keep_down(id).await?;
                let (log, segment) = (self.directory.node(id).log_directory(), *segment);
                // This reads the whole log, so it runs on another thread.
                let flip = move || flip_bit(&log, segment, rand::random());
                let flipped = tokio::task::spawn_blocking(flip).await;
                match flipped.unwrap_or_else(|error| Err(error.to_string())) {
                    Ok(position) => {
                        self.record_event(Some(id), "log-corrupted", &position);
                        Ok(())
                    }
                    Err(why) => {
                        self.act(Some(id), Action::Start).await?;
                        Err(format!("node {id}: {why}"))
                    }
                }
            }
            NodeFault::Memory { .. } => match self.process(id) {
                None => Err(self.no_process_message(id)),
                Some(process) => self.apply_memory_limit(id, &process),
            },
            NodeFault::CrashLoop { .. }
            | NodeFault::Liar { .. }
            | NodeFault::Clock(_)
            | NodeFault::Disk(_) => Ok(()),
        }
    }

    /// Undoes the effects of the `ended` faults, except those that another active fault also has.
    pub(super) async fn undo_faults(self: &Rc<Self>, ended: &[Fault]) {
        let guards: Vec<GuardRecord> = {
            let chaos = &mut self.inner.borrow_mut().state.chaos;
            let over = |guard: &mut GuardRecord| {
                ended
                    .iter()
                    .any(|fault| fault.id == guard.fault && fault.nodes.contains(&guard.node))
            };
            chaos.guards.extract_if(.., over).collect()
        };
        join_all(guards.iter().map(|guard| stop_guard(&guard.process))).await;
        let undone = ended.iter().flat_map(|fault| {
            let nodes = fault.nodes.difference(&fault.spent);
            nodes.filter_map(|id| fault.on(*id).map(|kind| self.undo_fault_on_node(*id, kind)))
        });
        join_all(undone).await;
    }

    async fn undo_fault_on_node(self: &Rc<Self>, id: NodeId, ended: &NodeFault) {
        let others = self.faults_on(id);
        let still = |test: fn(&NodeFault) -> bool| {
            let wants = others.iter().filter(|(_, other)| test(other));
            let wants: Vec<FaultId> = wants.map(|(fault, _)| fault.id).collect();
            self.leave_to(&wants, id);
            !wants.is_empty()
        };
        let state = self.inner.borrow().nodes.get(&id).map(|node| node.lifecycle.state());
        let done = match ended {
            NodeFault::Pause if !still(|other| *other == NodeFault::Pause) => {
                self.act(Some(id), Action::Resume).await.map(drop)
            }
            NodeFault::SlowCpu { .. } if state != Some(State::Paused) => {
                let process = self.process(id);
                let sent = process.map_or(Ok(()), |process| process.send(Signal::Continue));
                sent.map_err(|error| error.to_string())
            }
            kind if kind.keeps_down() && !still(NodeFault::keeps_down) => match state {
                // A node that is still dying is started once it is dead.
                Some(State::Stopped | State::Stopping) => {
                    self.act(Some(id), Action::Start).await.map(drop)
                }
                _ => Ok(()),
            },
            NodeFault::Memory { .. } => {
                // An allocation may have failed just before the limit is lifted. The crash that
                // follows must not complete a crash loop.
                self.transition(id, |node, _| node.forget_crashes());
                let process = self.process(id);
                process.map_or(Ok(()), |process| self.apply_memory_limit(id, &process))
            }
            _ => Ok(()),
        };
        // The node may already run again, or be gone.
        if let Err(why) = done {
            tracing::info!(target: LOG_TARGET, node = %id, why, "nothing to undo on the node");
        }
        // If the node was crash-looping because of the fault, start it again.
        let gave_up = state == Some(State::CrashLooping);
        if gave_up
            && others.is_empty()
            && let Err(why) = self.act(Some(id), Action::Start).await
        {
            tracing::warn!(target: LOG_TARGET, node = %id, why, "cannot restart the node");
        }
    }

    /// Records that `id` stays paused or down for these faults. Those of them that are still
    /// beginning must undo that themselves if they fail.
    fn leave_to(&self, faults: &[FaultId], id: NodeId) {
        let inner = &mut *self.inner.borrow_mut();
        for fault in faults {
            if let Some(left) = inner.pending_faults.get_mut(fault) {
                left.insert(id);
            }
        }
    }

    fn was_left_to(&self, fault: FaultId, id: NodeId) -> bool {
        self.inner.borrow().pending_faults.get(&fault).is_some_and(|left| left.contains(&id))
    }

    /// Applies the limits of active faults to a new process of `id`.
    pub(super) fn reapply_limits(self: &Rc<Self>, id: NodeId, process: &Rc<Process>) {
        for (fault, kind) in self.faults_on(id) {
            let done = match kind {
                NodeFault::SlowCpu { share } => self.guard(&fault, id, Some(share)),
                NodeFault::Memory { .. } => self.apply_memory_limit(id, process),
                _ => Ok(()),
            };
            if let Err(why) = done {
                tracing::error!(
                    target: LOG_TARGET, node = %id, why,
                    "cannot apply fault {}", fault.id
                );
            }
        }
    }

    /// Applies the faults that an earlier supervisor recorded but may not have applied, and
    /// replaces guards that are gone. Nodes that should be stopped or paused but run are left
    /// alone: their fault is over.
    pub(super) fn apply_recorded_faults(self: &Rc<Self>) {
        let nodes: Vec<NodeId> = self.inner.borrow().nodes.keys().copied().collect();
        for id in nodes {
            let Some(process) = self.process(id) else { continue };
            let state = self.inner.borrow().nodes.get(&id).map(|node| node.lifecycle.state());
            for (fault, kind) in self.faults_on(id) {
                let is_guarded = {
                    let inner = self.inner.borrow();
                    let guards = inner.state.chaos.guards.iter();
                    let mut own = guards.filter(|it| it.fault == fault.id && it.node == id);
                    own.any(|guard| guard.process.is_alive().unwrap_or(true))
                };
                let done = match kind {
                    NodeFault::SlowCpu { share } if !is_guarded => {
                        self.guard(&fault, id, Some(share))
                    }
                    NodeFault::Pause if !is_guarded && state == Some(State::Paused) => {
                        self.guard(&fault, id, None)
                    }
                    NodeFault::Memory { .. } => self.apply_memory_limit(id, &process),
                    _ => Ok(()),
                };
                if let Err(why) = done {
                    tracing::error!(
                        target: LOG_TARGET, node = %id, why,
                        "cannot apply fault {}", fault.id
                    );
                }
            }
        }
    }

    /// Starts the tasks for those of `faults` that the supervisor must apply repeatedly.
    pub(super) fn start_recurring_faults(self: &Rc<Self>, faults: &[Fault]) {
        for fault in faults {
            for id in &fault.nodes {
                if let Some(NodeFault::CrashLoop { every_millis }) = fault.on(*id) {
                    let every = Duration::from_millis(*every_millis);
                    tokio::task::spawn_local(self.clone().crash_loop(fault.id, *id, every));
                }
            }
        }
    }

    async fn crash_loop(self: Rc<Self>, fault: FaultId, id: NodeId, every: Duration) {
        loop {
            if !self.faults_on(id).iter().any(|(other, _)| other.id == fault) {
                return;
            }
            // A node that does not run yet is killed in the next round.
            if let Err(why) = self.act(Some(id), Action::Kill).await {
                tracing::info!(
                    target: LOG_TARGET, node = %id, why,
                    "the node has no process to kill"
                );
            }
            tokio::time::sleep(every).await;
        }
    }

    /// Marks a fault that makes a single sync fail as done: the node exits when that happens.
    pub(super) fn consume_one_shot_faults(&self, id: NodeId) {
        let chaos = &mut self.inner.borrow_mut().state.chaos;
        for fault in &mut chaos.faults {
            if matches!(fault.on(id), Some(NodeFault::Disk(policy)) if policy.sync_error) {
                fault.spent.insert(id);
                chaos.version += 1;
            }
        }
    }

    /// True if `id` is being slowed down. Such a node is not paused, even if its process is
    /// suspended at the moment.
    pub(super) fn is_slowed(&self, id: NodeId) -> bool {
        let slows = |kind: &NodeFault| matches!(kind, NodeFault::SlowCpu { .. });
        self.faults_on(id).iter().any(|(_, kind)| slows(kind))
    }

    /// Returns the active faults that affect `id` itself.
    fn faults_on(&self, id: NodeId) -> Vec<(Fault, NodeFault)> {
        let now = unix_millis();
        let inner = self.inner.borrow();
        let there = inner.state.chaos.faults.iter().filter(|fault| !fault.is_over(now));
        there.filter_map(|fault| Some((fault.clone(), fault.on(id)?.clone()))).collect()
    }

    fn process(&self, id: NodeId) -> Option<Rc<Process>> {
        self.inner.borrow().nodes.get(&id).and_then(|node| node.process.clone())
    }

    fn no_process_message(&self, id: NodeId) -> String {
        let state = self.inner.borrow().nodes.get(&id).map(|node| node.lifecycle.state());
        format!("node {id} has no process: it is {}", state.map_or("unknown", State::as_str))
    }

    async fn kill_and_keep_down(self: &Rc<Self>, id: NodeId) -> Result<(), String> {
        self.try_transition(id, |node, _| node.kill_and_keep())
            .map_err(|why| format!("node {id}: {why}"))?;
        self.wait_until(KILL_TIMEOUT, || self.process(id).is_none()).await;
        if let Some(process) = self.process(id) {
            // SIGKILL cannot be undone, so the fault is active although the process still exists.
            tracing::warn!(
                target: LOG_TARGET, node = %id, pid = process.pid(),
                "the node is alive after SIGKILL"
            );
        }
        Ok(())
    }

    /// True if a fault limits the memory of `id`.
    pub(super) fn has_memory_limit(&self, id: NodeId) -> bool {
        self.faults_on(id).iter().any(|(_, kind)| matches!(kind, NodeFault::Memory { .. }))
    }

    /// Limits the memory of a process to the smallest value that the active faults demand.
    fn apply_memory_limit(&self, id: NodeId, process: &Process) -> Result<(), String> {
        let faults = self.faults_on(id);
        let limits = faults.iter().filter_map(|(_, kind)| match kind {
            NodeFault::Memory { bytes } => Some(*bytes),
            _ => None,
        });
        process
            .limit_memory(limits.min())
            .map_err(|error| format!("cannot limit the memory of node {id}: {error}"))
    }

    /// Starts a guard for the process of `id`. It ends a pause in time or slows the process down.
    fn guard(self: &Rc<Self>, fault: &Fault, id: NodeId, share: Option<f64>) -> Result<(), String> {
        if share.is_none() && fault.until_millis.is_none() {
            return Ok(());
        }
        let process = self.process(id).ok_or_else(|| self.no_process_message(id))?;
        let process = self
            .start_guard(id, &process.identity, fault.until_millis, share)
            .map_err(|error| format!("cannot start a guard for node {id}: {error}"))?;
        {
            let guards = &mut self.inner.borrow_mut().state.chaos.guards;
            guards.retain(|guard| guard.process.is_alive().unwrap_or(true));
            guards.push(GuardRecord { fault: fault.id, node: id, process });
        }
        self.mark_dirty();
        Ok(())
    }
}
