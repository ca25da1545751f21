//! Examination of a run with faults, before the search blames them for anything.
//!
//! Tests are flaky, and a search makes hundreds of runs. So a failure counts only if a fault has
//! fired, the test still passes without faults, and the failure comes again with them. Each sign of
//! flakiness raises the number of runs that must agree.

use std::time::Duration;

use super::{Halt, Next, Search, Step};
use crate::search::assessment::{Assessment, Doubt};
use crate::search::complaint::complaints;
use crate::search::findings::{Finding, FindingKind};
use crate::search::questions::FailureKind;
use crate::search::record::RunRecord;
use crate::search::reduction;
use crate::search::runner::{Progress, RunName, RunRequest, Runner};
use crate::search::shown_run::{Reproduced, ShownRun};
use kvraft_chaos::scenario::Scenario;

/// Number of repetitions that may pass before a failure counts as unconfirmed.
const ALLOWED_MISSES: u32 = 2;

/// Highest number of earlier doubts that raise the demands on a failure.
const MAX_DOUBTS: u32 = 4;

/// A failure that takes less time than this must come once more. Such a test makes many runs, and
/// so has many chances to fail twice by accident.
const SHORT_FAILURE: Duration = Duration::from_secs(2);

/// Time beyond its usual one after which a test has hung again.
const REPEATED_HANG: Duration = Duration::from_secs(5);

/// Run without faults that has failed.
type FailedControl = Option<(RunRequest, RunRecord)>;

impl<R: Runner> Search<'_, '_, R> {
    pub(super) async fn examine(
        &mut self,
        index: usize,
        request: RunRequest,
        run: RunRecord,
    ) -> Step<Next, R> {
        let mut shown = self.describe(index, &request, run);
        let failure = shown.failure;
        let mut failed_control = None;
        let judged = match failure {
            Some(kind) => self.judge_failure(&mut shown, kind, &mut failed_control).await,
            None => self.judge_findings(&mut shown, &mut failed_control).await,
        };
        // The run is worth keeping, even if its examination was interrupted.
        let assessment = match (&judged, failure) {
            (Ok(assessment), _) => assessment.clone(),
            (Err(_), Some(_)) => Assessment::Unconfirmed(Doubt::Unfinished),
            (Err(_), None) => Assessment::NoFailure,
        };
        let counted = self.count(&request, shown, &assessment);
        judged?;
        counted?;
        match failed_control {
            Some((request, run)) => Ok(self.take_failure_without_faults(index, request, run)?),
            None => Ok(self.next_after(index, failure, &assessment)),
        }
    }

    pub(super) fn count_unfinished(
        &mut self,
        index: usize,
        request: &RunRequest,
        run: RunRecord,
    ) -> Result<(), R::Error> {
        let shown = self.describe(index, request, run);
        let known = shown.failure.and_then(|kind| self.known_assessment(&shown, kind));
        let harmless = known.filter(|assessment| *assessment != Assessment::Confirmed);
        let assessment = harmless.unwrap_or(Assessment::Unconfirmed(Doubt::Unfinished));
        let reported = std::mem::take(&mut self.results.shown);
        let counted = self.count(request, shown, &assessment);
        self.results.shown = reported;
        counted
    }

    fn describe(&self, index: usize, request: &RunRequest, run: RunRecord) -> ShownRun {
        ShownRun {
            name: request.name.clone(),
            case: index,
            file: self.results.cases[index].file.clone(),
            scenario: request.scenario.clone(),
            findings: self.findings(index, &run),
            failure: self.cases[index].classify(&run),
            advice: self.cases[index].advice(&run),
            run,
            ..ShownRun::default()
        }
    }

    fn count(
        &mut self,
        request: &RunRequest,
        shown: ShownRun,
        assessment: &Assessment,
    ) -> Result<(), R::Error> {
        let counted = (self.show)(Progress::Counted {
            request,
            run: &shown.run,
            failure: shown.failure,
            assessment,
        });
        self.results.add(shown, assessment);
        counted
    }

    fn next_after(
        &mut self,
        index: usize,
        failure: Option<FailureKind>,
        assessment: &Assessment,
    ) -> Next {
        let options = self.results.options;
        let has_others = self.cases.len() > 1;
        let case = &mut self.cases[index];
        case.doubts += u32::from(matches!(assessment, Assessment::Unconfirmed(_)));
        // One bug is enough for a test, and the other tests can use its time.
        let is_bug = *assessment == Assessment::Confirmed && failure > Some(FailureKind::GaveUp);
        case.is_retired |= is_bug && has_others && case.planner.is_some();
        if *assessment != Assessment::Confirmed || options.keep_going {
            Next::Continue
        } else if options.has_given_faults {
            // A suite of scenarios reports on each of them.
            case.is_finished = true;
            Next::Continue
        } else if failure == Some(FailureKind::GaveUp) {
            Next::Continue
        } else {
            Next::Stop
        }
    }

    fn findings(&self, index: usize, run: &RunRecord) -> Vec<Finding> {
        self.cases[index].baseline.as_ref().map_or(Vec::new(), |baseline| baseline.findings(run))
    }

    async fn judge_failure(
        &mut self,
        shown: &mut ShownRun,
        kind: FailureKind,
        failed_control: &mut FailedControl,
    ) -> Step<Assessment, R> {
        if shown.run.has_fired()
            && let Some(assessment) = self.known_assessment(shown, kind)
        {
            return Ok(assessment);
        }
        // A test may fail by itself, for example at a file that its first run has left.
        *failed_control = self.control(shown.case, 1).await?;
        if failed_control.is_some() {
            return Ok(Assessment::Unconfirmed(Doubt::FailsWithoutFaults));
        }
        if !shown.run.has_fired() {
            return Ok(Assessment::Unconfirmed(Doubt::NeverFired));
        }
        shown.findings = self.findings(shown.case, &shown.run);
        if self.results.options.repeat == 0 {
            return Ok(Assessment::Confirmed);
        }

        let case = &self.cases[shown.case];
        let doubts = case.doubts.min(MAX_DOUBTS);
        let is_short = shown.run.own_time() < SHORT_FAILURE && kind != FailureKind::GaveUp;
        let needed = 1 + u32::from(is_short) + doubts / 2;
        let mut reproduced = Reproduced::default();
        while reproduced.failures < needed {
            if reproduced.runs - reproduced.failures > ALLOWED_MISSES {
                return Ok(Assessment::Unconfirmed(Doubt::NotRepeated));
            }
            let run = self
                .repeat(shown.case, &shown.scenario, kind, shown.may_recover(), &mut reproduced)
                .await?;
            shown.repeated_headlines.extend(run.map(|run| complaints(&run).remove(0).headline));
        }
        shown.reproduced = Some(reproduced);
        let misses = reproduced.runs - reproduced.failures;
        let controls = u32::from(is_short) + doubts + misses;
        *failed_control = self.control(shown.case, controls).await?;
        Ok(match failed_control {
            Some(_) => Assessment::Unconfirmed(Doubt::FailsWithoutFaults),
            None => Assessment::Confirmed,
        })
    }

    /// Returns the assessment of a failure that needs no further run.
    fn known_assessment(&self, shown: &ShownRun, kind: FailureKind) -> Option<Assessment> {
        let options = self.results.options;
        if shown.advice.is_some() {
            return Some(Assessment::Advice);
        }
        if options.allows(kind) {
            return Some(Assessment::Allowed);
        }
        if let Some(entries) = options.accepted.matching(&shown.observed()) {
            return Some(Assessment::Accepted(entries));
        }
        self.results
            .failures
            .has_like(&shown.group(shown.cause()?))
            .then_some(Assessment::Confirmed)
    }

    /// Removes the findings of a passed run that do not hold up.
    async fn judge_findings(
        &mut self,
        shown: &mut ShownRun,
        failed_control: &mut FailedControl,
    ) -> Step<Assessment, R> {
        let index = shown.case;
        let has_control = self.cases[index].baseline.as_ref().is_some_and(|it| it.has_control);
        // No run without faults loses a response.
        let may_be_usual =
            |finding: &Finding| finding.suspicious && finding.kind != FindingKind::AppliedTwice;
        if !has_control && shown.findings.iter().any(may_be_usual) {
            shown.findings.clear();
            *failed_control = self.control(index, 1).await?;
            if failed_control.is_some() {
                return Ok(Assessment::NoFailure);
            }
            shown.findings = self.findings(index, &shown.run);
        }
        let is_difference = |finding: &Finding| finding.kind == FindingKind::EndStateDiffers;
        if !shown.findings.iter().any(is_difference) {
            return Ok(Assessment::NoFailure);
        }
        // The services may still have been at work, or the run may differ by chance.
        shown.findings.retain(|finding| !is_difference(finding));
        let request = self.cases[index].request(RunName::CatchingUp, shown.scenario.clone());
        let run = self.run_aside(index, &request).await?;
        let difference = self.findings(index, &run).into_iter().find(is_difference);
        if let Some((difference, baseline)) = difference.zip(self.cases[index].baseline.as_mut()) {
            shown.findings.push(Finding { micros: shown.run.ended_micros(), ..difference });
            baseline.stop_comparing_end_states();
        }
        Ok(Assessment::NoFailure)
    }

    /// Makes and shows a run that does not count for the results.
    async fn run_aside(&mut self, index: usize, request: &RunRequest) -> Step<RunRecord, R> {
        let run = self.jobs.run_quietly(request).await?;
        if run.is_cut {
            return Err(Halt::TimeUp);
        }
        self.show_ended(index, request, &run)?;
        Ok(run)
    }

    /// Runs the test without faults `count` times, or until it fails.
    async fn control(&mut self, index: usize, count: u32) -> Step<FailedControl, R> {
        for _ in 0..count {
            let request = self.cases[index].request_without_faults(RunName::Control);
            let run = self.run_aside(index, &request).await?;
            if run.outcome().is_failure() {
                return Ok(Some((request, run)));
            }
            self.cases[index].baseline.iter_mut().for_each(|baseline| baseline.add_control(&run));
        }
        Ok(None)
    }

    /// Returns the repetition if it has failed again.
    async fn repeat(
        &mut self,
        index: usize,
        scenario: &Scenario,
        kind: FailureKind,
        may_recover: bool,
        reproduced: &mut Reproduced,
    ) -> Step<Option<RunRecord>, R> {
        let name = RunName::Repetition { number: reproduced.runs + 1 };
        let mut request = self.cases[index].request(name, scenario.clone());
        if !may_recover {
            request.hold = Duration::ZERO;
        }
        if let (FailureKind::Hang, Some(usual)) = (kind, &request.reference) {
            let faults: Duration = scenario.steps.iter().filter_map(|step| step.lasts).sum();
            request.timeout = request.timeout.min(usual.lasted * 2 + faults + REPEATED_HANG);
        }
        let run = self.run_aside(index, &request).await?;
        let has_failed = self.fails_alike(index, &run, kind);
        reproduced.runs += 1;
        reproduced.failures += u32::from(has_failed);
        Ok(has_failed.then_some(run))
    }

    /// Returns true if a fault has fired, and the run has failed as seriously as with `kind`. The
    /// same bug may show as a hang in one run, and as a wrong result in the next.
    fn fails_alike(&self, index: usize, run: &RunRecord, kind: FailureKind) -> bool {
        let has_given_up = |kind| kind == FailureKind::GaveUp;
        let failure = self.cases[index].classify(run);
        run.has_fired()
            && failure.is_some_and(|failure| has_given_up(failure) == has_given_up(kind))
            && self.cases[index].advice(run).is_none()
    }

    /// Removes the steps without which the shown failure still occurs, and repeats the rest.
    pub(super) async fn reduce(&mut self) -> Step<(), R> {
        let ShownRun { case, scenario, failure: Some(kind), .. } = &self.results.shown else {
            return Ok(());
        };
        let index = *case;
        let kind = *kind;
        let scenario = reduction::reduce(scenario.clone(), self).await?;
        let mut reproduced = self.results.shown.reproduced.unwrap_or_default();
        while reproduced.runs < self.results.options.repeat {
            let may_recover = self.results.shown.may_recover();
            self.repeat(index, &scenario, kind, may_recover, &mut reproduced).await?;
            self.results.shown.reproduced = Some(reproduced);
        }
        Ok(())
    }
}

impl<R: Runner> reduction::Runner for Search<'_, '_, R> {
    type Error = Halt<R::Error>;

    async fn fails_without(
        &mut self,
        removed: &kvraft_chaos::scenario::Step,
        smaller: &Scenario,
    ) -> Step<bool, R> {
        let index = self.results.shown.case;
        let name = RunName::Without { step: removed.text.clone() };
        let request = self.cases[index].request(name, smaller.clone());
        let run = self.run_aside(index, &request).await?;
        let kind = self.results.shown.failure;
        if !kind.is_some_and(|kind| self.fails_alike(index, &run, kind)) {
            return Ok(false);
        }
        let name = self.results.shown.name.clone();
        let reduced = ShownRun { name, ..self.describe(index, &request, run) };
        // The smaller scenario may show only a known failure.
        let is_new = self.results.options.accepted.matching(&reduced.observed()).is_none();
        if is_new {
            self.results.shown = reduced;
        }
        Ok(is_new)
    }
}
