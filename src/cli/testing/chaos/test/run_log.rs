//! Each run of `kvctl chaos test` as a line of progress, as JSON and as a case for JUnit.

use quick_junit::{NonSuccessKind, TestCase, TestCaseStatus, TestSuite};
use serde_json::{Value, json};

use crate::failure::Failure;
use crate::output::{self, Format};
use kvraft_search::{FailureKind, Outcome, Progress, RunName, RunRecord, SearchOptions};

pub struct RunLog<'o> {
    format: Format,
    options: &'o SearchOptions,
    pub json: Vec<Value>,
    pub suite: TestSuite,
}

impl<'o> RunLog<'o> {
    /// Prints the seed, if the search uses one.
    pub fn start(format: Format, options: &'o SearchOptions) -> Result<RunLog<'o>, Failure> {
        let log = RunLog { format, options, json: Vec::new(), suite: TestSuite::new("runs") };
        if !options.has_given_faults {
            log.print(format!("seed {}", options.seed))?;
        }
        Ok(log)
    }

    pub fn has_runs(&self) -> bool {
        !self.json.is_empty()
    }

    pub fn add(&mut self, progress: Progress<'_>) -> Result<(), Failure> {
        match progress {
            Progress::Counted { name, run, failure } => self.add_counted(name, run, failure),
            Progress::Examined { name, run } => self.print(format!("{name}: {}", run.ending())),
        }
    }

    fn add_counted(
        &mut self,
        name: &RunName,
        run: &RunRecord,
        failure: Option<FailureKind>,
    ) -> Result<(), Failure> {
        let name = name.to_string();
        self.json.push(json!({
            "name": name, "outcome": run.outcome(), "failure": failure, "exit_code": run.exit_code,
            "seconds": run.lasted.as_secs_f64(), "faults": run.faults,
        }));
        let faults = String::from_iter(run.faults.iter().map(|it| format!("\n    {}", it.what)));
        let is_allowed = failure.is_some_and(|kind| self.options.allows(kind));
        self.suite.add_test_case(test_case(&name, run, &faults, is_allowed));
        let label = failure.filter(|kind| *kind != FailureKind::Hang);
        let label = label.map_or(String::new(), |kind| format!(" ({kind})"));
        self.print(format!("{name}: {}{label}{faults}", run.ending()))
    }

    /// Prints a line, unless the output is for a program.
    fn print(&self, line: String) -> Result<(), Failure> {
        if self.format == Format::Table { output::line(line) } else { Ok(()) }
    }
}

fn test_case(name: &str, run: &RunRecord, faults: &str, is_allowed: bool) -> TestCase {
    let mut status = match run.outcome() {
        _ if is_allowed => TestCaseStatus::skipped(),
        Outcome::Passed => TestCaseStatus::success(),
        Outcome::Failed | Outcome::Hung => TestCaseStatus::non_success(NonSuccessKind::Failure),
        Outcome::NeverConnected | Outcome::NotFired => TestCaseStatus::skipped(),
    };
    status.set_message(format!("the command {}", run.ending())).set_description(faults);
    let mut case = TestCase::new(name, status);
    case.set_time(run.lasted);
    if run.outcome().is_failure() {
        case.set_system_out(String::from_iter(run.output.iter().map(|line| format!("{line}\n"))));
    }
    case
}
