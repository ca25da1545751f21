//! Interface between the search and its caller, who starts the clusters and shows the progress.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use crate::search::assessment::{Assessment, Skip};
use crate::search::findings::EndState;
use crate::search::questions::{Advice, Excuses, FailureKind};
use crate::search::record::RunRecord;
use crate::search::scenarios::InvalidScenario;
use crate::suite::TestId;
use kvraft_chaos::scenario::Scenario;

/// Number of runs that may only wait, beside those that have a job.
pub const MAX_WAITING: u32 = 8;

/// Runs the program, each time on a new cluster.
#[allow(async_fn_in_trait, reason = "experiments run on one thread")]
pub trait Runner {
    type Error: From<InvalidScenario>;

    /// The search makes at most [`MAX_WAITING`] more runs at the same time than it has jobs.
    async fn run(&self, request: &RunRequest) -> Result<RunRecord, Self::Error>;
}

pub struct RunRequest {
    pub name: RunName,
    /// Position of the given scenario, whose kind of cluster the run needs.
    pub given: usize,
    /// `None` to run the whole command.
    pub test: Option<TestId>,
    pub scenario: Scenario,
    /// Time after which the run counts as hung.
    pub timeout: Duration,
    /// Time for which a test is held at its first failure. With zero, no service gets time either.
    pub hold: Duration,
    /// The first run of the test, if this one has faults.
    pub reference: Option<Rc<RunRecord>>,
    pub excuses: Excuses,
    /// Time at which the search stops the run. It may change.
    pub limit: Rc<Cell<Option<Instant>>>,
    /// A run that only waits gives this up, so that the next one can begin.
    pub job: Cell<Option<OwnedSemaphorePermit>>,
    /// State that the services get time to reach after the command has passed.
    pub expected_end: Option<Rc<RefCell<EndState>>>,
}

/// Place of a run in the search.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum RunName {
    /// The run that names the tests of a suite.
    Listing,
    /// The first run of a test, which has no faults.
    #[default]
    Reference,
    WithFaults {
        number: u32,
        /// `None` while some tests have no plans yet.
        total: Option<u32>,
    },
    /// A later run without faults.
    Control,
    /// The repetition of a run whose end state differed.
    CatchingUp,
    /// A run of the reduction, which lacks the step with this text.
    Without { step: String },
    /// A run that shows whether a failure comes again.
    Repetition { number: u32 },
}

impl fmt::Display for RunName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RunName::Listing => f.write_str("listing the tests"),
            RunName::Reference => f.write_str("without faults"),
            RunName::WithFaults { number, total: Some(total) } => {
                write!(f, "run {number} of {total}")
            }
            RunName::WithFaults { number, total: None } => write!(f, "run {number}"),
            RunName::CatchingUp => f.write_str("again, with time to catch up"),
            RunName::Control => f.write_str("again without faults"),
            RunName::Without { step } => write!(f, "trying without `{step}`"),
            RunName::Repetition { number } => write!(f, "repetition {number}"),
        }
    }
}

pub enum Progress<'a> {
    Listed {
        tests: usize,
    },
    /// A run has ended. It has a `failure` if its command has failed under faults.
    Ended {
        request: &'a RunRequest,
        run: &'a RunRecord,
        failure: Option<FailureKind>,
        advice: Option<Advice>,
    },
    /// That run counts for the results, and is not only the examination of another.
    Counted {
        request: &'a RunRequest,
        run: &'a RunRecord,
        failure: Option<FailureKind>,
        assessment: &'a Assessment,
    },
    /// The test of the last run gets no further run.
    Skipped(Skip),
}
