//! Runs a scenario on a real cluster, and records what happens meanwhile.
//!
//! # What can go wrong
//! - *This process is killed.* Each fault is injected with its own end, at the latest that of the
//!   scenario, so it ends all the same. Only nodes that were *stopped* stay stopped.
//! - *The supervisor does not respond.* The next poll tries again. No step begins without a current
//!   status.
//! - *An operator's request takes long*, for example because a new member has to catch up. It runs
//!   in the background, and its result is reported as soon as it is known.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::errand::{Errand, carry_out};
use super::nemesis::Injury;
use super::tape::Tape;
use crate::chaos::{Fault, FaultId, Injection, Who, Wish};
use crate::config::Address;
use crate::control::{Action, ClusterStatus, ControlError, NodeStatus, State, SupervisorClient};
use crate::scenario::deed::{Deed, Order};
use crate::scenario::expectation::Calls;
use crate::scenario::{Answered, Director, Scenario, Sight, Step, Timeline};
use crate::types::{NodeId, Term};
use crate::verify::history::{Call, History, Operation, Outcome};

/// Polling interval.
pub const GLANCE: Duration = Duration::from_millis(50);

/// Maximum age of a node's status.
const STALE: Duration = Duration::from_millis(300);

/// Message for the user, with the time since the start.
pub type Told = (Duration, String);

/// Active fault of the scenario.
struct InForce {
    step: usize,
    id: FaultId,
    ends: Duration,
    what: String,
}

/// Scenario in progress. Must run on a `LocalSet`.
pub struct Performance {
    scenario: Arc<Scenario>,
    supervisor: Address,
    client: Option<SupervisorClient>,
    /// True if the supervisor did not respond to the last poll.
    is_silent: bool,
    /// True if it is unknown whether the last requested fault has begun.
    is_unsure: bool,
    /// Allows faults even on a protected cluster.
    yes: bool,
    tape: Tape,
    began: Instant,
    /// Start in nanoseconds of the trial.
    began_on_tape: u64,
    director: Director,
    timeline: Timeline,
    /// Number of elections so far. `term` is the newest term with a leader.
    elections: u64,
    term: Term,
    /// Time of the latest step or end of a fault. The cluster may not be ready right after it.
    touched: Duration,
    faults: Vec<InForce>,
    /// All faults so far, for the report.
    injuries: Vec<Injury>,
    stopped: BTreeSet<NodeId>,
    errands: Vec<JoinHandle<()>>,
    told: (mpsc::UnboundedSender<String>, mpsc::UnboundedReceiver<String>),
}

impl Performance {
    /// Starts the scenario, with a first look at the cluster.
    pub async fn start(
        scenario: &Arc<Scenario>,
        supervisor: &Address,
        yes: bool,
        tape: &Tape,
    ) -> Result<Performance, ControlError> {
        let client = SupervisorClient::connect(supervisor).await?;
        let status = client.status().await?;
        let mut timeline = Timeline::new(scenario);
        timeline.leads(Duration::ZERO, status.leader);
        let sight = Sight { writes: tape.progress().writes, ..Sight::default() };
        Ok(Performance {
            scenario: Arc::clone(scenario),
            supervisor: supervisor.clone(),
            client: Some(client),
            is_silent: false,
            is_unsure: false,
            yes,
            tape: tape.clone(),
            began: Instant::now(),
            began_on_tape: tape.now(),
            director: Director::new(&sight),
            timeline,
            elections: 0,
            term: status.term,
            touched: Duration::ZERO,
            faults: Vec::new(),
            injuries: Vec::new(),
            stopped: BTreeSet::new(),
            errands: Vec::new(),
            told: mpsc::unbounded_channel(),
        })
    }

    /// Returns the time since the start.
    pub fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    pub fn is_over(&self) -> bool {
        self.elapsed() >= self.scenario.lasts
    }

    /// Observes the cluster and begins the step that is due. Returns messages for the user.
    pub async fn glance(&mut self) -> Vec<Told> {
        let mut told = Vec::new();
        if let Err(error) = self.look(&mut told).await {
            // The next poll connects again.
            self.client = None;
            if !std::mem::replace(&mut self.is_silent, true) {
                told.push((self.elapsed(), format!("the supervisor does not answer: {error}")));
            }
        } else if std::mem::take(&mut self.is_silent) {
            told.push((self.elapsed(), "the supervisor answers again".to_owned()));
        }
        while let Ok(said) = self.told.1.try_recv() {
            told.push((self.elapsed(), said));
        }
        told
    }

    async fn look(&mut self, told: &mut Vec<Told>) -> Result<(), ControlError> {
        if self.client.is_none() {
            self.client = Some(SupervisorClient::connect(&self.supervisor).await?);
        }
        let Some(client) = &self.client else { return Ok(()) };
        let status = client.status().await?;
        let now = self.elapsed();
        self.see(&status, now, told);
        self.end_faults(now, told);
        let sight = Sight {
            now,
            ready: self.is_ready(&status, now),
            elections: self.elections,
            writes: self.tape.progress().writes,
            faults: self.faults.len(),
        };
        let scenario = Arc::clone(&self.scenario);
        if let Some(place) = self.director.due(&scenario, &sight) {
            match self.begin_step(place, &scenario.steps[place], &status, told).await {
                Ok(()) => {
                    self.touched = self.elapsed();
                    self.timeline.is_ready(self.touched, false);
                    self.timeline.begun(place, self.touched);
                    self.director.begun(&sight);
                }
                Err(ControlError::Refused(it)) => self.director.refused(it.why),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Returns true if there is a leader and every member follows it closely. That includes stopped
    /// members, for which the supervisor does not wait.
    fn is_ready(&self, status: &ClusterStatus, now: Duration) -> bool {
        let runs = |id: &NodeId| {
            status.nodes.iter().any(|it| it.node == *id && it.state == State::Running)
        };
        let leader = leader_of(status);
        let members = leader.into_iter().flat_map(|it| it.voters.iter().chain(&it.learners));
        status.ready && now >= self.touched + STALE && members.copied().all(|id| runs(&id))
    }

    fn see(&mut self, status: &ClusterStatus, now: Duration, told: &mut Vec<Told>) {
        if let Some(leader) = status.leader
            && status.term > self.term
        {
            (self.term, self.elections) = (status.term, self.elections + 1);
            self.timeline.elections.push((now, leader));
            told.push((now, format!("node {leader} leads in term {}", status.term)));
        }
        self.timeline.leads(now, status.leader);
        self.timeline.is_ready(now, self.is_ready(status, now));
        if let Some(report) = leader_of(status)
            && report.outgoing.is_empty()
        {
            self.timeline.has_voters(now, report.voters.len() as u64);
        }
    }

    fn end_faults(&mut self, now: Duration, told: &mut Vec<Told>) {
        for fault in self.faults.extract_if(.., |fault| fault.ends <= now) {
            self.timeline.ended(fault.step, fault.ends);
            self.timeline.is_ready(now, false);
            self.touched = now;
            told.push((now, format!("fault ends: {}", fault.what)));
        }
    }

    async fn begin_step(
        &mut self,
        place: usize,
        step: &Step,
        status: &ClusterStatus,
        told: &mut Vec<Told>,
    ) -> Result<(), ControlError> {
        match &step.deed {
            Deed::Nothing => {}
            Deed::Heal => {
                self.heal().await?;
                told.push((self.elapsed(), "all faults are healed".to_owned()));
            }
            Deed::Fault(wish) => self.inject(place, step, wish, told).await?,
            Deed::Order(order) => {
                let errand =
                    resolve(order, status).map_err(|why| ControlError::Refused(why.into()))?;
                self.begin_errand(errand, &step.text);
                told.push((self.elapsed(), step.text.clone()));
            }
        }
        Ok(())
    }

    async fn inject(
        &mut self,
        place: usize,
        step: &Step,
        wish: &Wish,
        told: &mut Vec<Told>,
    ) -> Result<(), ControlError> {
        let Some(client) = &self.client else { return Ok(()) };
        let left = self.scenario.lasts.saturating_sub(self.elapsed());
        let lasts = step.lasts.map_or(left, |lasts| lasts.min(left));
        let millis = (lasts.as_millis() as u64).max(1);
        let millis = wish.natural_millis().map_or(millis, |natural| natural.min(millis));
        let injection = Injection {
            wish: wish.clone(),
            flap: step.flap,
            duration_millis: Some(millis),
            by: by(&self.scenario),
            blind: false,
        };
        let (fault, unheard) = match self.begun_unheard(client).await? {
            Some(fault) => {
                self.is_unsure = false;
                (fault, Vec::new())
            }
            None => {
                // Until the response arrives, it is unknown whether the fault has begun.
                self.is_unsure = true;
                let injected = client.inject(&injection, self.yes).await;
                self.is_unsure = !matches!(&injected, Ok(_) | Err(ControlError::Refused(_)));
                let injected = injected?;
                (injected.fault, injected.unheard)
            }
        };
        let fault = &fault;
        let lasts = fault.until_millis.map_or(millis, |until| until - fault.since_millis);
        let what = fault.to_string();
        told.push((self.elapsed(), what.clone()));
        let unheard = unheard.iter().map(|node| format!("node {node} does not answer yet"));
        told.extend(unheard.map(|said| (self.elapsed(), said)));
        // The nodes end the fault at a fixed Unix time, so its remaining duration is computed from
        // that.
        let unix_millis = self.tape.began_unix_millis() + self.tape.now() / 1_000_000;
        let left = fault.until_millis.map_or(lasts, |until| until.saturating_sub(unix_millis));
        let ends = self.elapsed() + Duration::from_millis(left);
        self.injuries.push(Injury {
            kind: step.text.split(' ').next().unwrap_or_default().to_owned(),
            what: what.clone(),
            id: Some(fault.id),
            begun: self.tape.now(),
            ended: self.tape.now() + lasts * 1_000_000,
            refused: None,
        });
        self.faults.push(InForce { step: place, id: fault.id, ends, what });
        Ok(())
    }

    /// Returns the fault that this step has already injected, if the response was lost.
    async fn begun_unheard(
        &self,
        client: &SupervisorClient,
    ) -> Result<Option<Fault>, ControlError> {
        if !self.is_unsure {
            return Ok(None);
        }
        let is_new = |fault: &Fault| {
            fault.by == by(&self.scenario)
                && fault.since_millis >= self.tape.began_unix_millis()
                && !self.injuries.iter().any(|injury| injury.id == Some(fault.id))
        };
        Ok(client.faults().await?.into_iter().find(is_new))
    }

    fn begin_errand(&mut self, errand: Errand, text: &str) {
        match &errand {
            Errand::Act { nodes, action: Action::Stop } => self.stopped.extend(nodes),
            Errand::Act { nodes, action: Action::Start } => {
                self.stopped.retain(|node| !nodes.contains(node));
            }
            _ => {}
        }
        let (teller, text) = (self.told.0.clone(), text.to_owned());
        let end = self.began + self.scenario.lasts;
        let work = carry_out(errand, self.supervisor.clone(), end);
        self.errands.push(tokio::task::spawn_local(async move {
            // Sending fails only if the scenario has ended.
            let _ = teller.send(format!("{text}: {}", work.await));
        }));
    }

    async fn heal(&mut self) -> Result<(), ControlError> {
        let now = self.elapsed();
        let Some(client) = &self.client else { return Ok(()) };
        while let Some(fault) = self.faults.last() {
            match client.heal(&[fault.id]).await {
                // The fault has ended by itself meanwhile.
                Ok(_) | Err(ControlError::Refused(_)) => {
                    self.timeline.ended(fault.step, now);
                    let on_tape = self.tape.now();
                    for injury in self.injuries.iter_mut().filter(|it| it.id == Some(fault.id)) {
                        injury.ended = injury.ended.min(on_tape);
                    }
                }
                Err(error) => return Err(error),
            }
            self.faults.pop();
        }
        Ok(())
    }

    /// Ends all active faults, and starts the nodes that were stopped. Returns the reasons why some
    /// could not be started.
    pub async fn end(&mut self) -> Result<Vec<String>, ControlError> {
        self.timeline.lasted = self.elapsed().min(self.scenario.lasts);
        self.errands.drain(..).for_each(|errand| errand.abort());
        self.client = Some(SupervisorClient::connect(&self.supervisor).await?);
        self.heal().await?;
        let mut refused = Vec::new();
        let Some(client) = &self.client else { return Ok(refused) };
        for node in std::mem::take(&mut self.stopped) {
            match client.act(Some(node), Action::Start, true).await {
                Ok(_) => {}
                // The node may have been removed, for example.
                Err(ControlError::Refused(it)) => refused.push(it.why),
                Err(error) => return Err(error),
            }
        }
        Ok(refused)
    }

    /// Returns the injected faults.
    pub fn injuries(&self) -> Vec<Injury> {
        self.injuries.clone()
    }

    /// Returns the timeline with the responses of the clients. If a step never began, also returns
    /// its index and the reason.
    pub fn timeline(mut self, history: &History) -> (Timeline, Option<(usize, String)>) {
        let began = self.began_on_tape;
        let since = |nanos: u64| nanos.checked_sub(began).map(Duration::from_nanos);
        let is_watch = |it: &&Operation| matches!(it.call, Call::Watch { .. });
        let asked = history.operations.iter().filter(|it| !is_watch(it));
        let answered = asked.filter_map(|operation| {
            let is_ok = matches!(operation.outcome, Outcome::Ok { .. } | Outcome::Mismatch);
            let (called, answered) = (operation.called.time?, operation.ended?.time?);
            let only_looks = operation.call.only_looks();
            let calls = if only_looks { Calls::Reads } else { Calls::Writes };
            let (called, answered) = (since(called)?, since(answered)?);
            is_ok.then_some(Answered { calls, called, answered })
        });
        self.timeline.answered = answered.collect();
        (self.timeline, self.director.waits_for(&self.scenario))
    }
}

/// Returns the owner of the faults, which every status shows.
fn by(scenario: &Scenario) -> String {
    format!("scenario {}", scenario.name)
}

/// Returns the leader's status.
fn leader_of(status: &ClusterStatus) -> Option<&NodeStatus> {
    let leader = status.nodes.iter().find(|state| Some(state.node) == status.leader)?;
    leader.report.as_ref()
}

/// Resolves the roles in an operator's request, with the current status.
fn resolve(order: &Order, status: &ClusterStatus) -> Result<Errand, String> {
    let (leader, view) = (status.leader, status.view());
    let act = |whos: &[Who], action| {
        let nodes = view.resolve_all(whos)?.into_iter().collect();
        Ok(Errand::Act { nodes, action })
    };
    let one = |who: Who| -> Result<NodeId, String> {
        let nodes = view.resolve_all(&[who])?;
        nodes.into_iter().next().ok_or_else(|| format!("no node matches {who}"))
    };
    match order {
        Order::Kill { nodes } => act(nodes, Action::Kill),
        Order::Restart { nodes } => act(nodes, Action::Restart),
        Order::Stop { nodes } => act(nodes, Action::Stop),
        Order::Start { nodes } => act(nodes, Action::Start),
        Order::Transfer { to } => {
            Ok(Errand::Transfer { from: leader, to: to.map(one).transpose()? })
        }
        Order::Add { learner } => Ok(Errand::Add { learner: *learner }),
        Order::Promote { node } => Ok(Errand::Promote { node: one(*node)? }),
        Order::Remove { node } => Ok(Errand::Remove { node: one(*node)? }),
        Order::Snapshot => Ok(Errand::Snapshot),
    }
}
