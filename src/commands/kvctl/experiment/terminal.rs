//! Progress and errors of an experiment on the terminal.

use std::cell::RefCell;
use std::time::Duration;

use super::verdict::junit;
use crate::check::render::write_junit;
use kvraft_cli::Global;
use kvraft_cli::common::interrupt::Interrupt;
use kvraft_cli::common::output_files::{self, FileKind, OutputFiles};
use kvraft_cli::failure::{Exit, Failure};
use kvraft_cli::output::{self, Format, Progress};
use kvraft_text::advice::Command;
use kvraft_trial::experiment::judgement::Judgement;
use kvraft_trial::experiment::{
    Event, Experiment, ExperimentError, Faults, Frontend, Load, Observed,
};
use kvraft_trial::known_bugs::AcceptedBugs;
use kvraft_trial::{TrialRecording, report};

/// Text of the spinner, for a summary of the faults so far.
type RunningText<'a> = Box<dyn Fn(Option<String>) -> String + 'a>;

/// Words with which a command describes its experiment. The default is silent.
#[derive(Default)]
pub struct Wording<'a> {
    /// Heading of the reports.
    pub command: &'a str,
    pub running: Option<RunningText<'a>>,
    /// Text of the spinner after the faults.
    pub ending: Option<&'static str>,
    /// True to print the steps of a scenario as they happen.
    pub prints_steps: bool,
    /// Message after an interrupt that prevents a verdict.
    pub cancelled: Option<&'static str>,
    /// False if the command never injects faults.
    pub has_faults: bool,
}

pub struct Terminal<'a> {
    global: &'a Global,
    wording: Wording<'a>,
    files: Option<&'a OutputFiles>,
    accepted: AcceptedBugs,
    progress: RefCell<Option<Progress>>,
    /// Reason of an [`ExperimentError::Output`].
    failure: RefCell<Option<Failure>>,
}

impl<'a> Terminal<'a> {
    pub fn new(
        global: &'a Global,
        wording: Wording<'a>,
        files: Option<&'a OutputFiles>,
    ) -> Terminal<'a> {
        Terminal {
            global,
            wording,
            files,
            accepted: AcceptedBugs::new(),
            progress: RefCell::default(),
            failure: RefCell::default(),
        }
    }

    /// Leaves known bugs out of the verdict.
    #[must_use]
    pub fn accepting(self, accepted: AcceptedBugs) -> Terminal<'a> {
        Terminal { accepted, ..self }
    }

    /// Runs an experiment up to its observations.
    pub async fn run<L: Load, F: Faults>(
        &self,
        experiment: Experiment<'_, L, F>,
        interrupt: &mut Interrupt,
    ) -> Result<Observed<L, F>, Failure> {
        self.end_stage(experiment.run(self, async || interrupt.signalled().await).await)
    }

    /// Checks the history, and writes the reports.
    pub async fn judge(
        &self,
        record: TrialRecording,
        timeout: Duration,
        interrupt: &mut Interrupt,
    ) -> Result<Judgement, Failure> {
        let judgement = self.check(record, timeout, interrupt).await?;
        self.write_reports(&judgement)?;
        Ok(judgement)
    }

    /// Checks the history, for a caller that adds to the verdict before the reports.
    pub async fn check(
        &self,
        record: TrialRecording,
        timeout: Duration,
        interrupt: &mut Interrupt,
    ) -> Result<Judgement, Failure> {
        let accepted = self.accepted.clone();
        let judged =
            Judgement::of(record, accepted, timeout, self, async || interrupt.signalled().await);
        self.end_stage(judged.await)
    }

    pub fn write_reports(&self, judgement: &Judgement) -> Result<(), Failure> {
        let Some(files) = self.files else { return Ok(()) };
        if let Some(path) = &files.junit {
            write_junit(&junit::report(judgement, self.wording.command), path)?;
        }
        let page =
            report::page(judgement, self.wording.command, &files.history.display().to_string());
        output_files::write(&files.report, FileKind::Report, &page)
    }

    /// Removes the progress line, and explains an error.
    pub fn end_stage<T>(&self, outcome: Result<T, ExperimentError>) -> Result<T, Failure> {
        self.progress.take();
        outcome.map_err(|error| match error {
            ExperimentError::Cancelled => {
                Failure::new(Exit::Interrupted, self.wording.cancelled.unwrap_or("interrupted"))
            }
            ExperimentError::Unchecked => self.unchecked(),
            ExperimentError::Overrun { .. } => self.overrun(&error),
            ExperimentError::Trial(failure) => failure,
            ExperimentError::Launch(error) => error.into(),
            error => self.failure.take().unwrap_or_else(|| Failure::failed(error.to_string())),
        })
    }

    fn overrun(&self, error: &ExperimentError) -> Failure {
        let mut failure = Failure::new(Exit::Undecided, error.to_string());
        if self.wording.has_faults {
            failure = failure.suggest("look for faults", self.global.command("chaos status"));
        }
        let Some(files) = self.files else { return failure };
        failure.suggest("check the recorded history", Command::kvctl("check").path(&files.history))
    }

    /// Creates the failure for a user who leaves before the verdict.
    fn unchecked(&self) -> Failure {
        let Some(files) = self.files else { return Failure::new(Exit::Interrupted, "interrupted") };
        let what = match self.wording.has_faults {
            true => format!(
                "interrupted; no more faults will begin ({}), and nothing was checked",
                self.global.command("chaos status")
            ),
            false => ExperimentError::Unchecked.to_string(),
        };
        Failure::new(Exit::Interrupted, what)
            .suggest("check the recorded history", Command::kvctl("check").path(&files.history))
    }

    fn spin(&self, text: impl Into<String>) {
        self.progress.borrow_mut().get_or_insert_with(|| Progress::spinner("")).message(text);
    }
}

impl Frontend for Terminal<'_> {
    fn show(&self, event: Event<'_>) -> Result<(), ExperimentError> {
        match event {
            Event::Running { faults } => {
                if let Some(running) = &self.wording.running {
                    self.spin(running(faults));
                }
            }
            Event::Message((at, what)) => {
                if self.wording.prints_steps
                    && self.global.output == Format::Table
                    && let Err(failure) =
                        output::line(format!("{:>8.3} s  {what}", at.as_secs_f64()))
                {
                    self.failure.replace(Some(failure));
                    return Err(ExperimentError::Output);
                }
            }
            Event::Ending => {
                if let Some(ending) = self.wording.ending {
                    self.spin(ending);
                }
            }
            Event::Checking { done, keys } => {
                let start = || Progress::count("checking keys", keys as u64);
                self.progress.borrow_mut().get_or_insert_with(start).position(done as u64);
            }
            Event::SupervisorReplaced => {
                output::note("the supervisor was gone; a new one has adopted the nodes");
            }
            Event::SupervisorLost(error) => {
                output::warn(format!(
                    "the supervisor is gone, and a new one failed to start: {error}"
                ));
            }
            Event::ClusterGone => output::warn("the cluster was taken down during the run"),
        }
        Ok(())
    }
}
