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
//!
//! A [`disaster`] changes the data of a real etcd, and is scored by its result alone.

pub mod disaster;
pub mod exercise;
mod hidden_fault;
pub mod operator_actions;

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use serde::Serialize;
use tokio::time::Instant;

use self::exercise::Exercise;
use self::hidden_fault::{FAULT_OWNER, HiddenFault, draw_step};
use self::operator_actions::OperatorAction;
use super::experiment::cluster::RunningCluster;
use super::experiment::{End, ExperimentError, FaultLog, Faults, TimedMessage};
use super::healing::check_healing;
use super::history_handle::HistoryHandle;
use super::injected_fault::InjectedFault;
use super::step_runner::{RunnerOptions, StepRunner, heal_where};
use super::workload::Workload;
use kvraft_chaos::scenario::{ExpectationResult, Finding};
use kvraft_config::Address;
use kvraft_control::{ControlError, SupervisorClient};
use kvraft_supervisor::failure::Failure;
use kvraft_supervisor::launch::{self, Until};
use kvraft_text::units::short_duration;
use kvraft_types::Random;

/// Time limit for the cluster to become ready before a drill, and for its fault to begin.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Time by which the fault may outlast the drill's time limit. It then ends by itself, if nothing
/// else has ended it.
const MARGIN: Duration = Duration::from_secs(30);

/// Returns the workload of a drill.
pub fn workload() -> Workload {
    Workload { clients: 5, rate: 100, ..Workload::default() }
}

/// Settings of a drill.
pub struct DrillOptions {
    pub exercise: &'static Exercise,
    pub seed: u64,
    /// Latest start of the fault after the start of the drill.
    pub within: Duration,
    /// Time limit for the repair.
    pub timeout: Duration,
    pub supervisor: Address,
    pub yes: bool,
}

/// Time at which the operator noticed the fault. Clones share it.
#[derive(Clone, Default)]
pub struct Notice(Rc<Cell<Option<Instant>>>);

impl Notice {
    /// Records the first call after the fault has begun.
    pub fn give(&self) {
        self.0.set(self.0.get().or(Some(Instant::now())));
    }
}

/// Drill in progress.
pub struct Drill {
    options: DrillOptions,
    runner: StepRunner,
    random: Random,
    /// Time at which the fault begins.
    due: Instant,
    fault: Option<HiddenFault>,
    pub notice: Notice,
    is_repaired: bool,
    /// Time at which the drill ended.
    ended: Option<Instant>,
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

impl Score {
    /// Returns the expectation of every drill, for its verdict.
    pub fn finding(&self) -> Finding {
        let (held, measured) = match self.mended_seconds.map(Duration::from_secs_f64) {
            Some(time) => (ExpectationResult::Yes, format!("after {}", short_duration(time))),
            None => (ExpectationResult::No, format!("{} was not repaired", self.fault)),
        };
        Finding { text: "repaired in time".to_owned(), line: 0, held, measured }
    }
}

/// Drill of either kind, as its command sees it.
pub trait ScoredDrill: Faults {
    /// Returns the handle through which the operator reports the fault.
    fn notice(&self) -> Notice;

    /// Returns the score of a drill that has ended, if its fault ever began.
    fn score(&self) -> Option<Score>;

    /// Describes the damage that the end of the drill could not undo.
    fn remains(&self) -> Option<String> {
        None
    }
}

/// Returns the start of a drill's fault, and the generator for its other choices.
fn draw_start(seed: u64, within: Duration) -> (Instant, Random) {
    let mut random = Random::from_seed(seed ^ u64::from_le_bytes(*b"a drill!"));
    let least = Duration::from_millis(100).min(within);
    let delay = random.duration(least..within + Duration::from_millis(1));
    (Instant::now() + delay, random)
}

impl Drill {
    /// Draws the time of the fault, which a later poll injects.
    pub async fn start(
        cluster: &RunningCluster,
        options: DrillOptions,
        clock: &HistoryHandle,
    ) -> Result<Drill, ControlError> {
        let (due, random) = draw_start(options.seed, options.within);
        let owner = FAULT_OWNER.to_owned();
        let runner =
            RunnerOptions { owner, yes: options.yes, is_blind: true, ..Default::default() };
        Ok(Drill {
            options,
            runner: StepRunner::start(cluster, &[], runner, clock).await?,
            random,
            due,
            fault: None,
            notice: Notice::default(),
            is_repaired: false,
            ended: None,
        })
    }

    /// Injects the fault if it is due. After that, watches the operator.
    async fn advance(&mut self) -> Result<(), Failure> {
        if let Some(fault) = &mut self.fault {
            // The next call tries again.
            self.is_repaired = fault.poll(&self.options.supervisor).await.unwrap_or(false);
            if !fault.actions.is_empty() {
                self.notice.give();
            }
        } else if Instant::now() >= self.due {
            self.inject().await?;
        }
        Ok(())
    }

    async fn inject(&mut self) -> Result<(), Failure> {
        let DrillOptions { exercise, timeout, .. } = self.options;
        match self.runner.poll().await {
            Err(error) if self.due.elapsed() > TIMEOUT => return Err(error.into()),
            // The next call tries again.
            Err(_) => {}
            Ok(()) if let Some(refusal) = self.runner.refusal.take() => return Err(refusal.into()),
            Ok(()) if let Some(fault) = self.runner.last_fault() => {
                self.fault = Some(HiddenFault::new(fault.clone(), exercise.remedy));
                self.notice.0.take();
            }
            Ok(()) => {
                let status = self.runner.status();
                let step = draw_step(exercise, timeout + MARGIN, status, &mut self.random)?;
                self.runner.continue_with(vec![step]);
            }
        }
        Ok(())
    }

    /// Returns the score and the fault of a drill that has ended, if the fault ever began.
    fn results(&self) -> Option<(Score, InjectedFault)> {
        let HiddenFault { fault, begun, actions, .. } = self.fault.as_ref()?;
        let took = self.ended? - *begun;
        let Exercise { name, what, lesson, .. } = self.options.exercise;
        let score = Score {
            exercise: name,
            what,
            fault: fault.to_string(),
            lesson,
            noticed_seconds: self.notice.0.get().map(|at| (at - *begun).as_secs_f64()),
            mended_seconds: self.is_repaired.then_some(took.as_secs_f64()),
            deeds: actions.clone(),
            needless: actions.iter().filter(|action| !action.helped).count(),
        };
        let mut injected_fault = self.runner.injected_faults().first()?.clone();
        injected_fault.ended = injected_fault.begun + took.as_nanos() as u64;
        Some((score, injected_fault))
    }
}

impl ScoredDrill for Drill {
    fn notice(&self) -> Notice {
        self.notice.clone()
    }

    fn score(&self) -> Option<Score> {
        self.results().map(|(score, _)| score)
    }
}

impl Faults for Drill {
    async fn poll(&mut self) -> Result<Vec<TimedMessage>, ExperimentError> {
        self.advance().await?;
        Ok(Vec::new())
    }

    fn is_over(&self) -> bool {
        let is_late = |fault: &HiddenFault| fault.begun.elapsed() >= self.options.timeout;
        self.is_repaired || self.fault.as_ref().is_some_and(is_late)
    }

    async fn heal(&mut self) {
        self.ended = Some(Instant::now());
        // Enter must not count as noticing once the drill is over.
        self.notice = Notice(Rc::new(Cell::new(self.notice.0.get())));
        // The fault may have ended already. If it cannot be healed, it ends by itself.
        let _ = self.runner.end().await;
    }

    fn check_end(&self, end: End) -> Result<(), ExperimentError> {
        if self.fault.is_some() { Ok(()) } else { Err(early_end(end)) }
    }

    async fn log(&mut self) -> FaultLog {
        let healing = check_healing(Ok(()), &self.options.supervisor).await;
        let injected = Vec::from_iter(self.results().map(|(_, fault)| fault));
        FaultLog { injected, healing: Some(healing), ..FaultLog::default() }
    }
}

/// Returns the error for a drill that has ended before its fault began.
fn early_end(end: End) -> ExperimentError {
    match end {
        End::Interrupted => ExperimentError::Cancelled,
        End::Finished => Failure::failed("the drill ended before its fault began").into(),
    }
}

/// Ends the faults of all drills, if there are any.
pub async fn cancel(supervisor: &Address) -> Result<(), ControlError> {
    let client = SupervisorClient::connect(supervisor).await?;
    heal_where(&client, |fault| fault.by == FAULT_OWNER).await
}

/// Checks that the cluster is healthy, as a drill requires.
///
/// # Errors
/// The failure contains the reason if it is not.
pub async fn check_preconditions(supervisor: &SupervisorClient) -> Result<(), Failure> {
    let active: Vec<_> = supervisor.faults().await?.iter().map(|it| format!("`{it}`")).collect();
    if !active.is_empty() {
        let active = active.join(", ");
        let why = format!("faults already active: {active}; end them with `chaos heal`");
        return Err(Failure::failed(why));
    }
    launch::wait(supervisor, Until::Ready, TIMEOUT, |_| {})
        .await
        .map_err(|error| Failure::failed(error.to_string()))?;
    Ok(())
}
