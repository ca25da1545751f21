//! The live back end of the [interpreter](kvraft_chaos::scenario::interpreter): runs steps on a
//! real cluster, and records what happens meanwhile.
//!
//! # What can go wrong
//! - *This process is killed.* Each fault is injected with its own end, so it ends all the same.
//!   Only nodes that were *stopped* stay stopped, and an added voter stays a member.
//! - *The supervisor does not respond.* The next poll tries again. No step begins without a current
//!   status.
//! - *An operator's request takes long*, for example because a new member has to catch up. It runs
//!   in the background, and its result is reported as soon as it is known.

mod admin_action;
mod admin_tasks;
mod alerts;
mod commands;
mod enter;
mod extra_voter;
mod fault_injector;
mod moments;
mod named_calls;
mod program;

use std::rc::Rc;
use std::time::Duration;

use tokio::time::Instant;

use self::admin_action::Operator;
use self::admin_tasks::{AdminTasks, StepResult};
use self::alerts::AlertWatcher;
use self::enter::EnterReader;
use self::fault_injector::FaultInjector;
pub(crate) use self::fault_injector::heal_where;
use self::moments::MomentWatcher;
use super::check::TrialCheck;
use super::experiment::cluster::RunningCluster;
use super::experiment::{FaultLog, TimedMessage};
use super::history_handle::HistoryHandle;
use super::injected_fault::InjectedFault;
use super::program_link::ProgramLink;
use super::scenario_observation::{answered, calls, check_fired, is_ready, leader_of, roles};
use kvraft_chaos::Fault;
use kvraft_chaos::scenario::{AdminAction, Command, Interpreter, Observation, Step, Timeline};
use kvraft_checker::history::History;
use kvraft_control::named_clients::ClientsStatus;
use kvraft_control::{ClusterStatus, ControlError, SupervisorClient, named_clients};
use kvraft_types::Term;

/// Maximum age of a node's report in the supervisor's status.
const MAX_STATUS_AGE: Duration = Duration::from_millis(300);

#[derive(Clone, Default)]
pub struct RunnerOptions {
    /// Name by which every status shows the run's faults.
    pub owner: String,
    /// Allows faults even on a protected cluster.
    pub yes: bool,
    /// Hides the faults from others.
    pub is_blind: bool,
    /// Time at which all faults and requests end. Without it, each step needs its own duration.
    pub lasts: Option<Duration>,
    /// Minimum time between two looks at the cluster.
    pub look_interval: Duration,
}

/// Run in progress. Must run on a `LocalSet`.
pub struct StepRunner {
    options: RunnerOptions,
    interpreter: Interpreter,
    /// `None` after a failure, because the supervisor may have restarted.
    client: Option<SupervisorClient>,
    clock: HistoryHandle,
    began: Instant,
    /// Start in nanoseconds of the trial.
    began_nanos: u64,
    /// Results of the latest look, and its time. `None` makes the next poll look again.
    status: ClusterStatus,
    named: ClientsStatus,
    last_look: Option<Duration>,
    /// Number of elections so far. `term` is the newest term with a leader.
    elections: u64,
    term: Term,
    /// Time before which a refused step is not tried again.
    next_attempt: Duration,
    /// Refusal of the latest step that was left out.
    pub(crate) refusal: Option<ControlError>,
    faults: FaultInjector,
    operator: Operator,
    requests: AdminTasks,
    moments: MomentWatcher,
    alerts: AlertWatcher,
    /// Step that has asked for Enter, with the reader of the key.
    enter: Option<(usize, EnterReader)>,
    program: Option<Rc<ProgramLink>>,
    /// Calls for which the next step waits that were made before the previous step began.
    earlier_calls: u64,
    messages: Vec<TimedMessage>,
}

impl StepRunner {
    /// Starts the run, with a first look at the cluster.
    pub async fn start(
        cluster: &RunningCluster,
        steps: &[Step],
        options: RunnerOptions,
        clock: &HistoryHandle,
    ) -> Result<StepRunner, ControlError> {
        let client = SupervisorClient::connect(&cluster.supervisor).await?;
        let status = client.status().await?;
        let named = named_clients::status(&client).await?;
        let writes = clock.progress().writes + named.writes();
        let first = Observation { leader: status.leader, writes, ..Observation::default() };
        let mut interpreter = Interpreter::new(steps, options.owner.clone(), first, MAX_STATUS_AGE);
        interpreter.unsettle();
        Ok(StepRunner {
            interpreter,
            client: Some(client),
            clock: clock.clone(),
            began: Instant::now(),
            began_nanos: clock.now(),
            named,
            last_look: None,
            elections: 0,
            term: status.term,
            next_attempt: Duration::ZERO,
            refusal: None,
            faults: FaultInjector::new(options.owner.clone(), options.yes, clock),
            operator: Operator::new(cluster),
            requests: AdminTasks::new(clock),
            moments: MomentWatcher::new(&status, clock),
            alerts: AlertWatcher::default(),
            enter: None,
            program: None,
            earlier_calls: 0,
            messages: Vec::new(),
            status,
            options,
        })
    }

    /// Returns the time since the start.
    pub fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    /// Returns the start as a time of the trial.
    pub(crate) fn offset(&self) -> Duration {
        Duration::from_nanos(self.began_nanos)
    }

    /// Records the cluster's alerts from now on.
    pub fn watch_alerts(&mut self) {
        self.alerts.start(self.operator.supervisor.clone(), self.began);
    }

    /// Returns the status of the latest look.
    pub(crate) fn status(&self) -> &ClusterStatus {
        &self.status
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.interpreter.is_idle()
    }

    /// Gives an idle run further steps. Their moments count from the latest look.
    pub(crate) fn continue_with(&mut self, steps: Vec<Step>) {
        self.moments.count_from(&self.status);
        self.interpreter.continue_with(steps);
    }

    /// Returns the messages since the last call.
    pub fn take_messages(&mut self) -> Vec<TimedMessage> {
        std::mem::take(&mut self.messages)
    }

    pub(crate) fn say(&mut self, message: String) {
        self.messages.push((self.elapsed(), message));
    }

    /// Observes the cluster and begins the steps that are due. Fails if the supervisor does not
    /// answer. The next call then tries again.
    pub async fn poll(&mut self) -> Result<(), ControlError> {
        while let Some(StepResult { step, text, result }) = self.requests.next_result() {
            self.say(match &result {
                Ok(done) => format!("{text}: {done}"),
                Err(why) => format!("{text}: not done: {why}"),
            });
            let now = self.elapsed();
            self.interpreter.timeline.finished(step, now, result);
        }
        self.messages.extend(self.alerts.take_messages());
        let client = match self.client.take() {
            Some(client) => client,
            None => SupervisorClient::connect(&self.operator.supervisor).await?,
        };
        let interval = self.idle_interval().unwrap_or(self.options.look_interval);
        if self.last_look.is_none_or(|last| self.elapsed() >= last + interval) {
            self.look(&client).await?;
        }
        while self.advance(&client).await? {}
        self.client = Some(client);
        Ok(())
    }

    async fn look(&mut self, client: &SupervisorClient) -> Result<(), ControlError> {
        self.status = client.status().await?;
        let named = named_clients::status(client).await?;
        self.last_look = Some(self.elapsed());
        // A fault with a count ends before its time.
        for ended in named.client_faults.iter().filter(|fault| fault.ended_millis.is_some()) {
            self.faults.end_early(ended.id);
        }
        let now = self.elapsed();
        for (name, traffic) in &named.clients {
            let before = self.named.clients.remove(name).unwrap_or_default();
            let samples = named_calls::samples(&before, traffic, now);
            if !samples.is_empty() && self.options.lasts.is_some() {
                self.interpreter
                    .timeline
                    .named_calls
                    .entry(name.clone())
                    .or_default()
                    .extend(samples);
            }
        }
        self.named = named;
        let term = self.status.term;
        if let Some(leader) = self.status.leader
            && term > self.term
            && self.status.consensus().capabilities().stable_leader
        {
            self.term = term;
            self.elections += 1;
            self.interpreter.timeline.elections.push((now, leader));
            self.say(format!("node {leader} leads in term {term}"));
        }
        Ok(())
    }

    fn observe(&mut self) {
        let settled = leader_of(&self.status).filter(|leader| leader.outgoing.is_empty());
        // The relay sees only named clients, and the revisions omit writes that change nothing.
        let revisions = self.program.as_ref().map_or(0, |program| program.revisions.get());
        self.interpreter.observe(Observation {
            now: self.elapsed(),
            is_ready: is_ready(&self.status),
            leader: self.status.leader,
            voters: settled.map(|leader| leader.voters.len() as u64),
            elections: self.elections,
            writes: self.clock.progress().writes + self.named.writes().max(revisions),
            requests: self.requests.of_steps(),
        });
    }

    /// Tells the interpreter of the faults that are over, and returns their descriptions.
    fn end_faults(&mut self) -> Vec<String> {
        let mut descriptions = Vec::new();
        for (step, record) in self.faults.take_ended() {
            let time = Duration::from_nanos(record.ended.saturating_sub(self.began_nanos));
            self.interpreter.fault_ended(step, time);
            self.interpreter.unsettle();
            self.last_look = None;
            descriptions.push(record.what);
        }
        descriptions
    }

    /// Begins the step that is due. Returns true if the next one may follow at once.
    async fn advance(&mut self, client: &SupervisorClient) -> Result<bool, ControlError> {
        self.observe();
        for what in self.end_faults() {
            self.say(format!("fault ends: {what}"));
        }
        if let Some(seen) = self.moments.poll(self.interpreter.next_step()) {
            self.interpreter.fulfil(seen.winner);
        }
        if self.has_awaited_calls() == Some(true) || self.is_enter_pressed() {
            self.interpreter.fulfil(None);
        }
        let Some((index, step)) = self.interpreter.due() else { return Ok(false) };
        if self.elapsed() < self.next_attempt {
            return Ok(false);
        }
        let step = Step { lasts: self.duration_of(&step), ..step };
        let command = self.interpreter.command(&step, &roles(&self.status));
        // Two requests in a row must reach the supervisor in their order.
        let is_request = matches!(command, Ok(Command::Admin(_)));
        let performed = match command {
            Ok(command) => self.perform(client, index, &step, command).await,
            Err(why) => Err(ControlError::Refused(why.into())),
        };
        self.observe();
        match performed {
            Ok(()) => {
                self.interpreter.begun();
                self.earlier_calls = self.awaited_calls().map_or(0, |(made, _)| made);
                Ok(!is_request)
            }
            Err(ControlError::Refused(refusal)) => {
                let is_left_out = self.interpreter.refused(refusal.why.clone());
                if is_left_out {
                    self.faults.record_refusal(&step, &refusal.why);
                    self.refusal = Some(ControlError::Refused(refusal));
                } else {
                    self.next_attempt = self.elapsed() + self.options.look_interval;
                }
                Ok(is_left_out)
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the duration of a step's fault or request, which ends with the run at the latest.
    fn duration_of(&self, step: &Step) -> Option<Duration> {
        let left = self.options.lasts.map(|lasts| lasts.saturating_sub(self.elapsed()));
        let shortest = step.lasts.into_iter().chain(left).min()?;
        Some(shortest.max(Duration::from_millis(1)))
    }

    async fn perform(
        &mut self,
        client: &SupervisorClient,
        index: usize,
        step: &Step,
        command: Command,
    ) -> Result<(), ControlError> {
        let lasts = step.lasts.unwrap_or_default();
        let messages = match command {
            Command::Nothing => Vec::new(),
            Command::Fault(mut injection) => {
                injection.blind = self.options.is_blind;
                self.faults.inject(client, index, step, injection).await?
            }
            Command::ClientFault(injection) => {
                self.faults.inject_into_clients(client, index, step, injection).await?
            }
            Command::ServiceFault(fault) => {
                let until = Instant::now() + lasts;
                if !self.program.as_ref().is_some_and(|program| program.inject(&fault, until)) {
                    let why = format!("service {} is not running", fault.service);
                    return Err(ControlError::Refused(why.into()));
                }
                self.faults.record_service_fault(index, step, fault.to_string())
            }
            Command::Heal { kept } => {
                self.program.iter().for_each(|program| program.heal());
                self.faults.heal(client, &kept).await?;
                self.end_faults();
                vec!["all faults are healed".to_owned()]
            }
            Command::Admin(action) => {
                self.begin_request(action, Some((index, step)), lasts)?;
                vec![step.text.clone()]
            }
        };
        let heading = step.name.iter().map(|name| format!("— {name}"));
        heading.chain(messages).for_each(|message| self.say(message));
        Ok(())
    }

    /// Begins an operator's request. No step waits for one without a `step`.
    pub(crate) fn begin_request(
        &mut self,
        action: AdminAction,
        step: Option<(usize, &Step)>,
        timeout: Duration,
    ) -> Result<(), ControlError> {
        let work = self.operator.prepare(action.clone(), &self.status, timeout);
        self.requests.spawn(action, step, work.map_err(|why| ControlError::Refused(why.into()))?);
        Ok(())
    }

    /// Ends all faults and requests, starts the nodes that were stopped, and removes an extra
    /// voter. May be called again after a failure.
    pub async fn end(&mut self) -> Result<(), ControlError> {
        let lasted = self.elapsed().min(self.options.lasts.unwrap_or(Duration::MAX));
        self.interpreter.timeline.lasted = lasted;
        self.interpreter.timeline.alerts = self.alerts.stop();
        self.moments.poll(None);
        self.operator.stop();
        self.requests.stop().await;
        let client = SupervisorClient::connect(&self.operator.supervisor).await?;
        self.program.iter().for_each(|program| program.heal());
        self.faults.heal(&client, &Default::default()).await?;
        self.end_faults();
        for refusal in self.operator.undo(&client).await? {
            self.say(refusal);
        }
        self.client = Some(client);
        Ok(())
    }

    /// Returns the index of the next step, with the reason why it has not begun.
    pub fn waits_for(&self) -> Option<(usize, String)> {
        self.interpreter.waits_for()
    }

    /// Returns the faults so far, including those that were left out.
    pub fn injected_faults(&self) -> &[InjectedFault] {
        &self.faults.records
    }

    /// Returns the latest fault of nodes or links, as the supervisor has described it.
    pub(crate) fn last_fault(&self) -> Option<&Fault> {
        self.faults.last.as_ref()
    }

    /// Returns the requests so far whose steps have names, which count as faults.
    pub(crate) fn named_requests(&self) -> Vec<InjectedFault> {
        self.requests.named()
    }

    /// Returns an undecided check if one of the faults never met its named client.
    pub(crate) async fn check_fired(&self) -> Option<TrialCheck> {
        check_fired(self.client.as_ref()?, self.injected_faults()).await
    }

    /// Returns what the run has done.
    pub(crate) fn log(&self) -> FaultLog {
        let mut injected = [self.injected_faults(), &self.named_requests()].concat();
        injected.sort_by_key(|record| record.begun);
        FaultLog {
            injected,
            requests: self.requests.periods(),
            leaders: self.moments.leaders.clone(),
            ..FaultLog::default()
        }
    }

    /// Returns the timeline with the responses of the clients.
    pub fn into_timeline(self, history: &History) -> Timeline {
        let calls = calls(history, self.began_nanos);
        Timeline {
            answered: answered(history, self.began_nanos),
            calls,
            ..self.interpreter.timeline
        }
    }
}
