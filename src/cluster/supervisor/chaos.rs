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
//! - *The supervisor dies during a pause.* A timed pause has a [guard](kvraft_process::guard). A
//!   pause is over if another program resumed the process or if the process died.
//! - *One fault ends while another one begins that affects the same node in the same way:*
//!   1. Fault A has paused a node, and fault B begins to pause it too.
//!   2. A ends and leaves the node paused for B.
//!   3. If B cannot be applied after all, B resumes the node.
//! - *The supervisor dies after step 1.* The next one finds a fault that may not have been applied.
//!   If a node that should be stopped or paused runs, the fault is over. All other effects are
//!   applied then.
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

use super::byzantine::check_lies;
use super::cluster::Cluster;
use super::engine::Unsupported;
use super::fault_distribution::FaultDistributor;
use super::leadership::Leadership;
use super::named_clients::NamedClients;
use super::nodes::Nodes;
use super::process_faults::ProcessFaults;
use super::state::StateFile;
use kvraft_chaos::client::{self, ClientInjection};
use kvraft_chaos::{DirectedLink, Fault, FaultId, FaultSpec, Healed, Injection, NodeFault};
use kvraft_consensus::FaultModel;
use kvraft_control::named_clients::{ClientInjectionResult, check_known};
use kvraft_control::{Action, EndedFault, HealResult, InjectionResult, Refused, State};
use kvraft_text::unix_millis;
use kvraft_types::NodeId;

/// Maximum number of active faults.
const MAX_FAULTS: usize = 256;

/// Number of ended faults that are kept for the console.
const MAX_ENDED: usize = 64;

/// Maximum time until a change of the calendar clock is noticed.
const MAX_SLEEP: Duration = Duration::from_secs(1);

/// Maximum wait, before healing, for a fault that is still being applied.
const INJECTION_TIMEOUT: Duration = Duration::from_secs(30);

pub struct Faults {
    pub cluster: Rc<Cluster>,
    pub nodes: Rc<Nodes>,
    pub leadership: Rc<Leadership>,
    pub distributor: Rc<FaultDistributor>,
    pub effects: Rc<ProcessFaults>,
    pub clients: Rc<NamedClients>,
    /// Recently ended faults for the console, oldest first.
    pub ended: RefCell<VecDeque<EndedFault>>,
}

impl Faults {
    /// Injects a fault. The error contains the reason if that is not possible.
    pub async fn inject(
        self: &Rc<Self>,
        injection: Injection,
        yes: bool,
    ) -> Result<InjectionResult, Refused> {
        self.distributor.check_remote_faults(Some(&injection.wish)).await?;
        let (view, model) = (self.leadership.view(), self.cluster.config.fault_model());
        let fault = injection.start(self.next_id()?, &view, model, unix_millis())?;
        let warning = self.prepare(&fault, yes)?;
        self.enforce(fault, warning).await
    }

    /// Injects a fault of named clients, which may be part of a partition of the nodes.
    pub async fn inject_into_clients(
        self: &Rc<Self>,
        injection: ClientInjection,
        yes: bool,
    ) -> Result<ClientInjectionResult, Refused> {
        let names = injection.clients.iter().map(|spec| &spec.client);
        check_known(names, &self.cluster.state().clients.ports)?;
        let (view, model) = (self.leadership.view(), self.cluster.config.fault_model());
        let id = self.next_id()?;
        let (fault, client_faults) = client::start(injection, id, &view, model, unix_millis())?;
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
            return Err(why.into());
        }
        Ok(ClientInjectionResult { id, client_faults, fault, warning, unheard })
    }

    fn next_id(&self) -> Result<FaultId, String> {
        self.cluster.check_up()?;
        let state = self.cluster.state();
        match state.chaos.faults.len() + state.clients.active().count() < MAX_FAULTS {
            true => Ok(FaultId(state.chaos.last.0 + 1)),
            false => Err(format!("{MAX_FAULTS} faults are already active: heal some of them")),
        }
    }

    async fn enforce(
        &self,
        fault: Fault,
        warning: Option<String>,
    ) -> Result<InjectionResult, Refused> {
        self.cluster.save().await;
        let applied = self.effects.apply_fault(&fault).await;
        self.effects.pending_faults.borrow_mut().remove(&fault.id);
        if let Err(why) = applied {
            self.cluster.save().await;
            return Err(why.into());
        }
        self.effects.start_recurring_faults(std::slice::from_ref(&fault));
        let shown = fault.shown();
        self.cluster.metrics.injected(&shown);
        self.cluster.record_fault_event(&shown, "fault-began", &describe(&shown));
        self.cluster.wait_until_saved().await;
        let unheard = self.distributor.broadcast_faults().await;
        Ok(InjectionResult { fault, warning, unheard })
    }

    /// Refuses a fault that would have no effect.
    fn check_engine(&self, fault: &Fault) -> Result<(), Unsupported> {
        let Cluster { engine, directory, .. } = &*self.cluster;
        engine.check_fault(&fault.wish)?;
        for node in &fault.nodes {
            if let Some(on_node) = fault.on(*node) {
                engine.check_machine(&directory.node(*node), on_node)?;
            }
        }
        Ok(())
    }

    /// Adds a fault to the state. Returns a warning for the operator.
    fn prepare(&self, fault: &Fault, yes: bool) -> Result<Option<String>, Refused> {
        self.check_engine(fault).map_err(|refusal| refusal.to_string())?;
        let (view, runs) = (self.leadership.view(), self.nodes.in_state(State::Running));
        let chaos = &mut self.cluster.state_mut().chaos;
        let (id, model) = (fault.id, self.cluster.config.fault_model());
        let danger = check_lies(&self.cluster, fault, &chaos.faults, yes)?;
        let before = cut(&chaos.faults);
        let after: BTreeSet<DirectedLink> = before.iter().copied().chain(cut([fault])).collect();
        let remaining: BTreeSet<NodeId> = runs.difference(&fault.taken_away()).copied().collect();
        let loses = view.reaches_quorum(&runs, &before, model)
            && !view.reaches_quorum(&remaining, &after, model);
        if loses && self.cluster.config.protected && !yes {
            return Err(protected(model));
        }
        let warning = if loses { Some(no_quorum(model)) } else { danger };
        chaos.last = id;
        chaos.version += 1;
        chaos.faults.push(fault.clone());
        self.effects.pending_faults.borrow_mut().insert(id, BTreeSet::new());
        Ok(warning)
    }

    /// Checks whether an operator may perform `action` on a node. On a protected
    /// cluster, an action that would cost the quorum requires `yes`.
    pub fn check_quorum_protection(
        &self,
        node: NodeId,
        action: Action,
        yes: bool,
    ) -> Result<(), Refused> {
        let takes_away =
            matches!(action, Action::Stop | Action::Kill | Action::Pause | Action::Restart);
        if yes || !takes_away || !self.cluster.config.protected {
            return Ok(());
        }

        let (view, runs) = (self.leadership.view(), self.nodes.in_state(State::Running));
        let cut = cut(&self.cluster.state().chaos.faults);
        let remaining = runs.iter().copied().filter(|id| *id != node).collect();
        let model = self.cluster.config.fault_model();
        match view.reaches_quorum(&runs, &cut, model)
            && !view.reaches_quorum(&remaining, &cut, model)
        {
            true => Err(protected(self.cluster.config.fault_model())),
            false => Ok(()),
        }
    }

    /// Removes the faults that are over: their time has passed, or the nodes that they paused or
    /// stopped run again. Returns the reasons.
    fn remove_ended_faults(&self) -> Vec<(Fault, &'static str)> {
        let now = unix_millis();
        let (mut state, beginning) =
            (self.cluster.state_mut(), self.effects.pending_faults.borrow());
        let is = |id: &NodeId| self.nodes.state_of(*id);
        let goes_on = |id: &NodeId| match is(id) {
            Some(state) => !matches!(state, State::Paused | State::Starting | State::Unresponsive),
            None => true,
        };
        let runs = |id: &NodeId| match is(id) {
            Some(state) => state.is_alive() && state != State::Stopping,
            None => true,
        };
        let why = |fault: &Fault| match &fault.wish {
            _ if fault.is_over(now) => Some("it expired"),
            FaultSpec::Node { fault: NodeFault::Pause, .. } => {
                fault.nodes.iter().all(goes_on).then_some("the paused nodes are running again")
            }
            FaultSpec::Node { fault: kind, .. } if kind.keeps_down() => {
                fault.nodes.iter().all(runs).then_some("the stopped nodes are running again")
            }
            _ => None,
        };
        let is_over =
            |fault: &mut Fault| !beginning.contains_key(&fault.id) && why(fault).is_some();
        let over: Vec<Fault> = state.chaos.faults.extract_if(.., is_over).collect();
        over.into_iter().filter_map(|fault| why(&fault).map(|why| (fault, why))).collect()
    }

    /// Ends the faults with these ids, or all faults. Fails if one of them does not exist.
    pub async fn heal(self: &Rc<Self>, ids: &[FaultId]) -> Result<HealResult, String> {
        self.distributor.check_remote_faults(None).await?;
        let is_meant = |id: &FaultId| ids.is_empty() || ids.contains(id);
        let begins = || self.effects.pending_faults.borrow().keys().any(is_meant);
        self.cluster.updates.wait_until(INJECTION_TIMEOUT, || !begins()).await;
        if begins() {
            return Err("a fault is still being injected: try again once it is active".to_owned());
        }
        let now = unix_millis();
        let ended: Vec<Fault> = {
            let StateFile { chaos, clients, .. } = &mut *self.cluster.state_mut();
            let there = |id: &FaultId| {
                chaos.faults.iter().any(|fault| fault.id == *id)
                    || clients.active().any(|fault| fault.id == *id)
            };
            if let Some(missing) = ids.iter().find(|id| !there(id)) {
                return Err(match *missing <= chaos.last && missing.0 > 0 {
                    true => format!("fault {missing} is over"),
                    false => format!("there is no fault {missing}"),
                });
            }
            chaos.version += 1;
            chaos.faults.extract_if(.., |fault| is_meant(&fault.id)).collect()
        };
        let progress = self.leadership.progress();
        let mut healed: Vec<Healed> =
            ended.iter().map(|fault| fault.healed(now, progress)).collect();
        for (it, fault) in healed.iter().zip(&ended) {
            self.record_ended_fault(EndedFault { healed: it.clone(), why: None });
            let lasted = Duration::from_millis(it.lasted_millis);
            let meanwhile = it.describe(self.cluster.config.fault_model());
            let detail =
                format!("fault {}: {}, healed after {lasted:?}: {meanwhile}", it.id, it.what);
            self.cluster.record_fault_event(fault, "fault-ended", &detail);
        }
        self.effects.undo_faults(&ended).await;
        let unheard = self.distributor.broadcast_faults().await;
        let of_clients = self.clients.end(is_meant, "healed").await;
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
        Ok(HealResult { healed, unheard, resumed: Vec::new() })
    }

    /// Removes faults that are over and their files. Runs forever. The nodes end such faults
    /// themselves.
    pub async fn expire_faults(self: Rc<Self>) {
        let mut updates = self.cluster.updates.subscribe();
        self.effects.watch_guards();
        self.effects.apply_recorded_faults();
        self.effects.start_recurring_faults(&self.cluster.state().chaos.faults);
        loop {
            updates.borrow_and_update();
            let now = unix_millis();
            let over = self.remove_ended_faults();
            for (fault, why) in &over {
                let did = fault.healed(now, self.leadership.progress());
                let detail = format!("fault {}: {fault}, {why}: {did}", fault.id);
                self.record_ended_fault(EndedFault { healed: did, why: Some(why) });
                self.cluster.record_fault_event(fault, "fault-ended", &detail);
            }
            // Standalone nodes end their faults alone, and other commands may watch them too.
            if !over.is_empty() && self.cluster.remote.is_none() {
                let over: Vec<Fault> = over.into_iter().map(|(fault, _)| fault).collect();
                self.effects.undo_faults(&over).await;
                self.cluster.state_mut().chaos.version += 1;
                self.distributor.broadcast_faults().await;
            }
            let next =
                self.cluster.state().chaos.faults.iter().filter_map(|it| it.until_millis).min();
            let left = next.map(|it| Duration::from_millis(it.saturating_sub(now).max(1)));
            let timeout = left.map_or(Duration::MAX, |left| left.min(MAX_SLEEP));
            let _ = tokio::time::timeout(timeout, updates.changed()).await;
        }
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
            let detail = format!("fault {}: {fault}, ended with the cluster", fault.id);
            self.cluster.record_fault_event(fault, "fault-ended", &detail);
        }
        let ids = self.nodes.ids();
        ids.into_iter().for_each(|id| self.distributor.write_faults(id));
    }
}

fn no_quorum(model: FaultModel) -> String {
    let quorum = match model {
        FaultModel::Crash => "majority",
        FaultModel::Byzantine => "quorum of more than two thirds",
    };
    format!(
        "this leaves no {quorum} that can reach each other: no write will be acknowledged until it \
         is healed"
    )
}

fn protected(model: FaultModel) -> Refused {
    let why = no_quorum(model) + ", and this cluster is protected: pass --yes to proceed";
    Refused::Guarded(why)
}

/// Returns the links on which `faults` block all messages.
fn cut<'f>(faults: impl IntoIterator<Item = &'f Fault>) -> BTreeSet<DirectedLink> {
    let cuts = |fault: &&Fault| fault.policy.cut || fault.policy.stall || fault.policy.loss >= 1.0;
    faults.into_iter().filter(cuts).flat_map(|fault| fault.links.iter().copied()).collect()
}

/// Describes a fault for the history.
fn describe(fault: &Fault) -> String {
    let span = fault.until_millis.map(|until| until.saturating_sub(fault.since_millis));
    let span = span.map_or_else(
        || "until healed".to_owned(),
        |millis| format!("for {:?}", Duration::from_millis(millis)),
    );
    format!("fault {}: {fault}, {span}, by {}", fault.id, fault.by)
}
