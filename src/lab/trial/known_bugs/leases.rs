//! Leases that a deposed leader has revoked.
//!
//! The model reports each early end by itself. But the search reports one contradiction for a lease
//! with its keys, which may hide a second one. So it runs again, and this time the leases that
//! lived through a suspicious fault may end at any time after their last renewal. Only keys that
//! are then valid match the bug.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use crate::verdict::TrialRecording;
use kvraft_chaos::FaultKind;
use kvraft_checker::history::{Call, Found, History, Outcome};
use kvraft_checker::judge::{Limits, Subject, SubjectVerdict};
use kvraft_checker::store::{Form, Verdicts, check_history};
use kvraft_etcd_client::known_bugs::{KnownBug, PAUSED_LESSOR, STALLED_LESSOR};

/// Each bug with the kinds of fault that keep a leader from noticing its successor.
const CAUSES: [(&KnownBug, &[FaultKind]); 2] = [
    (&STALLED_LESSOR, &[FaultKind::DiskSlow, FaultKind::DiskSyncError, FaultKind::SlowCpu]),
    (&PAUSED_LESSOR, &[FaultKind::Pause]),
];

/// Time after a fault in which the old leader still acts, and its successor is observed.
const AFTERMATH: Duration = Duration::from_secs(2);

/// Period in nanoseconds of the trial.
type Period = RangeInclusive<u64>;

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

fn overlaps(periods: &[Period], from: u64, until: u64) -> bool {
    periods.iter().any(|period| from <= *period.end() && *period.start() <= until)
}

/// Returns the bugs that explain violated subjects completely, by the index of the subject.
pub fn explain(
    record: &TrialRecording,
    Verdicts { subjects, details }: &Verdicts,
    is_present: impl Fn(&KnownBug) -> bool,
    Limits { steps, go_on }: Limits<'_>,
) -> BTreeMap<usize, &'static KnownBug> {
    let mut explained = BTreeMap::new();
    for (bug, kinds) in CAUSES.into_iter().filter(|(bug, _)| is_present(bug)) {
        let periods = depositions(record, kinds);
        for (index, details) in details {
            if let Some(Form::EarlyEnd { from, until }) = details.form
                && overlaps(&periods, from, until)
            {
                explained.entry(*index).or_insert(bug);
            }
        }
        let leases = leases_during(record.history(), &periods);
        let is_candidate = |(index, subject): &(usize, &Subject)| {
            matches!(subject.verdict, SubjectVerdict::Violated(_))
                && !details.contains_key(index)
                && !explained.contains_key(index)
                && subject.keys.iter().any(|key| leases.contains(key))
        };
        let candidates: Vec<_> = subjects.iter().enumerate().filter(is_candidate).collect();
        if candidates.is_empty() {
            continue;
        }
        let relaxed = without_lifetimes(record.history(), &leases);
        let mut valid = check_history(&relaxed, Limits { steps, go_on }).subjects;
        valid.retain(|subject| subject.verdict == SubjectVerdict::Valid);
        for (index, subject) in candidates {
            if valid.iter().any(|it| it.keys == subject.keys) {
                explained.insert(index, bug);
            }
        }
    }
    explained
}

/// Returns the periods of the faults of these kinds during which the leader changed.
fn depositions(record: &TrialRecording, kinds: &[FaultKind]) -> Vec<Period> {
    let faults = record.injected_faults.iter();
    let faults = faults
        .filter(|it| it.refused.is_none() && it.kinds.iter().any(|kind| kinds.contains(kind)));
    let periods = faults.map(|it| it.begun..=it.ended.saturating_add(nanos(AFTERMATH)));
    // The first leadership is the one that the trial found.
    let changes = || record.leaderships.iter().skip(1);
    periods.filter(|period| changes().any(|it| period.contains(&it.since))).collect()
}

/// Returns the leases that had to live at some time in `periods`, as indexes of keys.
fn leases_during(history: &History, periods: &[Period]) -> BTreeSet<usize> {
    let mut lifetimes = BTreeMap::new();
    let mut leases = BTreeSet::new();
    for operation in &history.operations {
        match (&operation.call, &operation.outcome) {
            (Call::Grant(_), Outcome::Ok { found: Found::Life(lifetime), .. })
            | (Call::Grant(lifetime), Outcome::Ok { .. } | Outcome::Unknown) => {
                lifetimes.insert(operation.key, *lifetime);
            }
            (Call::KeepAlive, Outcome::Ok { .. }) => {}
            _ => continue,
        }
        let Some((from, lifetime)) = operation.called.time.zip(lifetimes.get(&operation.key))
        else {
            continue;
        };
        let until = from.saturating_add(nanos(*lifetime));
        if overlaps(periods, from, until) {
            leases.insert(operation.key);
        }
    }
    leases
}

/// Returns the operations of a history, in which `leases` promise no lifetime.
fn without_lifetimes(history: &History, leases: &BTreeSet<usize>) -> History {
    let mut relaxed = History { messages: Default::default(), ..history.clone() };
    for operation in relaxed.operations.iter_mut().filter(|it| leases.contains(&it.key)) {
        if let Call::Grant(lifetime) = &mut operation.call {
            *lifetime = Duration::ZERO;
        }
        if let Outcome::Ok { found: Found::Life(lifetime), .. } = &mut operation.outcome {
            *lifetime = Duration::ZERO;
        }
    }
    relaxed
}
