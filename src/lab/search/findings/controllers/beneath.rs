//! Effects of a fault between the API server and the store, which all controllers share.

use std::collections::BTreeSet;

use super::finding;
use crate::findings::{Finding, FindingKind};
use crate::kubernetes::record::KubernetesRecord;
use crate::kubernetes::request::{self, has_server_failed};
use crate::kubernetes::resource::Resource;
use crate::record::{Change, RunRecord};
use kvraft_chaos::client::Method;
use kvraft_control::call_record::CallRecord;
use kvraft_text::units::short_duration;

pub fn find(run: &RunRecord, seen: &KubernetesRecord) -> Vec<Finding> {
    let calls = &seen.store_calls;
    let mut findings = Vec::from_iter(calls.iter().filter_map(|call| failed_write(run, call)));
    let changed = run.changes.iter().filter_map(|change| Resource::of_key(&change.key));
    for resource in BTreeSet::from_iter(changed) {
        findings.extend(lag(run, calls, &resource));
        findings.extend(missed_events(run, calls, &resource));
    }
    findings
}

/// Finds the longest time for which a fault has held back an event.
fn lag(run: &RunRecord, calls: &[CallRecord], resource: &Resource) -> Option<Finding> {
    let is_late = |call: &&CallRecord| {
        call.method == Method::WatchEvents && call.fault.is_some() && resource.concerns(call)
    };
    let delays = calls.iter().filter(is_late).filter_map(|call| {
        let index = run.changes.binary_search_by_key(&call.revision, |it| it.revision).ok()?;
        Some((&run.changes[index], run.changes[index].age_at(call.ended_micros)))
    });
    let (first, _) = delays.clone().next()?;
    let longest = short_duration(delays.map(|(_, delay)| delay).max()?);
    let text = format!("the watch of {resource} was {longest} behind");
    Some(finding(FindingKind::WatchBehind, text, first.micros))
}

/// Finds the changes between a compaction of the watch and the start of the next one.
fn missed_events(run: &RunRecord, calls: &[CallRecord], resource: &Resource) -> Vec<Finding> {
    let mut delivered = 0;
    let mut is_compacted = false;
    let mut gaps = Vec::new();
    for call in calls.iter().filter(|call| resource.concerns(call)) {
        match call.method {
            Method::WatchCancel => is_compacted |= call.fault.is_some(),
            Method::Watch | Method::WatchEvents => {
                if std::mem::take(&mut is_compacted) {
                    gaps.push(delivered + 1..=call.revision);
                }
                delivered = call.revision;
            }
            _ => {}
        }
    }
    if is_compacted {
        gaps.push(delivered + 1..=i64::MAX);
    }
    let is_missed = |change: &&Change| {
        resource.contains(&change.key) && gaps.iter().any(|gap| gap.contains(&change.revision))
    };
    let describe = |change: &Change| {
        let what = change.describe(resource);
        let text = format!("{what} was never delivered to the watches of {resource}");
        finding(FindingKind::EventNeverDelivered, text, change.micros)
    };
    run.changes.iter().filter(is_missed).map(describe).collect()
}

/// Finds the request that a fault of this call to the store has made fail.
fn failed_write(run: &RunRecord, call: &CallRecord) -> Option<Finding> {
    let key = call.keys.first().filter(|_| call.is_write && call.fault.is_some())?;
    let resource = Resource::of_key(key)?;
    let request = run.calls.iter().find(|request| {
        request.is_write
            && has_server_failed(request)
            && request::resource(request) == Some(resource.name())
            && (request.began_micros..=request.ended_micros).contains(&call.began_micros)
    })?;
    let (kind, effect) = if !call.is_applied {
        (FindingKind::WriteFailed, "and it had no effect")
    } else if call.is_lost && call.ended_micros <= request.ended_micros {
        (FindingKind::FailedWriteApplied, "but it had taken effect")
    } else {
        (FindingKind::FailedWriteApplied, "and it took effect later")
    };
    let CallRecord { client, method, .. } = request;
    let status = request.status?;
    let object = resource.object_of(key);
    let text =
        format!("{client} got {status} for its request to {method} {resource} {object}, {effect}");
    Some(finding(kind, text, request.ended_micros))
}
