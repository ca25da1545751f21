//! Runs a scenario on a real cluster, and records what happens meanwhile.
//!
//! # What can go wrong
//! - *This process is killed.* Each fault is injected with its own end, at the latest that of the
//!   scenario, so it ends all the same. Only nodes that were *stopped* stay stopped.
//! - *The supervisor does not respond.* The next poll tries again. No step begins without a current
//!   status.
//! - *An operator's request takes long*, for example because a new member has to catch up. It runs
//!   in the background, and its result is reported as soon as it is known.

mod admin_tasks;
mod program;

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use self::admin_tasks::AdminTasks;
use super::admin_action::{AdminTask, ResolvedAdminAction, execute, resolve, with_follower};
use super::check::TrialCheck;
use super::history_handle::HistoryHandle;
use super::injected_fault::InjectedFault;
use super::maintenance;
use super::program_link::ProgramLink;
use super::scenario_observation::{answered, check_fired, fault_owner, is_ready, leader_of};
use kvraft_chaos::client::ClientInjection;
use kvraft_chaos::{Fault, FaultId, FaultSpec, Injection};
use kvraft_checker::history::History;
use kvraft_config::Address;
use kvraft_control::{Action, ClusterStatus, ControlError, SupervisorClient, named_clients};
use kvraft_net::login::Login;
use kvraft_scenario::action::StepAction;
use kvraft_scenario::{ClusterObservation, Scenario, Step, StepScheduler, Timeline};
use kvraft_types::{NodeId, Term};

/// Message for the user, with the time since the start.
pub type TimedMessage = (Duration, String);

/// Active fault of the scenario.
struct ActiveStepFault {
    step: usize,
    /// `None` for the fault of a service, which the supervisor does not know.
    id: Option<FaultId>,
    ends: Duration,
    what: String,
}

/// Scenario in progress. Must run on a `LocalSet`.
pub struct LiveScenarioRunner {
    scenario: Arc<Scenario>,
    supervisor: Address,
    client: Option<SupervisorClient>,
    /// True if the supervisor did not respond to the last poll.
    is_silent: bool,
    /// True if it is unknown whether the last requested fault has begun.
    is_unsure: bool,
    /// Allows faults even on a protected cluster.
    yes: bool,
    login: Option<Login>,
    history_handle: HistoryHandle,
    began: Instant,
    /// Start in nanoseconds of the trial.
    began_nanos: u64,
    scheduler: StepScheduler,
    timeline: Timeline,
    /// Number of elections so far. `term` is the newest term with a leader.
    elections: u64,
    term: Term,
    /// Time of the latest step or end of a fault. The cluster may not be ready right after it.
    last_change: Duration,
    faults: Vec<ActiveStepFault>,
    /// All faults so far, for the report.
    injected_faults: Vec<InjectedFault>,
    stopped: BTreeSet<NodeId>,
    pub(crate) admin_tasks: AdminTasks,
    program: Option<Rc<ProgramLink>>,
    /// Calls for which the next step waits that were made before the previous step began.
    earlier_calls: u64,
    /// Time of the latest look at the cluster.
    last_poll: Duration,
}

impl LiveScenarioRunner {
    /// Starts the scenario, with a first look at the cluster. `login` is the user who compacts and
    /// defragments.
    pub async fn start(
        scenario: &Arc<Scenario>,
        supervisor: &Address,
        yes: bool,
        login: Option<Login>,
        history_handle: &HistoryHandle,
    ) -> Result<LiveScenarioRunner, ControlError> {
        let client = SupervisorClient::connect(supervisor).await?;
        let status = client.status().await?;
        maintenance::check_allowed(scenario, &status, yes)?;
        let mut timeline = Timeline::new(scenario);
        timeline.leads(Duration::ZERO, status.leader);
        let observation = ClusterObservation {
            writes: history_handle.progress().writes
                + named_clients::status(&client).await?.writes(),
            ..ClusterObservation::default()
        };
        Ok(LiveScenarioRunner {
            scenario: Arc::clone(scenario),
            supervisor: supervisor.clone(),
            client: Some(client),
            is_silent: false,
            is_unsure: false,
            yes,
            login,
            history_handle: history_handle.clone(),
            began: Instant::now(),
            began_nanos: history_handle.now(),
            scheduler: StepScheduler::new(&observation),
            timeline,
            elections: 0,
            term: status.term,
            last_change: Duration::ZERO,
            faults: Vec::new(),
            injected_faults: Vec::new(),
            stopped: BTreeSet::new(),
            admin_tasks: AdminTasks::default(),
            program: None,
            earlier_calls: 0,
            last_poll: Duration::ZERO,
        })
    }

    /// Returns the time since the start.
    pub fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    pub(crate) fn has_program(&self) -> bool {
        self.program.is_some()
    }

    pub fn is_over(&self) -> bool {
        self.elapsed() >= self.scenario.lasts
    }

    /// Observes the cluster and begins the step that is due. Returns messages for the user.
    pub async fn poll(&mut self) -> Vec<TimedMessage> {
        let mut messages = Vec::new();
        if self.poll_program() {
            return messages;
        }
        self.last_poll = self.elapsed();
        if let Err(error) = self.try_poll(&mut messages).await {
            // The next poll connects again.
            self.client = None;
            if !std::mem::replace(&mut self.is_silent, true) {
                messages.push((self.elapsed(), format!("the supervisor does not answer: {error}")));
            }
        } else if std::mem::take(&mut self.is_silent) {
            messages.push((self.elapsed(), "the supervisor answers again".to_owned()));
        }
        while let Some(message) = self.admin_tasks.next_result() {
            messages.push((self.elapsed(), message));
        }
        messages
    }

    async fn try_poll(&mut self, messages: &mut Vec<TimedMessage>) -> Result<(), ControlError> {
        if self.client.is_none() {
            self.client = Some(SupervisorClient::connect(&self.supervisor).await?);
        }
        let Some(client) = &self.client else { return Ok(()) };
        let status = client.status().await?;
        let named = named_clients::status(client).await?;
        let now = self.elapsed();
        // A fault with a count ends before its time.
        for ended in named.client_faults.iter().filter(|it| it.ended_millis.is_some()) {
            for fault in self.faults.iter_mut().filter(|it| it.id == Some(ended.id)) {
                fault.ends = fault.ends.min(now);
                let injected = self.injected_faults.iter_mut().filter(|it| it.id == Some(ended.id));
                injected.for_each(|it| it.ended = it.ended.min(self.history_handle.now()));
            }
        }
        self.observe(&status, now, messages);
        self.end_faults(now, messages);
        // The relay sees only named clients, and the revisions omit writes that change nothing.
        let revisions = self.program.as_ref().map_or(0, |program| program.revisions.get());
        let observation = ClusterObservation {
            now,
            ready: is_ready(&status, now, self.last_change),
            elections: self.elections,
            writes: self.history_handle.progress().writes + named.writes().max(revisions),
            faults: self.faults.len(),
        };
        let scenario = Arc::clone(&self.scenario);
        if let Some(index) = self.scheduler.due(&scenario, &observation) {
            match self.begin_step(index, &scenario.steps[index], &status, messages).await {
                Ok(()) => {
                    self.last_change = self.elapsed();
                    self.timeline.is_ready(self.last_change, false);
                    self.timeline.begun(index, self.last_change);
                    self.scheduler.begun(&observation);
                    self.earlier_calls = self.awaited_calls().map_or(0, |(made, _)| made);
                }
                Err(ControlError::Refused(it)) => self.scheduler.refused(it.why),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn observe(&mut self, status: &ClusterStatus, now: Duration, messages: &mut Vec<TimedMessage>) {
        if let Some(leader) = status.leader
            && status.term > self.term
            && status.consensus().capabilities().stable_leader
        {
            self.term = status.term;
            self.elections += 1;
            self.timeline.elections.push((now, leader));
            messages.push((now, format!("node {leader} leads in term {}", status.term)));
        }
        self.timeline.leads(now, status.leader);
        self.timeline.is_ready(now, is_ready(status, now, self.last_change));
        if let Some(report) = leader_of(status)
            && report.outgoing.is_empty()
        {
            self.timeline.has_voters(now, report.voters.len() as u64);
        }
    }

    fn end_faults(&mut self, now: Duration, messages: &mut Vec<TimedMessage>) {
        for fault in self.faults.extract_if(.., |fault| fault.ends <= now) {
            self.timeline.ended(fault.step, fault.ends);
            self.timeline.is_ready(now, false);
            self.last_change = now;
            messages.push((now, format!("fault ends: {}", fault.what)));
        }
    }

    async fn begin_step(
        &mut self,
        index: usize,
        step: &Step,
        status: &ClusterStatus,
        messages: &mut Vec<TimedMessage>,
    ) -> Result<(), ControlError> {
        match &with_follower(&step.action, status)? {
            StepAction::Nothing => {}
            StepAction::ClientFault(injection) => {
                self.inject_into_clients(index, step, injection.clone(), messages).await?;
            }
            StepAction::ServiceFault(fault) => {
                let millis = self.millis_of(step);
                let until = Instant::now() + Duration::from_millis(millis);
                if !self.program.as_ref().is_some_and(|program| program.inject(fault, until)) {
                    let why = format!("service {} is not running", fault.service);
                    return Err(ControlError::Refused(why.into()));
                }
                let until_millis = Some(self.unix_millis() + millis);
                self.track(index, (None, until_millis), fault.to_string(), &[], messages);
            }
            StepAction::Heal => {
                self.heal().await?;
                messages.push((self.elapsed(), "all faults are healed".to_owned()));
            }
            StepAction::Fault(spec) => self.inject(index, step, spec, messages).await?,
            StepAction::Admin(request) => {
                let refused = |why: String| ControlError::Refused(why.into());
                match resolve(request, status).map_err(refused)? {
                    AdminTask::Supervisor(action) => self.begin_admin_action(action, &step.text),
                    AdminTask::Maintenance(task) => {
                        let work = task.prepare(status, self.login.clone(), self.scenario.lasts);
                        self.admin_tasks.spawn(
                            work.map_err(refused)?,
                            &step.text,
                            &self.history_handle,
                        );
                    }
                }
                messages.push((self.elapsed(), step.text.clone()));
            }
        }
        Ok(())
    }

    async fn inject(
        &mut self,
        index: usize,
        step: &Step,
        spec: &FaultSpec,
        messages: &mut Vec<TimedMessage>,
    ) -> Result<(), ControlError> {
        let Some(client) = &self.client else { return Ok(()) };
        let millis = self.millis_of(step);
        let millis = spec.natural_millis().map_or(millis, |natural| natural.min(millis));
        let mut injection = Injection::new(spec.clone(), fault_owner(&self.scenario));
        injection.flap = step.flap;
        injection.duration_millis = Some(millis);
        let (fault, unheard) = match self.find_unconfirmed_fault(client).await? {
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
        self.track(
            index,
            (Some(fault.id), fault.until_millis),
            fault.to_string(),
            &unheard,
            messages,
        );
        Ok(())
    }

    async fn inject_into_clients(
        &mut self,
        index: usize,
        step: &Step,
        mut injection: ClientInjection,
        messages: &mut Vec<TimedMessage>,
    ) -> Result<(), ControlError> {
        let Some(client) = &self.client else { return Ok(()) };
        injection.by = fault_owner(&self.scenario);
        injection.flap = step.flap;
        injection.duration_millis = Some(self.millis_of(step));
        // The program may ask for its endpoints only after this step.
        for spec in &injection.clients {
            named_clients::add(client, &spec.client).await?;
        }
        let begun = named_clients::inject(client, &injection, self.yes, None).await?;
        let until_millis = begun.client_faults.first().and_then(|fault| fault.until_millis);
        self.track(
            index,
            (Some(begun.id), until_millis),
            begun.describe(),
            &begun.unheard,
            messages,
        );
        Ok(())
    }

    /// Returns the duration of a step's fault, which ends with the scenario at the latest.
    fn millis_of(&self, step: &Step) -> u64 {
        let left = self.scenario.lasts.saturating_sub(self.elapsed());
        (step.lasts.map_or(left, |lasts| lasts.min(left)).as_millis() as u64).max(1)
    }

    fn unix_millis(&self) -> u64 {
        self.history_handle.began_on_calendar() + self.history_handle.now() / 1_000_000
    }

    /// Records the fault that step `index` has injected.
    fn track(
        &mut self,
        index: usize,
        (id, until_millis): (Option<FaultId>, Option<u64>),
        what: String,
        unheard: &[NodeId],
        messages: &mut Vec<TimedMessage>,
    ) {
        let step = &self.scenario.steps[index];
        messages.push((self.elapsed(), what.clone()));
        let unheard = unheard.iter().map(|node| format!("node {node} does not answer yet"));
        messages.extend(unheard.map(|message| (self.elapsed(), message)));
        // The nodes end the fault at a fixed Unix time, so its remaining duration is computed from
        // that.
        let left = until_millis.map_or(0, |until| until.saturating_sub(self.unix_millis()));
        let ends = self.elapsed() + Duration::from_millis(left);
        self.injected_faults.push(InjectedFault {
            kind: step.command().to_owned(),
            kinds: step.action.fault_kinds(),
            what: what.clone(),
            id,
            begun: self.history_handle.now(),
            ended: self.history_handle.now() + left * 1_000_000,
            refused: None,
            is_users: false,
        });
        self.faults.push(ActiveStepFault { step: index, id, ends, what });
    }

    /// Returns the fault that this step has already injected, if the response was lost.
    async fn find_unconfirmed_fault(
        &self,
        client: &SupervisorClient,
    ) -> Result<Option<Fault>, ControlError> {
        if !self.is_unsure {
            return Ok(None);
        }
        let is_new = |fault: &Fault| {
            fault.by == fault_owner(&self.scenario)
                && fault.since_millis >= self.history_handle.began_on_calendar()
                && !self
                    .injected_faults
                    .iter()
                    .any(|injected_fault| injected_fault.id == Some(fault.id))
        };
        Ok(client.faults().await?.into_iter().find(is_new))
    }

    fn begin_admin_action(&mut self, admin_action: ResolvedAdminAction, text: &str) {
        match &admin_action {
            ResolvedAdminAction::Act { nodes, action: Action::Stop } => self.stopped.extend(nodes),
            ResolvedAdminAction::Act { nodes, action: Action::Start } => {
                self.stopped.retain(|node| !nodes.contains(node));
            }
            _ => {}
        }
        let end = self.began + self.scenario.lasts;
        let work = execute(admin_action, self.supervisor.clone(), end);
        self.admin_tasks.spawn(work, text, &self.history_handle);
    }

    async fn heal(&mut self) -> Result<(), ControlError> {
        let now = self.elapsed();
        let Some(client) = &self.client else { return Ok(()) };
        self.program.iter().for_each(|program| program.heal());
        while let Some(fault) = self.faults.last() {
            let healed = match fault.id {
                Some(id) => client.heal(&[id]).await.map(drop),
                None => Ok(()),
            };
            match healed {
                // The fault has ended by itself meanwhile.
                Ok(()) | Err(ControlError::Refused(_)) => {
                    self.timeline.ended(fault.step, now);
                    let trial_nanos = self.history_handle.now();
                    for injected_fault in
                        self.injected_faults.iter_mut().filter(|it| it.id == fault.id)
                    {
                        injected_fault.ended = injected_fault.ended.min(trial_nanos);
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
        self.admin_tasks.abort_all();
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

    /// Returns the index of the next step, with the reason why it has not begun.
    pub fn waits_for(&self) -> Option<(usize, String)> {
        self.scheduler.waits_for(&self.scenario)
    }

    /// Returns the injected faults.
    pub fn injected_faults(&self) -> Vec<InjectedFault> {
        self.injected_faults.clone()
    }

    /// Returns an undecided check if one of the scenario's faults never met its named client.
    pub(crate) async fn check_fired(&self) -> Option<TrialCheck> {
        check_fired(self.client.as_ref()?, &self.injected_faults).await
    }

    /// Returns the timeline with the responses of the clients. If a step never began, also returns
    /// its index and the reason.
    pub fn timeline(mut self, history: &History) -> (Timeline, Option<(usize, String)>) {
        self.timeline.answered = answered(history, self.began_nanos);
        (self.timeline, self.scheduler.waits_for(&self.scenario))
    }
}
