//! Injected faults: start, distribution to the nodes, persistence and end.
//!
//! # Order of steps
//!
//! 1. The fault is written to the state file, so that a later supervisor knows about it.
//! 2. Its effects on processes are applied. If that fails, the fault is removed again.
//! 3. Each node's part is written to its directory. The node reads it at its next start.
//! 4. All running nodes are notified concurrently. Then the client gets its response.
//!
//! Healing removes the fault from the state, undoes its effects on processes, and then updates the
//! nodes' parts in the same way.
//!
//! # Special cases
//!
//! - *A node is paused.* The notification waits in its socket until it resumes. The client does not
//!   wait for that: the response lists the nodes that have not confirmed.
//! - *The supervisor dies during a pause.* A timed pause has a
//!   [guard](kvraft_host::process::guard).
//! - *An operator or another program starts or resumes a node.* The faults that kept it down or
//!   paused lose that node, and end with their last one.
//! - *The members change.* Each fault is [resolved again](kvraft_chaos::for_members).
//! - *The supervisor dies after step 1.* The next one finds a fault that may not have been applied.
//!   A node that runs leaves the faults that should stop or pause it. All other effects are applied
//!   then.
//! - *A node misses a notification*, because the supervisor died after step 3 or the message was
//!   lost. The node's status contains the version of its list, so the supervisor notices and sends
//!   the list again.
//! - *Nobody heals a fault.* A fault with an end time ends in the nodes themselves. Any other fault
//!   stays until `heal` or the end of the cluster, even if nodes or the supervisor restart. Every
//!   status reports it.

use std::cell::RefCell;
use std::collections::{BTreeSet, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use futures::future::join_all;

use super::admin_client::AdminClient;
use super::byzantine::check_lies;
use super::cluster::Cluster;
use super::consent::Consent;
use super::engine::Unsupported;
use super::events::new_event;
use super::fault_distribution::FaultDistributor;
use super::fault_ledger::{Test, all_on_calendar, on_calendar, pauses};
use super::leadership::Leadership;
use super::named_clients::NamedClients;
use super::nodes::Nodes;
use super::process_faults::ProcessFaults;
use super::protection;
use super::refusal::Refusal;
use super::slow_faults;
use super::state::StateFile;
use kvraft_chaos::client::{self, ClientInjection};
use kvraft_chaos::{
    ClusterProgress, Effects, Fault, FaultId, Healed, Injection, InvalidFault, for_members,
    without_node,
};
use kvraft_config::steady_clock::steady_millis;
use kvraft_control::named_clients::{ClientInjectionResult, check_known};
use kvraft_control::{
    Action, Cause, EndedFault, EventKind, HealResult, InjectionResult, Role, State,
};
use kvraft_core_api::roster::Change;
use kvraft_types::NodeId;

/// Maximum number of active faults.
const MAX_FAULTS: usize = 256;

/// Number of ended faults that are kept for the console.
const MAX_ENDED: usize = 64;

/// Maximum time until a suspension of the machine is noticed.
const MAX_SLEEP: Duration = Duration::from_secs(1);

/// Maximum wait, before healing, for a fault that is still being applied.
const INJECTION_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum wait for a node's status. After that, its last report counts.
const STATUS_TIMEOUT: Duration = Duration::from_millis(300);

/// Reasons for the end of a fault whose nodes someone else has brought back.
const NODES_RESUMED: &str = "the paused nodes are running again";
const NODES_STARTED: &str = "the stopped nodes are running again";

pub struct Faults {
    pub cluster: Rc<Cluster>,
    pub nodes: Rc<Nodes>,
    pub leadership: Rc<Leadership>,
    pub admin: Rc<AdminClient>,
    pub distributor: Rc<FaultDistributor>,
    pub effects: Rc<ProcessFaults>,
    pub clients: Rc<NamedClients>,
    /// Recently ended faults for the console, oldest first.
    pub ended: RefCell<VecDeque<EndedFault>>,
}

impl Faults {
    /// Injects a fault.
    pub async fn inject(
        self: &Rc<Self>,
        injection: Injection,
        yes: bool,
    ) -> Result<InjectionResult, Refusal> {
        self.distributor.check_remote_faults(Some(&injection.spec)).await?;
        let (view, model) = (self.leadership.view(), self.cluster.config().fault_model());
        let fault = injection.start(self.next_id()?, &view, model, steady_millis())?;
        let warning = self.prepare(&fault, yes)?;
        self.enforce(fault, warning).await
    }

    /// Injects a fault of named clients, which may be part of a partition of the nodes.
    pub async fn inject_into_clients(
        self: &Rc<Self>,
        injection: ClientInjection,
        yes: bool,
    ) -> Result<ClientInjectionResult, Refusal> {
        let names = injection.clients.iter().map(|spec| &spec.client);
        check_known(names, &self.cluster.state().clients.ports).map_err(Refusal::Passed)?;
        Consent::of(&self.cluster.directory, yes).check(injection.lasting_change())?;
        let commit_index = self.fetch_progress().await.commit_index;
        let model = self.cluster.config().fault_model();
        let mut view = self.leadership.view();
        view.progress.commit_index = commit_index;
        let id = self.next_id()?;
        let started = client::start(injection, id, &view, model, steady_millis());
        let (fault, client_faults) = started.map_err(InvalidFault::Argument)?;
        let warning = fault.as_ref().map_or(Ok(None), |fault| self.prepare(fault, yes))?;
        self.cluster.state_mut().chaos.last = id;
        self.clients.begin(&client_faults);
        let mut unheard = Vec::new();
        if let Some(fault) = &fault {
            unheard = self.enforce(fault.clone(), None).await?.unheard;
        }
        self.cluster.wait_until_saved().await;
        if let Err(why) = self.clients.sync().await {
            let _ = self.heal(&[id]).await;
            return Err(why);
        }
        let client_faults = all_on_calendar(client_faults);
        Ok(ClientInjectionResult {
            id,
            client_faults,
            fault: fault.map(on_calendar),
            warning,
            unheard,
        })
    }

    fn next_id(&self) -> Result<FaultId, Refusal> {
        self.cluster.check_up()?;
        let state = self.cluster.state();
        match state.chaos.faults.len() + state.clients.active().count() < MAX_FAULTS {
            true => Ok(FaultId(state.chaos.last.0 + 1)),
            false => Err(Refusal::TooManyFaults { limit: MAX_FAULTS }),
        }
    }

    async fn enforce(
        &self,
        mut fault: Fault,
        warning: Option<String>,
    ) -> Result<InjectionResult, Refusal> {
        self.cluster.save().await;
        if let Err(why) = self.effects.begin(&fault).await {
            self.effects.end(&self.remove(|other| other.id == fault.id));
            self.cluster.save().await;
            return Err(why);
        }
        let shown = fault.shown();
        self.cluster.metrics.injected(&shown);
        let limit = shown.until_millis.map(|until| until.saturating_sub(shown.since_millis));
        let span = match limit {
            Some(millis) => format!("for {:?}", Duration::from_millis(millis)),
            None => "until healed".to_owned(),
        };
        let how = format!("{span}, by {}", shown.by);
        self.record(EventKind::FaultBegan, Cause::Other, &shown, &how);
        self.cluster.wait_until_saved().await;
        let unheard = self.distributor.broadcast_faults(std::slice::from_ref(&fault)).await;
        // Entries that were committed before the fault took effect must not count for it.
        fault.at_begin.commit_index = self.fetch_progress().await.commit_index;
        for recorded in self.cluster.state_mut().chaos.faults.iter_mut() {
            if recorded.id == fault.id {
                recorded.at_begin = fault.at_begin;
            }
        }
        self.cluster.save().await;
        Ok(InjectionResult::new(on_calendar(fault), warning, unheard))
    }

    /// Asks the nodes for the cluster's progress. Their last reports may be 250 ms old.
    async fn fetch_progress(&self) -> ClusterProgress {
        let fetch = async |id| {
            let status = self.admin.fetch_status(id, STATUS_TIMEOUT);
            tokio::time::timeout(STATUS_TIMEOUT, status).await.ok()?.ok()
        };
        let fetched = join_all(self.nodes.in_state(State::Running).into_iter().map(fetch)).await;
        let mut progress = self.leadership.progress();
        for status in fetched.into_iter().flatten() {
            progress.commit_index = progress.commit_index.max(status.commit_index);
            if status.role == Role::Leader && status.term >= progress.term {
                progress.term = status.term;
                progress.leader = Some(status.node);
            }
        }
        progress
    }

    /// Refuses a fault that would have no effect.
    fn check_engine(&self, fault: &Fault) -> Result<(), Unsupported> {
        let Cluster { engine, directory, .. } = &*self.cluster;
        engine.check_fault(&fault.spec)?;
        for node in &fault.nodes {
            engine.check_machine(&directory.node(*node), &fault.effects_on(*node))?;
        }
        Ok(())
    }

    /// Adds a fault to the state. Returns a warning for the operator.
    fn prepare(&self, fault: &Fault, yes: bool) -> Result<Option<String>, Refusal> {
        self.check_engine(fault)?;
        self.end_finished_faults();
        let danger = check_lies(&self.cluster, fault, &self.cluster.state().chaos.faults)?;
        Consent::of(&self.cluster.directory, yes).check(fault.spec.lasting_change())?;
        let loss = protection::check(&self.leadership, &Vec::from_iter(fault.losses()), yes)?;
        let slowness = slow_faults::check(&self.leadership, fault);
        self.effects.check(fault)?;
        let chaos = &mut self.cluster.state_mut().chaos;
        chaos.last = fault.id;
        chaos.version += 1;
        chaos.faults.push(fault.clone());
        self.effects.pending_faults.borrow_mut().insert(fault.id);
        Ok(loss.or(danger).or(slowness).map(|danger| danger.to_string()))
    }

    /// Checks that an operator may perform `action` on a node, and gives it precedence over the
    /// node's faults. On a protected cluster, an action that would cost the quorum requires `yes`.
    pub fn prepare_action(&self, id: NodeId, action: Action, yes: bool) -> Result<(), Refusal> {
        self.cluster.check_up()?;
        self.end_finished_faults();
        if !matches!(action, Action::Start | Action::Resume) {
            protection::check(&self.leadership, &[Change::Lose(id)], yes)?;
        }
        let has_process = self.nodes.process(id).is_some();
        match action {
            Action::Pause if self.cluster.state().chaos.is_slowed(id) => {
                return Err(Refusal::SlowedDown(id));
            }
            // The node refuses these actions, so its faults stay.
            Action::Pause | Action::Resume | Action::Kill if !has_process => return Ok(()),
            Action::Start if self.nodes.state_of(id) == Some(State::Paused) => return Ok(()),
            Action::Pause => self.cluster.state_mut().chaos.leave_to_operator(id, pauses),
            Action::Stop => {
                self.release(id, pauses, "the paused nodes were stopped");
                self.cluster.state_mut().chaos.leave_to_operator(id, Effects::keeps_down);
            }
            Action::Resume | Action::Kill => self.release(id, pauses, NODES_RESUMED),
            Action::Start | Action::Restart => {
                self.release(id, pauses, NODES_RESUMED);
                self.release(id, Effects::keeps_down, NODES_STARTED);
            }
        }
        self.effects.enforce(id);
        self.cluster.mark_dirty();
        Ok(())
    }

    fn is_pending(&self, fault: &Fault) -> bool {
        self.effects.pending_faults.borrow().contains(&fault.id)
    }

    /// Removes the faults that pass `test` from the state, and returns them.
    fn remove(&self, mut test: impl FnMut(&mut Fault) -> bool) -> Vec<Fault> {
        let chaos = &mut self.cluster.state_mut().chaos;
        let removed: Vec<Fault> = chaos.faults.extract_if(.., |fault| test(fault)).collect();
        // Standalone nodes end their faults alone, and other commands may watch them too.
        if !removed.is_empty() && self.cluster.remote.is_none() {
            chaos.version += 1;
        }
        removed
    }

    /// Replaces each fault by the result of `revise`. One without a result ends for this reason.
    /// Returns the faults that have ended.
    fn revise(&self, why: &'static str, revise: impl Fn(&Fault) -> Option<Fault>) -> Vec<Fault> {
        let ended = self.remove(|fault| revise(fault).map(|revised| *fault = revised).is_none());
        for fault in &ended {
            let healed = fault.healed(steady_millis(), self.leadership.progress());
            self.record(EventKind::FaultEnded, Cause::Other, fault, &format!("{why}: {healed}"));
            self.record_ended_fault(EndedFault { healed, why: Some(why) });
        }
        ended
    }

    /// Takes a node out of the faults that pass `test`.
    fn release(&self, id: NodeId, test: Test, why: &'static str) {
        let holds = |fault: &Fault| !self.is_pending(fault) && test(&fault.effects_on(id));
        if self.cluster.state().chaos.faults.iter().any(holds) {
            self.revise(why, |fault| {
                if holds(fault) { without_node(fault, id) } else { Some(fault.clone()) }
            });
            self.effects.enforce(id);
            self.cluster.mark_dirty();
        }
    }

    /// Ends the faults whose time has passed, and releases the nodes that run in spite of a fault.
    fn end_finished_faults(&self) {
        let now = steady_millis();
        let is_over = |fault: &Fault| fault.is_over(now) && !self.is_pending(fault);
        let mut expired = Vec::new();
        if self.cluster.state().chaos.faults.iter().any(is_over) {
            expired = self.revise("it expired", |fault| (!is_over(fault)).then(|| fault.clone()));
        }
        for id in self.nodes.ids() {
            let Some(state) = self.nodes.state_of(id) else { continue };
            if matches!(state, State::Running | State::Unresponsive) {
                self.release(id, pauses, NODES_RESUMED);
            }
            if state.is_alive() && state != State::Stopping {
                self.release(id, Effects::keeps_down, NODES_STARTED);
            }
        }
        if !expired.is_empty() && self.cluster.remote.is_none() {
            self.effects.end(&expired);
            self.distributor.broadcast_in_background();
        }
    }

    /// Resolves the faults again for the current nodes.
    fn follow_members(&self) {
        let view = self.leadership.view();
        let model = self.cluster.config().fault_model();
        let before = self.cluster.state().chaos.faults.clone();
        let ended = self.revise("its nodes were removed", |fault| for_members(fault, &view, model));
        if self.cluster.state().chaos.faults != before {
            self.follow_partitions();
            self.cluster.state_mut().chaos.version += 1;
            self.cluster.mark_dirty();
            self.effects.end(&ended);
            self.distributor.broadcast_in_background();
        }
    }

    /// Keeps each named client on its side of the partition that it is part of.
    fn follow_partitions(&self) {
        let StateFile { chaos, clients, .. } = &mut *self.cluster.state_mut();
        for fault in &mut clients.faults {
            if let Some(partition) = chaos.faults.iter().find(|it| it.id == fault.id) {
                client::follow_partition(fault, partition);
            }
        }
    }

    /// Ends the faults with these ids, or all faults. Fails if one of them does not exist.
    pub async fn heal(self: &Rc<Self>, ids: &[FaultId]) -> Result<HealResult, Refusal> {
        self.distributor.check_remote_faults(None).await?;
        let progress = self.fetch_progress().await;
        let is_meant = |id: &FaultId| ids.is_empty() || ids.contains(id);
        let begins = || self.effects.pending_faults.borrow().iter().any(is_meant);
        self.cluster.updates.wait_until(INJECTION_TIMEOUT, || !begins()).await;
        if begins() {
            return Err(Refusal::FaultPending);
        }
        let now = steady_millis();
        let ended: Vec<Fault> = {
            let StateFile { chaos, clients, .. } = &mut *self.cluster.state_mut();
            let there = |id: &FaultId| {
                chaos.faults.iter().any(|fault| fault.id == *id)
                    || clients.active().any(|fault| fault.id == *id)
            };
            if let Some(missing) = ids.iter().find(|id| !there(id)) {
                let has_existed = *missing <= chaos.last && missing.0 > 0;
                return Err(if has_existed {
                    Refusal::FaultOver(*missing)
                } else {
                    Refusal::NoSuchFault(*missing)
                });
            }
            chaos.version += 1;
            chaos.faults.extract_if(.., |fault| is_meant(&fault.id)).collect()
        };
        let mut healed: Vec<Healed> =
            ended.iter().map(|fault| fault.healed(now, progress)).collect();
        let model = self.cluster.config().fault_model();
        for (summary, fault) in healed.iter().zip(&ended) {
            self.record_ended_fault(EndedFault { healed: summary.clone(), why: None });
            let lasted = Duration::from_millis(summary.lasted_millis);
            let how = format!("healed after {lasted:?}: {}", summary.describe(model));
            self.record(EventKind::FaultEnded, Cause::Healed, fault, &how);
        }
        let started = self.effects.end(&ended);
        let unheard = self.distributor.broadcast_faults(&ended).await;
        self.effects.wait_for_end(&ended, &started).await;
        let of_clients = self.clients.end(is_meant, Cause::Healed, "healed").await;
        self.cluster.save().await;
        for fault in of_clients? {
            let (id, what, at_begin) = (fault.id, fault.to_string(), fault.at_begin);
            let lasted_millis = now.saturating_sub(fault.since_millis);
            match healed.iter_mut().find(|it| it.id == id) {
                Some(other_part) => other_part.what += &format!("; {what}"),
                None => {
                    let whole = Healed { id, what, lasted_millis, at_begin, at_end: progress };
                    self.record_ended_fault(EndedFault { healed: whole.clone(), why: None });
                    self.cluster.updates.notify();
                    healed.push(whole);
                }
            }
        }
        Ok(HealResult::new(healed, unheard))
    }

    /// Keeps the faults in step with the time, the nodes and the members. Runs forever.
    pub async fn maintain_faults(self: Rc<Self>) {
        let mut updates = self.cluster.updates.subscribe();
        let mut members = BTreeSet::new();
        self.end_finished_faults();
        self.effects.take_over();
        loop {
            updates.borrow_and_update();
            let now = steady_millis();
            self.end_finished_faults();
            self.distributor.follow_network(members != self.nodes.ids());
            // A supervisor for other machines may not know all of their nodes.
            if self.cluster.remote.is_none() && members != self.nodes.ids() {
                members = self.nodes.ids();
                self.follow_members();
            }
            let next =
                self.cluster.state().chaos.faults.iter().filter_map(|it| it.until_millis).min();
            let left = next.map(|it| Duration::from_millis(it.saturating_sub(now).max(1)));
            let timeout = left.map_or(Duration::MAX, |left| left.min(MAX_SLEEP));
            let _ = tokio::time::timeout(timeout, updates.changed()).await;
        }
    }

    /// Records how a fault began or ended. That of a drill must begin in its hidden form.
    fn record(&self, kind: EventKind, cause: Cause, fault: &Fault, how: &str) {
        let mut event = new_event(None, kind, format!("fault {}: {fault}, {how}", fault.id));
        event.cause = cause;
        event.fault = Some(Box::new(fault.clone()));
        self.cluster.append_event(event);
    }

    fn record_ended_fault(&self, fault: EndedFault) {
        let mut ended = self.ended.borrow_mut();
        ended.push_back(fault);
        if ended.len() > MAX_ENDED {
            ended.pop_front();
        }
    }

    /// Ends all faults because the cluster is going down.
    pub fn clear_faults(&self) {
        let ended = {
            let chaos = &mut self.cluster.state_mut().chaos;
            chaos.version += u64::from(!chaos.faults.is_empty());
            // The guards end with their nodes.
            chaos.guards.clear();
            std::mem::take(&mut chaos.faults)
        };
        for fault in &ended {
            self.record(EventKind::FaultEnded, Cause::Other, fault, "ended with the cluster");
        }
        let ids = self.nodes.ids();
        ids.into_iter().for_each(|id| self.distributor.write_faults(id));
    }
}
