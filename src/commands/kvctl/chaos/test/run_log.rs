//! Each run of `kvctl chaos test` as a line of progress, as JSON and as a case for JUnit.

use quick_junit::{NonSuccessKind, TestCase, TestCaseStatus, TestSuite};
use serde_json::{Value, json};

use super::wording;
use kvraft_cli::failure::Failure;
use kvraft_cli::output::{self, Format};
use kvraft_trial::search::{
    Assessment, FailureKind, Outcome, Progress, RunName, RunRecord, RunRequest, SearchOptions, Skip,
};

pub struct RunLog {
    format: Format,
    /// Test of the last run that was printed.
    test: Option<String>,
    pub json: Vec<Value>,
    pub suite: TestSuite,
}

impl RunLog {
    /// Prints the seed, if the search uses one.
    pub fn start(format: Format, options: &SearchOptions) -> Result<RunLog, Failure> {
        let log = RunLog { format, test: None, json: Vec::new(), suite: TestSuite::new("runs") };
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
            Progress::Listed { tests } => self.print(format!("tests in the suite: {tests}")),
            // The results name all tests without calls in one line.
            Progress::Ended { request, run, .. } if is_idle_test(request, run) => Ok(()),
            Progress::Skipped(Skip::NoCall) => Ok(()),
            Progress::Ended { request, run, failure, advice } => {
                let label = match (advice, failure) {
                    (Some(_), _) => " (see the advice below)".to_owned(),
                    (None, None | Some(FailureKind::Hang)) => String::new(),
                    (None, Some(kind)) => format!(" ({kind})"),
                };
                self.print_run(request, run, &label)
            }
            Progress::Counted { request, run, failure, assessment } => {
                self.add_counted(request, run, failure, assessment);
                match assessment {
                    Assessment::Unconfirmed(doubt) => {
                        self.print(format!("{} is unconfirmed: {doubt}", request.name))
                    }
                    Assessment::Accepted(_) => self.print("    a known failure".to_owned()),
                    _ => Ok(()),
                }
            }
            Progress::Skipped(skip) => self.print(format!("    skipped: {}", wording::skip(skip))),
        }
    }

    fn print_run(
        &mut self,
        request: &RunRequest,
        run: &RunRecord,
        label: &str,
    ) -> Result<(), Failure> {
        if self.test != request.scenario.test {
            self.test = request.scenario.test.clone();
            self.print(format!("\ntest {}", self.test.as_deref().unwrap_or_default()))?;
        }
        let mut details = String::new();
        if matches!(request.name, RunName::WithFaults { .. }) {
            details = fault_lines(run);
        }
        let results_error = run.results_error().filter(|_| run.exit_code.is_some());
        if let Some(error) = results_error.filter(|_| run.exit_code == Some(0)) {
            return self.print(format!("{}: no result, because {error}{details}", request.name));
        }
        details.extend(results_error.map(|error| format!("\n    {error}")));
        self.print(format!("{}: {}{label}{details}", request.name, run.ending()))
    }

    fn add_counted(
        &mut self,
        request: &RunRequest,
        run: &RunRecord,
        failure: Option<FailureKind>,
        assessment: &Assessment,
    ) {
        let test = &request.scenario.test;
        let assessment_name = match assessment {
            Assessment::NoFailure => None,
            Assessment::Allowed | Assessment::Advice => Some("allowed"),
            Assessment::Accepted(_) => Some("accepted"),
            Assessment::Unconfirmed(_) => Some("unconfirmed"),
            Assessment::Confirmed => Some("confirmed"),
        };
        self.json.push(json!({
            "name": request.name.to_string(), "test": test, "outcome": run.outcome(),
            "failure": failure, "standing": assessment_name, "exit_code": run.exit_code,
            "seconds": run.lasted.as_secs_f64(), "faults": run.faults,
        }));
        let mut status = match assessment {
            Assessment::Confirmed => TestCaseStatus::non_success(NonSuccessKind::Failure),
            Assessment::NoFailure if run.outcome() == Outcome::Passed => TestCaseStatus::success(),
            // The search only skips a single test that fails by itself.
            Assessment::NoFailure if run.outcome().is_failure() && test.is_none() => {
                TestCaseStatus::non_success(NonSuccessKind::Failure)
            }
            _ => TestCaseStatus::skipped(),
        };
        let remark = assessment_name.map_or(String::new(), |name| format!(" ({name})"));
        status.set_message(format!("the command {}{remark}", run.ending()));
        status.set_description(fault_lines(run));
        let mut case = TestCase::new(request.name.to_string(), status);
        case.set_time(run.lasted);
        if let Some(test) = test {
            case.set_classname(test);
        }
        if run.outcome().is_failure() {
            case.set_system_out(String::from_iter(run.output.iter().map(|it| format!("{it}\n"))));
        }
        self.suite.add_test_case(case);
    }

    /// Prints a line, unless the output is for a program.
    fn print(&self, line: String) -> Result<(), Failure> {
        if self.format == Format::Table { output::line(line) } else { Ok(()) }
    }
}

fn fault_lines(run: &RunRecord) -> String {
    run.faults.iter().map(|fault| format!("\n    {}", fault.what)).collect()
}

fn is_idle_test(request: &RunRequest, run: &RunRecord) -> bool {
    request.scenario.test.is_some() && run.outcome() == Outcome::NeverConnected
}
