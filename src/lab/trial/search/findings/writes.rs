//! Writes that took effect twice.

use std::collections::BTreeSet;

use super::{Finding, FindingKind, MAX_EXAMINED, MAX_FINDINGS, range_of};
use crate::search::record::RunRecord;
use kvraft_chaos::client::Method;
use kvraft_control::call_record::CallRecord;

pub fn repetitions(run: &RunRecord, reference: &RunRecord) -> Vec<Finding> {
    let lost = run.calls.iter().filter(|call| call.is_applied && call.is_lost).take(MAX_EXAMINED);
    let unusual = lost.filter(|call| !is_repeated_anyway(run, reference, call));
    unusual.filter_map(|call| repetition(run, call)).take(MAX_FINDINGS).collect()
}

/// Returns true if the program repeats such a request just as often without faults, as when two
/// tests write the same fixture. Fingerprints compare only within a run.
fn is_repeated_anyway(run: &RunRecord, reference: &RunRecord, lost: &CallRecord) -> bool {
    let repeats = |run: &RunRecord| {
        let alike = run.calls.iter().filter(|it| it.is_applied && is_like(it, lost));
        alike.clone().count() - BTreeSet::from_iter(alike.map(|it| it.fingerprint)).len()
    };
    (1..=repeats(reference)).contains(&repeats(run))
}

fn is_like(call: &CallRecord, other: &CallRecord) -> bool {
    (&call.client, &call.method, &call.keys) == (&other.client, &other.method, &other.keys)
        && call.is_deletion == other.is_deletion
}

fn repetition(run: &RunRecord, lost: &CallRecord) -> Option<Finding> {
    let is_alike =
        |it: &&CallRecord| is_like(it, lost) && it.is_applied && it.revision != lost.revision;
    // A repeated campaign or lock finds its key, and writes nothing.
    if matches!(lost.method, Method::Lock | Method::Campaign) {
        return None;
    }
    let again = run.calls.iter().filter(is_alike).find(|it| it.began_micros > lost.began_micros)?;
    let is_same = again.fingerprint == lost.fingerprint;
    // A heartbeat sends the same request again and again.
    let copies = run.calls.iter().filter(is_alike).filter(|it| it.fingerprint == lost.fingerprint);
    let suspicious = is_same && copies.count() == 1 && lost.lease == 0;
    let (client, key, _) = range_of(lost);
    let first = lost.revision;
    let second = again.revision;
    let conclusion = match is_same {
        true => format!("the same request was applied twice, also at revision {second}"),
        false => format!("it wrote that key again at revision {second}"),
    };
    let text = format!(
        "{client} got no response to its write of `{key}` at revision {first}; {conclusion}"
    );
    let micros = again.ended_micros.max(lost.ended_micros);
    Some(Finding { kind: FindingKind::AppliedTwice, text, suspicious, micros })
}
