//! The parts of which an experiment consists.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use crate::check::TrialCheck;
use crate::injected_fault::{InjectedFault, TimedRequest};
use crate::leader_monitor::Leadership;
use kvraft_control::ControlError;
use kvraft_supervisor::failure::Failure;
use kvraft_supervisor::launch::LaunchError;
use kvraft_text::units::short_duration;

/// Usual time limit of a [`Stage`]: more than two of the supervisor's slowest requests.
pub const STAGE_LIMIT: Duration = Duration::from_secs(180);

/// Message for the user, with the time since the start.
pub type TimedMessage = (Duration, String);

/// Place at which an experiment waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    Fault,
    Supervisor,
    Stop,
    Healing,
    FaultLog,
    Observation,
}

impl Stage {
    pub(super) async fn within<T>(
        self,
        limit: Duration,
        work: impl Future<Output = T>,
    ) -> Result<T, ExperimentError> {
        let done = tokio::time::timeout(limit, work).await;
        done.map_err(|_| ExperimentError::Overrun { stage: self, limit })
    }

    fn awaited(self) -> &'static str {
        match self {
            Stage::Fault => "a fault to begin or end",
            Stage::Supervisor => "the supervisor",
            Stage::Stop => "its workload to stop",
            Stage::Healing => "its faults to heal",
            Stage::FaultLog => "the list of faults",
            Stage::Observation => "its final checks",
        }
    }
}

/// Workload: whatever uses the cluster while the faults act, and observes it.
#[allow(async_fn_in_trait, reason = "experiments run on one thread")]
pub trait Load {
    type Observations;

    /// Interval at which the faults may act.
    const POLL_INTERVAL: Duration;
    /// False if only the workload itself ends the experiment.
    const ENDS_WITH_FAULTS: bool;

    /// Returns if the workload ends by itself.
    async fn run(&mut self) -> Result<(), ExperimentError>;

    /// Ends what must not continue after the faults are healed.
    async fn stop(&mut self) {}

    /// Returns the time limit of [`Load::observe`].
    fn observation_limit(&self) -> Duration;

    /// Ends the workload, after the faults.
    async fn observe(self, faults: FaultLog) -> Result<Self::Observations, ExperimentError>;
}

/// Source of faults.
#[allow(async_fn_in_trait, reason = "experiments run on one thread")]
pub trait Faults {
    /// Begins and ends the faults that are due. Returns messages for the user.
    async fn poll(&mut self) -> Result<Vec<TimedMessage>, ExperimentError>;

    fn is_over(&self) -> bool;

    /// Returns the time limit of one call of any other method.
    fn stage_limit(&self) -> Duration {
        STAGE_LIMIT
    }

    /// Describes the faults so far, for a line of progress.
    fn summary(&self) -> Option<String> {
        None
    }

    /// Ends the active faults. Those that cannot be healed end by themselves.
    async fn heal(&mut self);

    /// Fails if a run that has ended in this way deserves no verdict.
    fn check_end(&self, _: End) -> Result<(), ExperimentError> {
        Ok(())
    }

    /// Returns what has happened, after [`Faults::heal`].
    async fn log(&mut self) -> FaultLog;
}

/// Faults of a run that has ended.
#[derive(Debug, Default)]
pub struct FaultLog {
    /// Names of the kinds that were allowed.
    pub allowed: Vec<String>,
    /// Kinds that should have occurred, each with the number of nodes that it needs.
    pub requested: BTreeMap<&'static str, usize>,
    /// Kinds that the run left out, although the user did not exclude them.
    pub omitted: Vec<crate::exposure::Untested>,
    pub injected: Vec<InjectedFault>,
    pub requests: Vec<TimedRequest>,
    /// Leaders that the source of the faults has seen.
    pub leaders: Vec<Leadership>,
    /// Whether they were healed, if the results are to say so.
    pub healing: Option<TrialCheck>,
    /// Set if a fault never met its target.
    pub unfired: Option<TrialCheck>,
}

/// Reason why the faults have ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    Finished,
    Interrupted,
}

/// Receiver of an experiment's progress.
pub trait Frontend {
    /// Fails with [`ExperimentError::Output`] if nobody can see the results any more.
    fn show(&self, event: Event<'_>) -> Result<(), ExperimentError>;
}

#[derive(Debug)]
pub enum Event<'a> {
    /// The faults have had a turn.
    Running {
        faults: Option<String>,
    },
    Message(&'a TimedMessage),
    /// The faults are being healed, and the observation follows.
    Ending,
    /// The checker has judged this many keys.
    Checking {
        done: usize,
        keys: usize,
    },
    /// The supervisor was gone, and a new one has adopted the nodes.
    SupervisorReplaced,
    SupervisorLost(&'a LaunchError),
    ClusterGone,
}

/// Reason why an experiment has no verdict.
#[derive(Debug, thiserror::Error)]
pub enum ExperimentError {
    #[error("interrupted")]
    Cancelled,
    #[error("interrupted; nothing was checked")]
    Unchecked,
    #[error("the run has no verdict: it waited {} for {}", short_duration(*limit), stage.awaited())]
    Overrun { stage: Stage, limit: Duration },
    #[error("the progress cannot be shown")]
    Output,
    #[error("the check itself failed: {0}")]
    Checker(tokio::task::JoinError),
    #[error(transparent)]
    Trial(#[from] Failure),
    #[error(transparent)]
    Launch(#[from] LaunchError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl From<ControlError> for ExperimentError {
    fn from(error: ControlError) -> ExperimentError {
        ExperimentError::Trial(error.into())
    }
}
