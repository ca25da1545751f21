//! Interface between the search and its caller, who starts the clusters and shows the progress.

use std::fmt;
use std::time::Duration;

use crate::classification::FailureKind;
use crate::record::RunRecord;
use crate::scenarios::InvalidScenario;
use kvraft_scenario::Scenario;

/// Runs the program, each time on a new cluster.
#[allow(async_fn_in_trait, reason = "experiments run on one thread")]
pub trait Runner {
    type Error: From<InvalidScenario>;

    async fn run(&mut self, request: &RunRequest) -> Result<RunRecord, Self::Error>;

    /// Makes the runs at the same time. There are no more than the options allow.
    async fn run_all(&mut self, requests: &[RunRequest]) -> Vec<Result<RunRecord, Self::Error>>;
}

pub struct RunRequest {
    pub name: RunName,
    pub scenario: Scenario,
    /// Time after which the run counts as hung.
    pub timeout: Duration,
}

/// Place of a run in the search.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum RunName {
    /// The first run, which has no faults.
    #[default]
    Reference,
    WithFaults {
        number: u32,
        total: u32,
    },
    /// A later run without faults.
    Control,
    /// A run of the reduction, which lacks the step with this text.
    Without {
        step: String,
    },
    /// A run of the reduced scenario.
    Repetition {
        number: u32,
        total: u32,
    },
}

impl fmt::Display for RunName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RunName::Reference => f.write_str("without faults"),
            RunName::WithFaults { number, total } => write!(f, "run {number} of {total}"),
            RunName::Control => f.write_str("again without faults"),
            RunName::Without { step } => write!(f, "trying without `{step}`"),
            RunName::Repetition { number, total } => {
                write!(f, "repeating the failure, {number} of {total}")
            }
        }
    }
}

/// Run that has ended.
pub enum Progress<'a> {
    /// The run counts for the results. It has a `failure` if its command has failed under faults.
    Counted { name: &'a RunName, run: &'a RunRecord, failure: Option<FailureKind> },
    /// The run only examines the result of another.
    Examined { name: &'a RunName, run: &'a RunRecord },
}
