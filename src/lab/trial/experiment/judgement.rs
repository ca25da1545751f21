//! The verdict on a trial's observations, and its report.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use super::parts::{Event, ExperimentError, Frontend};
use crate::known_bugs::{self, AcceptedBugs, BugMatches};
use crate::properties::{PropertyResult, properties};
use crate::report;
use crate::statistics::Statistics;
use crate::summary::Summary;
use crate::verdict::{TrialRecording, TrialResult};
use kvraft_checker::DEFAULT_MAX_STEPS;
use kvraft_checker::judge::Limits;
use kvraft_checker::store::{Details, Verdicts, check_history};

const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

/// Trial whose history was checked.
pub struct Judgement {
    pub record: TrialRecording,
    pub result: TrialResult,
    pub known_bugs: BugMatches,
    /// By the index of their subject.
    details: BTreeMap<usize, Details>,
    pub statistics: Statistics,
    pub properties: Vec<PropertyResult>,
    pub summary: Summary,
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

    /// Returns the report as one HTML page. `history` is the path of the history's file.
    pub fn report(&self, history: &str) -> String {
        let Judgement { record, result, known_bugs, details, statistics, .. } = self;
        report::page(record, result, known_bugs, details, statistics, history)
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
    let limits = Limits { steps: DEFAULT_MAX_STEPS, go_on: &mut go_on };
    let (verdict, known_bugs) = known_bugs::judge(&record, &verdicts, accepted, limits);
    let Verdicts { subjects, details } = verdicts;
    let result = TrialResult { subjects, verdict };
    let took = began.elapsed();
    let statistics = Statistics::of(&record);
    let properties = properties(record.history(), &result.subjects);
    let summary = Summary::of(&record, &result, &properties, &known_bugs);
    Judgement { record, result, known_bugs, details, statistics, properties, summary, took }
}
