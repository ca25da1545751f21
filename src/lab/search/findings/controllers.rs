//! Effects of a fault on controllers, in Kubernetes' words.
//!
//! A controller must cope with all of these, so none is suspicious. They explain a failure.

use std::collections::{BTreeMap, BTreeSet};

use super::{Finding, FindingKind, MAX_FINDINGS};
use crate::kubernetes::record::KubernetesRecord;
use crate::kubernetes::resource::Resource;
use crate::record::{Change, RunRecord};
use kvraft_chaos::client::Method;
use kvraft_control::call_record::CallRecord;
use kvraft_text::units::short_duration;

pub fn find(run: &RunRecord, seen: &KubernetesRecord, reference: &RunRecord) -> Vec<Finding> {
    let mut findings = Vec::new();
    let changed = run.changes.iter().filter_map(|change| Resource::of_key(&change.key));
    for resource in BTreeSet::from_iter(changed) {
        findings.extend(lag(run, &resource));
        findings.extend(missed_events(run, &resource).into_iter().take(MAX_FINDINGS));
    }
    findings.extend(failed_writes(run, seen).take(MAX_FINDINGS));
    findings.extend(surplus_objects(run, reference).into_iter().take(MAX_FINDINGS));
    findings
}

fn finding(kind: FindingKind, text: String, micros: u64) -> Finding {
    Finding { kind, text, suspicious: false, micros }
}

/// Finds the longest time for which a fault has held back an event.
fn lag(run: &RunRecord, resource: &Resource) -> Option<Finding> {
    let is_late = |call: &&CallRecord| {
        call.method == Method::WatchEvents && call.fault.is_some() && resource.concerns(call)
    };
    let delays = run.calls.iter().filter(is_late).filter_map(|call| {
        let index = run.changes.binary_search_by_key(&call.revision, |it| it.revision).ok()?;
        Some((&run.changes[index], run.changes[index].age_at(call.ended_micros)))
    });
    let (first, _) = delays.clone().next()?;
    let longest = short_duration(delays.map(|(_, delay)| delay).max()?);
    let text = format!("the watch of {resource} was {longest} behind");
    Some(finding(FindingKind::WatchBehind, text, first.micros))
}

/// Finds the changes between a compaction of the watch and the start of the next one.
fn missed_events(run: &RunRecord, resource: &Resource) -> Vec<Finding> {
    let mut delivered = 0;
    let mut is_compacted = false;
    let mut gaps = Vec::new();
    for call in run.calls.iter().filter(|call| resource.concerns(call)) {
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

/// Finds the requests that a fault has made fail.
fn failed_writes(run: &RunRecord, seen: &KubernetesRecord) -> impl Iterator<Item = Finding> {
    run.calls.iter().filter(|call| call.is_write && call.fault.is_some()).filter_map(|call| {
        let request = seen.request_of(call).filter(|request| request.has_server_failed())?;
        let key = call.keys.first()?;
        let resource = Resource::of_key(key)?;
        let (kind, effect) = match call.is_applied {
            true if call.is_lost && call.ended_micros <= request.ended_micros => {
                (FindingKind::FailedWriteApplied, "but it had taken effect")
            }
            true => (FindingKind::FailedWriteApplied, "and it took effect later"),
            false => (FindingKind::WriteFailed, "and it had no effect"),
        };
        let (user, verb, status) = (&request.user, &request.verb, request.status);
        let object = resource.object_of(key);
        let text =
            format!("{user} got {status} for its request to {verb} {resource} {object}, {effect}");
        Some(finding(kind, text, request.ended_micros))
    })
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
