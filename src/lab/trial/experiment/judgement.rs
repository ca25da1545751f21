//! The verdict on a trial's observations, and on a scenario's expectations.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use super::parts::{Event, ExperimentError, Frontend};
use crate::known_bugs::{self, AcceptedBugs, BugMatches};
use crate::properties::{PropertyResult, properties};
use crate::scenario_summary::ScenarioSummary;
use crate::statistics::Statistics;
use crate::summary::Summary;
use crate::verdict::{TrialRecording, TrialResult, TrialVerdict};
use kvraft_chaos::scenario::{ExpectationResult, Finding};
use kvraft_checker::DEFAULT_MAX_STEPS;
use kvraft_checker::judge::Limits;
use kvraft_checker::store::check_history;

const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

/// Trial whose history was checked.
pub struct Judgement {
    pub record: TrialRecording,
    pub result: TrialResult,
    pub known_bugs: BugMatches,
    pub statistics: Statistics,
    pub properties: Vec<PropertyResult>,
    pub summary: Summary,
    /// Results of a scenario's expectations. The verdict includes them.
    pub findings: Vec<Finding>,
    pub(crate) scenario: Option<ScenarioSummary>,
    /// Time that the check took.
    pub took: Duration,
}

impl Judgement {
    /// Checks the history in its own thread. Keys that are not checked within `timeout`, or before
    /// an interrupt, remain unknown.
    pub async fn of(
        record: TrialRecording,
        accepted: AcceptedBugs,
        timeout: Duration,
        frontend: &impl Frontend,
        mut interrupt: impl AsyncFnMut(),
    ) -> Result<Judgement, ExperimentError> {
        let keys = record.history().keys.len();
        let progress = Arc::new(Progress::default());
        let shared = Arc::clone(&progress);
        let mut work =
            tokio::task::spawn_blocking(move || judge(record, &accepted, timeout, &shared));
        let mut tick = tokio::time::interval(PROGRESS_INTERVAL);
        loop {
            tokio::select! {
                judged = &mut work => return judged.map_err(ExperimentError::Checker),
                _ = tick.tick() => {
                    let done = progress.done.load(Ordering::Relaxed);
                    frontend.show(Event::Checking { done, keys })?;
                }
                () = interrupt() => progress.must_stop.store(true, Ordering::Relaxed),
            }
        }
    }

    pub(crate) fn new(
        record: TrialRecording,
        result: TrialResult,
        known_bugs: BugMatches,
        took: Duration,
    ) -> Judgement {
        let statistics = Statistics::of(&record);
        let properties = properties(record.history(), &result.subjects);
        Judgement {
            summary: Summary::of(&record, &result, &properties, &known_bugs),
            findings: Vec::new(),
            scenario: None,
            record,
            result,
            known_bugs,
            statistics,
            properties,
            took,
        }
    }

    /// One broken expectation is a violation, and an unknown result is never valid.
    pub fn add_finding(&mut self, finding: Finding) {
        let Finding { text, measured, .. } = &finding;
        match finding.held {
            ExpectationResult::Yes => {}
            ExpectationResult::No => {
                self.worsen(TrialVerdict::Violation, format!("`{text}` did not hold: {measured}"));
            }
            ExpectationResult::Unknown => {
                let reason = format!("`{text}` could not be checked: {measured}");
                self.worsen(TrialVerdict::Unknown, reason);
            }
        }
        self.findings.push(finding);
    }

    /// Keeps the worse verdict. Of two equal ones, the earlier keeps its reason.
    pub(crate) fn worsen(&mut self, verdict: TrialVerdict, reason: String) {
        if verdict > self.result.verdict {
            self.result.verdict = verdict;
            self.summary.reason = Some(reason);
        }
    }
}

#[derive(Default)]
struct Progress {
    done: AtomicUsize,
    must_stop: AtomicBool,
}

fn judge(
    record: TrialRecording,
    accepted: &AcceptedBugs,
    timeout: Duration,
    progress: &Progress,
) -> Judgement {
    let began = Instant::now();
    let mut go_on = |keys| {
        progress.done.store(keys, Ordering::Relaxed);
        began.elapsed() < timeout && !progress.must_stop.load(Ordering::Relaxed)
    };
    let limits = Limits { steps: DEFAULT_MAX_STEPS, go_on: &mut go_on };
    let verdicts = check_history(record.history(), limits);
    let (verdict, known_bugs) = known_bugs::judge(&record, &verdicts, accepted);
    let result = TrialResult { subjects: verdicts.subjects, verdict };
    Judgement::new(record, result, known_bugs, began.elapsed())
}
