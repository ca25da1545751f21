//! The released trial and drill, whose callers drive the stages of the experiment themselves.

use std::io::Write;
use std::time::Duration;

use tokio::time::sleep;

use super::nemesis::fault_kinds::NemesisFaultKind;
use super::recording::{InjectedFault, TrialRecording};
use super::workload::Workload;
use kvraft_chaos::catalog::FaultSource;
use kvraft_config::Address;
use kvraft_control::{ControlError, SupervisorClient};
use kvraft_net::login::Login;
use kvraft_trial::drill::exercise::Exercise;
use kvraft_trial::drill::{self, Score, check_preconditions};
use kvraft_trial::experiment::Faults;
use kvraft_trial::experiment::cluster::RunningCluster;
use kvraft_trial::history_writer::TrialProgress;
use kvraft_trial::nemesis::random_faults::{RandomFaultOptions, RandomFaults, Selection};
use kvraft_trial::{self as current, TrialError};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Settings of a trial.
pub struct TrialOptions {
    pub seed: u64,
    pub workload: Workload,
    /// Kinds of fault to inject. May be empty.
    pub faults: Vec<&'static NemesisFaultKind>,
    /// Address of the supervisor.
    pub supervisor: Address,
    /// Allows faults that take away the majority of a protected cluster.
    pub yes: bool,
    /// Additional destination of the history.
    pub history: Option<Box<dyn Write>>,
}

/// Clients and random faults in progress.
pub struct Trial {
    trial: current::Trial,
    faults: RandomFaults,
}

impl Trial {
    /// Starts the trial. Must run on a `LocalSet`.
    pub async fn start(setup: TrialOptions) -> Result<Trial, TrialError> {
        Trial::start_as(setup, None).await
    }

    /// Same as [`Trial::start`], but the clients log in.
    pub async fn start_as(setup: TrialOptions, login: Option<Login>) -> Result<Trial, TrialError> {
        let TrialOptions { seed, workload, faults, supervisor, yes, history } = setup;
        workload.validate().map_err(TrialError::Invalid)?;
        let cluster = RunningCluster::connect(&supervisor, login).await?;
        let options = current::TrialOptions::new(seed, workload.to_current(), history);
        let trial = current::Trial::start(&cluster, options).await?;
        let kinds = faults.into_iter().map(|kind| kind as &dyn FaultSource).collect();
        let selection = Selection { kinds, ..Selection::default() };
        let options = RandomFaultOptions { seed, selection, duration: Duration::MAX, yes };
        let faults = RandomFaults::start(&cluster, options, trial.history_handle());
        Ok(Trial { trial, faults })
    }

    pub fn elapsed(&self) -> Duration {
        self.trial.history_handle().elapsed()
    }

    pub fn progress(&self) -> TrialProgress {
        self.trial.history_handle().progress()
    }

    pub fn trouble(&self) -> Option<String> {
        self.trial.history_handle().trouble()
    }

    pub fn in_force(&self) -> (usize, Vec<String>) {
        self.faults.nemesis.in_force()
    }

    /// Stops injecting faults, and heals the active ones. The clients continue.
    pub async fn heal(&mut self) -> Result<(), ControlError> {
        self.faults.nemesis.stop().await
    }

    /// Heals all faults, and performs the final checks.
    pub async fn finish(mut self) -> Result<TrialRecording, TrialError> {
        let faults = self.faults.log().await;
        Ok(TrialRecording::from_current(self.trial.finish(faults).await?))
    }
}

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

/// Drill whose fault has begun.
pub struct Drill {
    drill: drill::Drill,
    trial: Trial,
}

impl Drill {
    /// Starts a drill, and returns when the fault has begun. Must run on a `LocalSet`.
    pub async fn begin(plan: DrillOptions) -> Result<Drill, TrialError> {
        Drill::begin_as(plan, None).await
    }

    /// Same as [`Drill::begin`], but the clients log in.
    pub async fn begin_as(plan: DrillOptions, login: Option<Login>) -> Result<Drill, TrialError> {
        let DrillOptions { exercise, seed, within, patience, supervisor, yes, history } = plan;
        check_preconditions(&SupervisorClient::connect(&supervisor).await?).await?;
        let setup = TrialOptions {
            seed,
            workload: Workload::from_current(drill::workload()),
            faults: Vec::new(),
            supervisor: supervisor.clone(),
            yes,
            history,
        };
        let trial = Trial::start_as(setup, login).await?;
        let options =
            drill::DrillOptions { exercise, seed, within, timeout: patience, supervisor, yes };
        let mut drill = drill::Drill::new(options, trial.trial.history_handle());
        while !drill.has_begun() {
            sleep(POLL_INTERVAL).await;
            drill.advance().await?;
        }
        Ok(Drill { drill, trial })
    }

    /// Records that the operator has noticed the fault.
    pub fn notice(&mut self) {
        self.drill.notice.give();
    }

    /// Waits until the fault is repaired or the time limit is reached. Returns true if it is
    /// repaired. The call may be cancelled at any time and repeated.
    pub async fn watch(&mut self) -> bool {
        // Only the injection of the fault can fail.
        while self.drill.advance().await.is_ok() && !self.drill.is_over() {
            sleep(POLL_INTERVAL).await;
        }
        self.drill.is_repaired()
    }

    /// Ends the drill and heals the fault if it is still active. The caller must finish the trial
    /// and check it, together with the returned fault.
    pub async fn end(mut self, repaired: bool) -> (Score, Trial, InjectedFault) {
        self.drill.heal().await;
        let (mut score, fault) = self.drill.results().expect("the fault has begun and ended");
        let took = Duration::from_nanos(fault.ended - fault.begun);
        score.mended_seconds = repaired.then_some(took.as_secs_f64());
        (score, self.trial, InjectedFault::from_current(fault))
    }
}
