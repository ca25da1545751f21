//! Watches that have missed changes.

use std::collections::BTreeSet;

use super::{
    ClientRange, Finding, FindingKind, MAX_EXAMINED, MAX_FINDINGS, contains, had_time_to_recover,
    range_of,
};
use crate::program_link::is_successful;
use crate::search::record::{Change, RunRecord};
use kvraft_chaos::client::Method;

fn watched_ranges(run: &RunRecord) -> impl Iterator<Item = ClientRange<'_>> {
    let watches = run.calls.iter().filter(|it| it.method == Method::Watch && it.error.is_none());
    watches.map(range_of).collect::<BTreeSet<_>>().into_iter().take(MAX_EXAMINED)
}

pub fn gaps(run: &RunRecord) -> Vec<Finding> {
    watched_ranges(run).filter_map(|range| gap(run, range)).take(MAX_FINDINGS).collect()
}

/// Finds a watch that began after changes which the client had neither received nor read.
fn gap(run: &RunRecord, range @ (client, key, _): ClientRange<'_>) -> Option<Finding> {
    let (mut seen, mut read): (Option<i64>, Option<i64>) = (None, None);
    // A client may also open its watch first, and then read what it has missed.
    let mut open_gap: Option<(i64, Finding)> = None;
    for call in run.calls.iter().filter(|it| it.client == client && contains(range_of(it), key)) {
        let is_same = range_of(call) == range;
        match call.method {
            Method::Watch if is_same && is_successful(call) => {
                // A first watch follows up on a read only if a fault has come between them.
                let (verb, before) = match seen.replace(call.revision) {
                    None => ("began", read.filter(|_| call.fault.is_some())),
                    seen => ("resumed", seen),
                };
                let Some(seen) = before else { continue };
                let later =
                    run.changes[run.changes.partition_point(|it| it.revision <= seen)..].iter();
                let mut missed = later.take_while(|it| it.revision <= call.revision);
                if let Some(first) = missed.find(|it| contains(range, &it.key)) {
                    let text = format!(
                        "{client} {verb} its watch of `{key}` with a gap from revision {} to {}, \
                         and missed a change of `{}`",
                        first.revision, call.revision, first.key
                    );
                    let micros = call.ended_micros;
                    let finding =
                        Finding { kind: FindingKind::WatchGap, text, suspicious: true, micros };
                    open_gap.get_or_insert((call.revision, finding));
                }
            }
            Method::WatchEvents if is_same => seen = seen.max(Some(call.revision)),
            Method::WatchCancel if is_same && call.error.is_none() => seen = None,
            Method::Range | Method::RangeStream | Method::Txn
                if !call.is_applied && is_successful(call) =>
            {
                read = Some(call.revision);
                seen = seen.map(|seen| seen.max(call.revision));
                open_gap.take_if(|(until, _)| call.revision >= *until);
            }
            _ => {}
        }
    }
    open_gap.map(|(_, finding)| finding)
}

/// Finds watches that stay behind until the end, although they keep up in the run without faults.
pub fn never_resumed(run: &RunRecord, reference: &RunRecord) -> Vec<Finding> {
    let is_followed = |range: &ClientRange<'_>| {
        // The reference may end before its last change has arrived.
        let last = reference.changes.last().map(|it| it.revision);
        reference.calls.iter().any(|it| it.method == Method::WatchEvents && range_of(it) == *range)
            && first_unseen(reference, *range).is_none_or(|it| Some(it.revision) == last)
    };
    let finding = |range @ (client, key, _): ClientRange<'_>| {
        let unseen = first_unseen(run, range).filter(|it| had_time_to_recover(run, it.micros))?;
        let text = format!(
            "the watch of {client} on `{key}` never resumed: {client} neither received nor read \
             the change at revision {}, or any later one",
            unseen.revision
        );
        Some(Finding {
            kind: FindingKind::WatchNeverResumed,
            text,
            suspicious: true,
            micros: unseen.micros,
        })
    };
    watched_ranges(run).filter(is_followed).filter_map(finding).take(MAX_FINDINGS).collect()
}

/// Returns the first change in the range that the client has not learned of, unless it has ended
/// its watch.
fn first_unseen<'r>(run: &'r RunRecord, range: ClientRange<'_>) -> Option<&'r Change> {
    let (client, key, _) = range;
    let has_faults_ended =
        run.faults.iter().all(|fault| fault.span.is_some_and(|(_, end)| end < run.ended_micros()));
    let (mut seen, mut read) = (None, None);
    for call in run.calls.iter().filter(|it| it.client == client && contains(range_of(it), key)) {
        // A fault only holds events back, and delivers them when it ends.
        let is_delivered =
            is_successful(call) || (call.method == Method::WatchEvents && has_faults_ended);
        match call.method {
            _ if !is_delivered => {}
            Method::Watch => seen = seen.max(Some(call.revision)),
            Method::WatchCancel => seen = None,
            _ => read = read.max(Some(call.revision)),
        }
    }
    let seen = seen?.max(read.unwrap_or_default());
    run.changes.iter().find(|it| it.revision > seen && contains(range, &it.key))
}
