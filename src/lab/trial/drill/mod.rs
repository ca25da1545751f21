//! Drills: a hidden fault occurs, and an operator has to repair it.
//!
//! # The problem
//!
//! The first real outage is the worst moment to repair a store for the first time. A drill
//! simulates that moment at a time of one's own choice: clients are working, a fault begins that no
//! status shows, and the clock runs until the cluster is healthy again.
//!
//! # The score
//!
//! - *Time to notice*: until the operator reports the fault or acts.
//! - *Time to repair*: until the fault has ended and every node is ready.
//! - *Cost*: writes that were refused or left in doubt, and the longest gap without a success. No
//!   acknowledged write may be lost, which a check of the history verifies.
//! - *Needless actions*: actions that repaired nothing. Under pressure, people restart things.

pub mod exercise;
pub mod operator_actions;

use std::io::Write;
use std::time::Duration;

use serde::Serialize;
use tokio::time::{Instant, sleep, sleep_until};

use self::exercise::Exercise;
use self::operator_actions::{OperatorAction, action_from_event};
use super::check::TrialError;
use super::nemesis::{InjectedFault, heal_all_of};
use super::run::{Trial, TrialOptions};
use super::workload::Workload;
use kvraft_chaos::{Fault, FaultId, Injection, NodeSelector};
use kvraft_config::Address;
use kvraft_control::{ControlError, Event, State, SupervisorClient};
use kvraft_net::login::Login;
use kvraft_supervisor::launch::{self, Until};
use kvraft_types::{NodeId, Random};

/// Time limit for the cluster to become ready before a drill, and for a supervisor to respond.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Owner of the drill's faults.
const FAULT_OWNER: &str = "a drill";
/// Polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Time by which the fault may outlast the drill's time limit. It then ends by itself, if nothing
/// else has ended it.
const MARGIN: Duration = Duration::from_secs(30);

/// Settings of a drill.
pub struct DrillOptions {
    pub exercise: &'static Exercise,
    pub seed: u64,
    /// Latest start of the fault after the start of the drill.
    pub within: Duration,
    /// Time limit for the repair.
    pub patience: Duration,
    pub supervisor: Address,
    pub yes: bool,
    /// Additional destination of the history.
    pub history: Option<Box<dyn Write>>,
}

/// Drill in progress.
pub struct Drill {
    plan: DrillOptions,
    trial: Trial,
    /// Connection to the supervisor. `None` after it failed to respond.
    supervisor: Option<SupervisorClient>,
    fault: Fault,
    /// Start of the fault, in nanoseconds of the trial.
    fault_start_nanos: u64,
    begun: Instant,
    /// Sequence number of the last event processed.
    last_sequence: u64,
    noticed: Option<Duration>,
    actions: Vec<OperatorAction>,
}

/// Result of a drill. Times are measured from the start of the fault.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Score {
    pub exercise: &'static str,
    /// Description of the fault for readers.
    pub what: &'static str,
    /// Fault as it was injected.
    pub fault: String,
    pub lesson: &'static str,
    pub noticed_seconds: Option<f64>,
    /// `None` if the fault was not repaired in time.
    pub mended_seconds: Option<f64>,
    pub deeds: Vec<OperatorAction>,
    pub needless: usize,
}

impl Drill {
    /// Starts a drill, and returns when the fault has begun. Must run on a `LocalSet`.
    pub async fn begin(plan: DrillOptions) -> Result<Drill, TrialError> {
        Drill::begin_as(plan, None).await
    }

    /// Same as [`Drill::begin`], but the clients log in.
    pub async fn begin_as(
        mut plan: DrillOptions,
        login: Option<Login>,
    ) -> Result<Drill, TrialError> {
        check_preconditions(&SupervisorClient::connect(&plan.supervisor).await?).await?;
        let options = TrialOptions {
            seed: plan.seed,
            workload: Workload { clients: 5, rate: 100, ..Workload::default() },
            faults: Vec::new(),
            supervisor: plan.supervisor.clone(),
            yes: plan.yes,
            history: plan.history.take(),
        };
        let trial = Trial::start_as(options, login).await?;
        let mut random = Random::from_seed(plan.seed ^ u64::from_le_bytes(*b"a drill!"));
        let least = Duration::from_millis(100).min(plan.within);
        sleep(random.duration(least..plan.within + Duration::from_millis(1))).await;
        let ask = async |it: &SupervisorClient| Ok((it.status().await?, last_event(it).await?));
        let (supervisor, (status, before)) = request_with_retries(&plan.supervisor, ask).await?;
        let nodes = status.nodes.iter().filter(|node| node.state == State::Running);
        let followers: Vec<NodeId> =
            nodes.map(|node| node.node).filter(|node| Some(*node) != status.leader).collect();
        if followers.len() < 2 {
            let why = "a drill needs a leader and at least two followers";
            return Err(TrialError::NotNow(why.to_owned()));
        }
        let follower = followers[random.below(followers.len() as u64) as usize];
        let injection = Injection {
            wish: (plan.exercise.wish)(NodeSelector::Node(follower)),
            flap: None,
            duration_millis: Some((plan.patience + MARGIN).as_millis() as u64),
            by: FAULT_OWNER.to_owned(),
            blind: true,
        };
        let (supervisor, fault) = match supervisor.inject(&injection, plan.yes).await {
            Ok(injected) => (supervisor, injected.fault),
            // The fault may have begun, because the supervisor records a fault before it acts.
            Err(ControlError::Broken { .. } | ControlError::Timeout { .. }) => {
                let ask = async |it: &SupervisorClient| find_unconfirmed_fault(it, before).await;
                let (supervisor, fault) = request_with_retries(&plan.supervisor, ask).await?;
                let why = || "the supervisor exited before the fault began".to_owned();
                (supervisor, fault.ok_or_else(|| TrialError::NotNow(why()))?)
            }
            Err(error) => return Err(error.into()),
        };
        let (begun, fault_start_nanos) = (Instant::now(), trial.elapsed().as_nanos() as u64);
        let seen = match fault_start_sequence(&supervisor, before, fault.id).await {
            Ok(seen) => seen,
            // The fault is active from here on, so the drill continues even if its supervisor has
            // exited.
            Err(_) => {
                let ask =
                    async |it: &SupervisorClient| fault_start_sequence(it, before, fault.id).await;
                request_with_retries(&plan.supervisor, ask).await?.1
            }
        };
        let (noticed, actions) = (None, Vec::new());
        let supervisor = Some(supervisor);
        Ok(Drill {
            plan,
            trial,
            supervisor,
            fault,
            fault_start_nanos,
            begun,
            last_sequence: seen,
            noticed,
            actions,
        })
    }

    /// Records that the operator has noticed the fault.
    pub fn notice(&mut self) {
        self.noticed.get_or_insert(self.begun.elapsed());
    }

    /// Waits until the fault is repaired or the time limit is reached. Returns true if it is
    /// repaired. The call may be cancelled at any time and repeated. If the supervisor does not
    /// respond, the drill connects again, because the operator may have started another one.
    pub async fn watch(&mut self) -> bool {
        let end = self.begun + self.plan.patience;
        loop {
            match self.poll().await {
                Ok(true) => return true,
                Ok(false) => {}
                Err(_) => self.supervisor = None,
            }
            if Instant::now() >= end {
                return false;
            }
            sleep_until((Instant::now() + POLL_INTERVAL).min(end)).await;
        }
    }

    /// Records the operator's actions since the last call. Returns true if the fault is repaired.
    async fn poll(&mut self) -> Result<bool, ControlError> {
        let supervisor = match self.supervisor.take() {
            Some(supervisor) => supervisor,
            None => SupervisorClient::connect(&self.plan.supervisor).await?,
        };
        let over = supervisor.faults().await?.iter().all(|it| it.id != self.fault.id);
        let repaired = over && supervisor.status().await?.ready;
        let events = supervisor.events(self.last_sequence, 1000, Duration::ZERO).await?;
        self.supervisor = Some(supervisor);
        for event in &events {
            self.last_sequence = self.last_sequence.max(event.sequence);
            if let Some(action) = action_from_event(event, &self.fault, self.plan.exercise.remedy) {
                self.notice();
                self.actions.push(action);
            }
        }
        Ok(repaired)
    }

    /// Ends the drill and heals the fault if it is still active. The caller must finish the trial
    /// and check it, together with the returned fault.
    pub async fn end(self, repaired: bool) -> (Score, Trial, InjectedFault) {
        let took = self.begun.elapsed();
        // The fault may have ended already. If it cannot be healed, it ends by itself.
        let _ = cancel(&self.plan.supervisor).await;
        let needless = self.actions.iter().filter(|action| !action.helped).count();
        let Exercise { name, what, lesson, .. } = self.plan.exercise;
        let score = Score {
            exercise: name,
            what,
            fault: self.fault.to_string(),
            lesson,
            noticed_seconds: self.noticed.map(|time| time.as_secs_f64()),
            mended_seconds: repaired.then_some(took.as_secs_f64()),
            deeds: self.actions,
            needless,
        };
        let injected_fault = InjectedFault {
            kind: (*name).to_owned(),
            what: score.fault.clone(),
            id: Some(self.fault.id),
            begun: self.fault_start_nanos,
            ended: self.fault_start_nanos + took.as_nanos() as u64,
            refused: None,
        };
        (score, self.trial, injected_fault)
    }
}

/// Ends the faults of all drills, if there are any.
pub async fn cancel(supervisor: &Address) -> Result<(), ControlError> {
    heal_all_of(supervisor, FAULT_OWNER).await
}

/// Checks that the cluster is healthy, as a drill requires.
///
/// # Errors
/// [`TrialError::NotNow`] contains the reason if it is not.
pub async fn check_preconditions(supervisor: &SupervisorClient) -> Result<(), TrialError> {
    let active: Vec<_> = supervisor.faults().await?.iter().map(|it| format!("`{it}`")).collect();
    if !active.is_empty() {
        let active = active.join(", ");
        let why = format!("faults already active: {active}; end them: kvctl chaos heal");
        return Err(TrialError::NotNow(why));
    }
    launch::wait(supervisor, Until::Ready, TIMEOUT, |_| {})
        .await
        .map_err(|error| TrialError::NotNow(error.to_string()))?;
    Ok(())
}

/// Sends a request to the current supervisor, again and again until one responds or the time limit
/// is reached.
async fn request_with_retries<T>(
    address: &Address,
    ask: impl AsyncFn(&SupervisorClient) -> Result<T, ControlError>,
) -> Result<(SupervisorClient, T), ControlError> {
    let end = Instant::now() + TIMEOUT;
    let once = async || {
        let supervisor = SupervisorClient::connect(address).await?;
        let answer = ask(&supervisor).await?;
        Ok((supervisor, answer))
    };
    loop {
        match once().await {
            Err(_) if Instant::now() < end => sleep(POLL_INTERVAL).await,
            done => return done,
        }
    }
}

/// Returns the drill's fault if it began although its injection was not confirmed. The fault may
/// have ended since.
async fn find_unconfirmed_fault(
    supervisor: &SupervisorClient,
    before: u64,
) -> Result<Option<Fault>, ControlError> {
    let active = supervisor.faults().await?;
    let ended = supervisor.events(before, 1000, Duration::ZERO).await?.into_iter();
    let ended = ended.filter(|event| event.kind == "fault-ended").filter_map(|event| event.fault);
    Ok(active.into_iter().chain(ended.map(|fault| *fault)).find(|fault| fault.by == FAULT_OWNER))
}

/// Returns the sequence number of the event that reports the start of a fault. The events up to
/// there result from the fault and not from the operator.
async fn fault_start_sequence(
    supervisor: &SupervisorClient,
    before: u64,
    id: FaultId,
) -> Result<u64, ControlError> {
    let events = supervisor.events(before, 1000, Duration::ZERO).await?;
    let is_it = |event: &&Event| {
        event.kind == "fault-began" && event.fault.as_ref().is_some_and(|fault| fault.id == id)
    };
    Ok(events.iter().find(is_it).map_or(before, |event| event.sequence))
}

async fn last_event(supervisor: &SupervisorClient) -> Result<u64, ControlError> {
    let mut last = 0;
    loop {
        let events = supervisor.events(last, 1000, Duration::ZERO).await?;
        match events.last() {
            Some(event) => last = event.sequence,
            None => return Ok(last),
        }
    }
}
