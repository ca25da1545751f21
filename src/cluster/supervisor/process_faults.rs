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

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use futures::future::join_all;

use super::bit_flip::flip_bit;
use super::cluster::Cluster;
use super::fault_ledger::GuardRecord;
use super::node_actions::KILL_TIMEOUT;
use super::nodes::Nodes;
use kvraft_chaos::{Fault, FaultId, NodeFault};
use kvraft_control::{Action, State};
use kvraft_process::guard::{self, LOG_TARGET as GUARD_LOG, stop_guard};
use kvraft_process::lifecycle::forget_crashes;
use kvraft_process::{Process, Signal};
use kvraft_types::NodeId;

const LOG_TARGET: &str = "kvraft::supervisor::node_faults";

pub struct ProcessFaults {
    pub cluster: Rc<Cluster>,
    pub nodes: Rc<Nodes>,
    /// Faults whose effects are still being applied. The set contains the nodes that the end of
    /// another fault left paused or down for this one.
    pub pending_faults: RefCell<BTreeMap<FaultId, BTreeSet<NodeId>>>,
}

impl ProcessFaults {
    /// Applies `fault`, which is already in the list, to all of its nodes. If one of them fails,
    /// undoes all effects and removes the fault from the list.
    ///
    /// The nodes are affected concurrently. Otherwise a simulated power cut would be wrong: a node
    /// that is killed later could still sync entries that an earlier one has lost.
    pub async fn apply_fault(self: &Rc<Self>, fault: &Fault) -> Result<(), String> {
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
        let Some(why) = refused else { return Ok(()) };
        self.cluster.state_mut().chaos.version += 1;
        self.cluster.state_mut().chaos.faults.retain(|other| other.id != fault.id);
        affected.extend(self.pending_faults.borrow_mut().remove(&fault.id).unwrap_or_default());
        self.undo_faults(&[Fault { nodes: affected, ..fault.clone() }]).await;
        Err(why)
    }

    async fn apply_fault_to_node(self: &Rc<Self>, fault: &Fault, id: NodeId) -> Result<(), String> {
        let Some(kind) = fault.on(id) else { return Ok(()) };
        let mut others = self.cluster.state().chaos.on(id);
        others.retain(|(other, _)| other.id != fault.id);
        let is = |test: fn(&NodeFault) -> bool| others.iter().any(|(_, other)| test(other));
        let was_left = self.was_left_to(fault.id, id);
        let paused = is(|other| *other == NodeFault::Pause) || was_left;
        let down = is(NodeFault::keeps_down) || was_left;
        let state = self.nodes.state_of(id);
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
                self.nodes.act(id, Action::Pause).await?;
                let guarded = self.guard(fault, id, None);
                // Without a guard, the node might stay suspended forever. The pause of another
                // fault has its own guard.
                if guarded.is_err() && !paused {
                    self.nodes.act(id, Action::Resume).await?;
                }
                guarded
            }
            NodeFault::SlowCpu { share } => self.guard(fault, id, Some(*share)),
            NodeFault::Corrupt { .. } if down => {
                Err(format!("another fault keeps node {id} down: heal that first"))
            }
            kind if kind.keeps_down() && down => Ok(()),
            NodeFault::Kill => self.kill_and_keep_down(id).await,
            NodeFault::Terminate => {
                self.nodes.require_process(id)?;
                self.nodes.act(id, Action::Stop).await
            }
            NodeFault::Corrupt { segment } => {
                // Check first, so that no node is killed for a segment that does not exist.
                let count = self.nodes.report(id).map(|report| u64::from(report.segments));
                if let (Some(number), Some(count)) = (segment, count)
                    && *number >= count
                {
                    return Err(format!(
                        "node {id} has no segment {number}; it has {count}, numbered from 0"
                    ));
                }
                self.kill_and_keep_down(id).await?;
                let (log, segment) = (self.cluster.directory.node(id).log_directory(), *segment);
                // This reads the whole log, so it runs on another thread.
                let flip = move || flip_bit(&log, segment, rand::random());
                let flipped = tokio::task::spawn_blocking(flip).await;
                match flipped.unwrap_or_else(|error| Err(error.to_string())) {
                    Ok(position) => {
                        self.cluster.record_event(Some(id), "log-corrupted", &position);
                        Ok(())
                    }
                    Err(why) => {
                        self.nodes.act(id, Action::Start).await?;
                        Err(format!("node {id}: {why}"))
                    }
                }
            }
            NodeFault::Memory { .. } => {
                self.apply_memory_limit(id, &*self.nodes.require_process(id)?)
            }
            NodeFault::CrashLoop { .. }
            | NodeFault::Liar { .. }
            | NodeFault::Clock(_)
            | NodeFault::Disk(_) => Ok(()),
        }
    }

    /// Undoes the effects of the `ended` faults, except those that another active fault also has.
    pub async fn undo_faults(self: &Rc<Self>, ended: &[Fault]) {
        let guards: Vec<GuardRecord> = {
            let chaos = &mut self.cluster.state_mut().chaos;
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
        let others = self.cluster.state().chaos.on(id);
        let still = |test: fn(&NodeFault) -> bool| {
            let wants = others.iter().filter(|(_, other)| test(other));
            let wants: Vec<FaultId> = wants.map(|(fault, _)| fault.id).collect();
            self.leave_to(&wants, id);
            !wants.is_empty()
        };
        let state = self.nodes.state_of(id);
        let done = match ended {
            NodeFault::Pause if !still(|other| *other == NodeFault::Pause) => {
                self.nodes.act(id, Action::Resume).await
            }
            NodeFault::SlowCpu { .. } if state != Some(State::Paused) => {
                let process = self.nodes.process(id);
                let sent = process.map_or(Ok(()), |process| process.send(Signal::Continue));
                sent.map_err(|error| error.to_string())
            }
            kind if kind.keeps_down() && !still(NodeFault::keeps_down) => match state {
                // A node that is still dying is started once it is dead.
                Some(State::Stopped | State::Stopping) => self.nodes.act(id, Action::Start).await,
                _ => Ok(()),
            },
            NodeFault::Memory { .. } => {
                // An allocation may have failed just before the limit is lifted. The crash that
                // follows must not complete a crash loop.
                self.nodes.transition(id, |node, _| forget_crashes(node));
                let process = self.nodes.process(id);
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
            && let Err(why) = self.nodes.act(id, Action::Start).await
        {
            tracing::warn!(target: LOG_TARGET, node = %id, why, "cannot restart the node");
        }
    }

    /// Records that `id` stays paused or down for these faults. Those of them that are still
    /// beginning must undo that themselves if they fail.
    fn leave_to(&self, faults: &[FaultId], id: NodeId) {
        let mut pending = self.pending_faults.borrow_mut();
        for fault in faults {
            if let Some(left) = pending.get_mut(fault) {
                left.insert(id);
            }
        }
    }

    fn was_left_to(&self, fault: FaultId, id: NodeId) -> bool {
        self.pending_faults.borrow().get(&fault).is_some_and(|left| left.contains(&id))
    }

    /// Applies the limits of active faults to a new process of `id`.
    pub fn reapply_limits(self: &Rc<Self>, id: NodeId, process: &Rc<Process>) {
        let faults = self.cluster.state().chaos.on(id);
        for (fault, kind) in faults {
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
    pub fn apply_recorded_faults(self: &Rc<Self>) {
        for id in self.nodes.ids() {
            let Some(process) = self.nodes.process(id) else { continue };
            let state = self.nodes.state_of(id);
            let faults = self.cluster.state().chaos.on(id);
            for (fault, kind) in faults {
                let is_guarded = self.cluster.state().chaos.guards.iter().any(|it| {
                    it.fault == fault.id && it.node == id && it.process.is_alive().unwrap_or(true)
                });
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
    pub fn start_recurring_faults(self: &Rc<Self>, faults: &[Fault]) {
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
            if !self.cluster.state().chaos.on(id).iter().any(|(other, _)| other.id == fault) {
                return;
            }
            // A node that does not run yet is killed in the next round.
            if let Err(why) = self.nodes.act(id, Action::Kill).await {
                tracing::info!(
                    target: LOG_TARGET, node = %id, why,
                    "the node has no process to kill"
                );
            }
            tokio::time::sleep(every).await;
        }
    }

    async fn kill_and_keep_down(self: &Rc<Self>, id: NodeId) -> Result<(), String> {
        self.nodes
            .try_transition(id, |node, _| node.kill_and_keep())
            .map_err(|why| format!("node {id}: {why}"))?;
        self.cluster.updates.wait_until(KILL_TIMEOUT, || self.nodes.process(id).is_none()).await;
        if let Some(process) = self.nodes.process(id) {
            // SIGKILL cannot be undone, so the fault is active although the process still exists.
            tracing::warn!(
                target: LOG_TARGET, node = %id, pid = process.pid(),
                "the node is alive after SIGKILL"
            );
        }
        Ok(())
    }

    /// Limits the memory of a process to the smallest value that the active faults demand.
    fn apply_memory_limit(&self, id: NodeId, process: &Process) -> Result<(), String> {
        process
            .limit_memory(self.cluster.state().chaos.memory_limit(id))
            .map_err(|error| format!("cannot limit the memory of node {id}: {error}"))
    }

    /// Starts a guard for the process of `id`. It ends a pause in time or slows the process down.
    fn guard(self: &Rc<Self>, fault: &Fault, id: NodeId, share: Option<f64>) -> Result<(), String> {
        if share.is_none() && fault.until_millis.is_none() {
            return Ok(());
        }
        let node = self.nodes.require_process(id)?;
        let guard =
            guard::start(&node.identity, fault.until_millis, share, self.cluster.directory.path())
                .map_err(|error| format!("cannot start a guard for node {id}: {error}"))?;
        let process = guard.identity.clone();
        self.watch_guard(id, guard);
        {
            let guards = &mut self.cluster.state_mut().chaos.guards;
            guards.retain(|guard| guard.process.is_alive().unwrap_or(true));
            guards.push(GuardRecord { fault: fault.id, node: id, process });
        }
        self.cluster.mark_dirty();
        Ok(())
    }

    /// Watches the guards that an earlier supervisor started.
    pub fn watch_guards(self: &Rc<Self>) {
        let guards = self.cluster.state().chaos.guards.clone();
        for guard in guards {
            match Process::of_identity(&guard.process) {
                Ok(Some(process)) => self.watch_guard(guard.node, process),
                Ok(None) => self.resume_if_slowed(guard.node),
                Err(error) => {
                    tracing::error!(
                        target: GUARD_LOG, node = %guard.node, %error,
                        "cannot watch the guard"
                    )
                }
            }
        }
    }

    /// Waits for a guard to exit. This reaps it, so that it does not stay a zombie. If it was
    /// killed while the node that it slows was suspended, the node must be resumed.
    fn watch_guard(self: &Rc<Self>, id: NodeId, guard: Process) {
        let this = self.clone();
        tokio::task::spawn_local(async move {
            if let Err(error) = guard.ended().await {
                tracing::error!(
                    target: GUARD_LOG, node = %id, %error,
                    "cannot wait for the node's guard to exit"
                );
            }
            this.resume_if_slowed(id);
        });
    }

    /// Resumes `id` if it is being slowed down. Pauses are not ended here.
    fn resume_if_slowed(&self, id: NodeId) {
        let process = self.nodes.process(id);
        if self.cluster.state().chaos.is_slowed(id)
            && let Some(Err(error)) = process.map(|process| process.send(Signal::Continue))
        {
            tracing::error!(target: GUARD_LOG, node = %id, %error, "cannot resume the node");
        }
    }
}
