//! Effects of a fault on controllers, in Kubernetes' words.
//!
//! A controller must cope with most of these, so they only explain a failure. It is suspicious that
//! a watch never resumes, or that a former leader still writes.

mod leaders;
mod watches;

use std::collections::BTreeMap;

use super::{Finding, FindingKind, MAX_FINDINGS};
use crate::search::kubernetes::request::{describe, resource};
use crate::search::kubernetes::resource::Resource;
use crate::search::record::{Change, RunRecord};
use kvraft_control::call_record::CallRecord;

pub fn find(run: &RunRecord, reference: &RunRecord) -> Vec<Finding> {
    let patterns = [
        watches::lags(run),
        watches::missed_events(run, reference),
        watches::silent(run),
        watches::abandoned(run, reference),
        leaders::overlaps(run, reference),
        failed_writes(run),
        surplus_objects(run, reference),
    ];
    patterns.into_iter().flat_map(|findings| findings.into_iter().take(MAX_FINDINGS)).collect()
}

fn finding(kind: FindingKind, text: String, micros: u64) -> Finding {
    Finding { kind, text, suspicious: false, micros }
}

/// Finds the writes that a fault has made fail.
fn failed_writes(run: &RunRecord) -> Vec<Finding> {
    let hit = || {
        run.calls.iter().filter(|it| it.is_write && it.fault.is_some() && resource(it).is_some())
    };
    let explain = |write: &CallRecord| {
        let is_sent_late = |later: &CallRecord| {
            let is_same = later.fault == write.fault && later.fingerprint == write.fingerprint;
            is_same && later.is_applied && later.is_lost
        };
        let (kind, effect) = if write.is_applied {
            (FindingKind::FailedWriteApplied, "but it had taken effect")
        } else if hit().any(is_sent_late) {
            (FindingKind::FailedWriteApplied, "and it took effect later")
        } else {
            (FindingKind::WriteFailed, "and it had no effect")
        };
        let answer = write.status.map_or("no answer".to_owned(), |status| status.to_string());
        let text = format!(
            "{} got {answer} for its request to {}, {effect}",
            write.client,
            describe(write)
        );
        finding(kind, text, write.ended_micros)
    };
    // No client sees the status with which the server refuses a held write.
    let is_failed =
        |write: &&CallRecord| write.error.is_some() && (write.is_applied || !write.is_lost);
    hit().filter(is_failed).take(MAX_FINDINGS).map(explain).collect()
}

/// Returns the creations of objects with generated names, by their resource and stable name.
fn generated(run: &RunRecord) -> BTreeMap<(Resource, String), Vec<&Change>> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    let Some(seen) = &run.kubernetes else { return groups };
    for change in run.changes.iter().filter(|it| it.is_create && seen.has_generated_name(&it.key)) {
        if let Some(resource) = Resource::of_key(&change.key) {
            let name = seen.stable_name(&resource, &change.key);
            groups.entry((resource, name)).or_default().push(change);
        }
    }
    groups
}

/// Finds objects of which more were created than without faults.
fn surplus_objects(run: &RunRecord, reference: &RunRecord) -> Vec<Finding> {
    let usual = generated(reference);
    let surplus = |(group, created): ((Resource, String), Vec<&Change>)| {
        let usual = usual.get(&group)?.len();
        let (resource, name) = group;
        let count = created.len();
        let text = format!("{count} {resource} {name} were created, and {usual} without faults");
        Some(finding(FindingKind::SurplusObject, text, created.get(usual)?.micros))
    };
    generated(run).into_iter().filter_map(surplus).collect()
}
