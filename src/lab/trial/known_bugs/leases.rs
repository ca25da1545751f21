//! Leases that a deposed leader has revoked.
//!
//! The model reports each early end by itself, with the period in which the lease had to live. The
//! end matches a bug if a suspicious fault deposed a leader in that period.

use std::ops::RangeInclusive;
use std::time::Duration;

use crate::verdict::TrialRecording;
use kvraft_chaos::FaultKind;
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

/// Returns the bugs that explain the end of a lease that had to live for all of `lifetime`.
pub fn causes(
    record: &TrialRecording,
    lifetime: Period,
) -> impl Iterator<Item = &'static KnownBug> {
    let overlaps =
        move |period: Period| lifetime.start() <= period.end() && period.start() <= lifetime.end();
    let causes = CAUSES.into_iter();
    causes.filter(move |(_, kinds)| depositions(record, kinds).any(&overlaps)).map(|(bug, _)| bug)
}

/// Returns the periods of the faults of these kinds during which the leader changed.
fn depositions(record: &TrialRecording, kinds: &[FaultKind]) -> impl Iterator<Item = Period> {
    let faults = record.injected_faults.iter().filter(|fault| {
        fault.refused.is_none() && fault.kinds.iter().any(|kind| kinds.contains(kind))
    });
    let aftermath = AFTERMATH.as_nanos() as u64;
    let periods = faults.map(move |fault| fault.begun..=fault.ended.saturating_add(aftermath));
    // The first leadership is the one that the trial found.
    let changes = || record.leaderships.iter().skip(1);
    periods.filter(move |period| changes().any(|change| period.contains(&change.since)))
}
