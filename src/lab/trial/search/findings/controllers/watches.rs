//! Watches of a controller that were late, missed an event, or stopped.

use std::collections::BTreeMap;
use std::time::Duration;

use super::finding;
use crate::search::findings::{Finding, FindingKind, KEEPALIVE_MICROS, MAX_EXAMINED};
use crate::search::kubernetes::request::{begins_watch, describe_event, is_beside, key, resource};
use crate::search::kubernetes::resource::Resource;
use crate::search::kubernetes::silence::{Silence, silences};
use crate::search::record::RunRecord;
use kvraft_chaos::client::Method;
use kvraft_control::call_record::{CallRecord, ObjectChange};
use kvraft_text::units::short_duration;

/// Client and resource.
type WatchId<'r> = (&'r str, &'r str);

/// Returns the beginnings, events and ends of the watches.
fn by_watch(run: &RunRecord) -> BTreeMap<WatchId<'_>, Vec<&CallRecord>> {
    let mut watches = BTreeMap::<_, Vec<_>>::new();
    for call in &run.calls {
        let is_of_watch =
            matches!(call.method, Method::Watch | Method::WatchEvents | Method::WatchCancel);
        if let Some(resource) = resource(call).filter(|_| is_of_watch) {
            watches.entry((call.client.as_str(), resource)).or_default().push(call);
        }
    }
    watches
}

fn is_event(call: &CallRecord) -> bool {
    call.method == Method::WatchEvents
}

fn between(from: u64, to: u64) -> String {
    short_duration(Duration::from_micros(to.saturating_sub(from)))
}

/// Finds the longest time for which a fault has held back an event of each watch.
pub fn lags(run: &RunRecord) -> Vec<Finding> {
    let lag = |((client, resource), calls): (WatchId<'_>, Vec<&CallRecord>)| {
        let mut late =
            calls.into_iter().filter(|it| is_event(it) && it.fault.is_some() && !it.is_lost);
        let longest =
            late.clone().max_by_key(|it| it.ended_micros.saturating_sub(it.began_micros))?;
        let time = between(longest.began_micros, longest.ended_micros);
        let text = format!("the watch of {resource} was {time} behind for {client}");
        Some(finding(FindingKind::WatchBehind, text, late.next()?.began_micros))
    };
    by_watch(run).into_iter().filter_map(lag).collect()
}

/// Finds the events at which a fault has ended a watch, and the deletions between two watches.
pub fn missed_events(run: &RunRecord, reference: &RunRecord) -> Vec<Finding> {
    let usual = by_watch(reference);
    let mut findings = Vec::new();
    for (id @ (client, resource), calls) in by_watch(run) {
        let has_ended_watch = |event: &CallRecord| {
            let mut ends = calls.iter().filter(|it| it.method == Method::WatchCancel);
            ends.any(|end| end.fault == event.fault && !end.is_lost)
        };
        let lost = calls.iter().filter(|it| is_event(it) && it.is_lost && it.fault.is_some());
        let dropped = lost.take(MAX_EXAMINED).filter(|event| has_ended_watch(event));
        let mut missed = BTreeMap::from_iter(
            dropped.map(|it| (it.revision, (describe_event(it), it.began_micros))),
        );

        // A selector may hide any other change, but this watch does get deletions.
        let mut usual = usual.get(&id).into_iter().flatten();
        let gets_deletions = usual.any(|it| it.change == Some(ObjectChange::Deleted));
        for change in
            run.changes.iter().filter(|it| it.is_delete && gets_deletions).take(MAX_EXAMINED)
        {
            let Some(stored) = Resource::of_key(&change.key).filter(|it| it.name() == resource)
            else {
                continue;
            };
            let object = format!("{resource}/{}", stored.object_of(&change.key));
            if is_in_a_gap(run, &calls, &object, change.revision) {
                missed.entry(change.revision).or_insert((change.describe(&stored), change.micros));
            }
        }
        findings.extend(missed.into_values().map(|(what, micros)| {
            let text = format!("{what} was never delivered to {client}'s watch of {resource}");
            finding(FindingKind::EventNeverDelivered, text, micros)
        }));
    }
    findings
}

/// Returns true if a watch of `object` has begun before `revision`, and one that followed a fault
/// has begun after it, without that event between them.
fn is_in_a_gap(run: &RunRecord, calls: &[&CallRecord], object: &str, revision: i64) -> bool {
    let Some(hit) = run.first_hit() else { return false };
    let watches = || calls.iter().filter(|it| begins_watch(it) && object.starts_with(key(it)));
    watches().any(|watch| watch.revision < revision)
        && watches().any(|watch| watch.revision >= revision && watch.began_micros > hit)
        && !calls.iter().any(|it| is_event(it) && it.revision == revision && !it.is_lost)
}

/// Finds the watches whose connection was half-open.
pub fn silent(run: &RunRecord) -> Vec<Finding> {
    let explain = |silence: Silence<'_>| {
        let Silence { event, noticed_micros, deadline_micros, healed_micros } = silence;
        let watch = format!("{}'s watch of {}", event.client, resource(event)?);
        let time = between(event.ended_micros, noticed_micros.unwrap_or(healed_micros));
        if noticed_micros.is_some() || healed_micros < deadline_micros {
            let text = format!("{watch} was silent for {time}");
            return Some(finding(FindingKind::WatchBehind, text, event.ended_micros));
        }
        let what = describe_event(event);
        let text =
            format!("{watch} stayed silent for {time} and never resumed: {what} did not arrive");
        Some(Finding {
            suspicious: true,
            ..finding(FindingKind::WatchNeverResumed, text, event.ended_micros)
        })
    };
    silences(run).into_iter().filter_map(explain).collect()
}

/// Finds the watches that a service has not begun again in a failed run, long after their end.
pub fn abandoned(run: &RunRecord, reference: &RunRecord) -> Vec<Finding> {
    // A replica that has lost its election stops watching, and a test that passes shows no harm.
    let is_at_work = |client: &str| {
        !run.has_passed()
            && run.services.iter().any(|service| service == client)
            && run.service_exits.iter().all(|exit| exit.service != client)
    };
    let usual = by_watch(reference);
    let explain = |(id @ (client, resource), calls): (WatchId<'_>, Vec<&CallRecord>)| {
        let last = calls.iter().rfind(|call| !is_event(call))?;
        let is_usually_open = usual.get(&id).is_some_and(|calls| is_open(calls));
        let has_tried_since = run.calls.iter().any(|call| {
            is_beside(call, last) && !call.is_write && call.began_micros > last.ended_micros
        });
        let is_abandoned = is_at_work(client)
            && is_usually_open
            && !is_open(&calls)
            && !has_tried_since
            && last.ended_micros + KEEPALIVE_MICROS < run.ended_micros();
        let end = last.error.as_ref().map_or("it had ended".to_owned(), ToString::to_string);
        let text = format!("{client}'s watch of {resource} never resumed after {end}");
        let found = finding(FindingKind::WatchNeverResumed, text, last.ended_micros);
        is_abandoned.then_some(Finding { suspicious: true, ..found })
    };
    by_watch(run).into_iter().filter_map(explain).collect()
}

/// Returns true if more watches have begun than ended. A client knows of no end that was lost.
fn is_open(calls: &[&CallRecord]) -> bool {
    let ends = calls.iter().filter(|call| call.method == Method::WatchCancel && !call.is_lost);
    calls.iter().filter(|call| begins_watch(call)).count() > ends.count()
}
