//! Entries of a report's timeline: the calls of clients, or the requests to an API server.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::search::failed_calls::FailedCall;
use crate::search::findings::lost_keys;
use crate::search::kubernetes::request;
use crate::search::record::RunRecord;
use kvraft_chaos::client::Method;
use kvraft_control::call_record::CallRecord;
use kvraft_text::units::short_duration;

const DECISIVE_CALLS: usize = 3;

/// Later kinds are drawn on top of earlier ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum EntryKind {
    Read,
    Write,
    Fail,
    Fault,
}

kvraft_text::impl_words!(EntryKind: Read = "read", Write = "write", Fail = "fail", Fault = "fault");

pub struct Entry<'r> {
    pub call: &'r CallRecord,
    pub began_micros: u64,
    pub ended_micros: u64,
    pub kind: EntryKind,
    pub text: String,
}

pub fn entries(run: &RunRecord) -> Vec<Entry<'_>> {
    run.calls.iter().map(if run.kubernetes.is_some() { of_request } else { of_call }).collect()
}

/// Returns a line for each of the few calls that explain a failure: the first one that a fault has
/// met, the one of a finding at `found_micros`, and those with the same keys or a lost lease.
pub fn decisive_calls(run: &RunRecord, found_micros: Option<u64>) -> Vec<String> {
    let Some(hit) = run.first_hit() else { return Vec::new() };
    let end = run.first_failure.micros.unwrap_or(u64::MAX);
    let lost_lease = lost_keys(run).next().map(|(lease, _)| lease);
    let mut entries = entries(run);
    entries.retain(|&Entry { call, .. }| {
        (hit..=end).contains(&call.ended_micros)
            || (call.is_applied && Some(call.lease) == lost_lease)
    });
    let is_hit = |call: &&CallRecord| call.fault.is_some() || FailedCall::of(run, call).is_some();
    let met = entries.iter().map(|entry| entry.call).find(is_hit);
    // The record learns of a change shortly before or after the end of its call.
    let found = found_micros.and_then(|micros| {
        let calls = entries
            .iter()
            .map(|entry| entry.call)
            .filter(|call| call.method != Method::WatchEvents);
        calls.min_by_key(|call| call.ended_micros.abs_diff(micros))
    });
    let mut seen = BTreeSet::new();
    entries.sort_by_cached_key(|&Entry { call, .. }| {
        let is_decisive = [met, found].into_iter().flatten().any(|other| std::ptr::eq(other, call));
        let outcome = (&call.error, call.is_lost, call.has_comparison_held, call.ttl);
        let is_new = seen.insert((&call.client, &call.method, &call.keys, outcome));
        let is_related =
            met.is_some_and(|met| met.keys == call.keys) || Some(call.lease) == lost_lease;
        (!is_decisive, !is_new, !is_related, call.ttl > 0)
    });
    entries.truncate(DECISIVE_CALLS);
    entries.sort_by_key(|entry| entry.ended_micros);
    let line = |entry: Entry<'_>| {
        format!("{:.2}s {}", run.offset(entry.ended_micros).as_secs_f64(), entry.text)
    };
    entries.into_iter().map(line).collect()
}

fn of_call(call: &CallRecord) -> Entry<'_> {
    let kind = match call {
        CallRecord { fault: Some(_), .. } => EntryKind::Fault,
        CallRecord { error: Some(_), .. } => EntryKind::Fail,
        CallRecord { is_applied: true, .. } => EntryKind::Write,
        _ => EntryKind::Read,
    };
    let CallRecord { began_micros, ended_micros, .. } = *call;
    Entry { call, began_micros, ended_micros, kind, text: describe(call) }
}

fn of_request(call: &CallRecord) -> Entry<'_> {
    let took =
        short_duration(Duration::from_micros(call.ended_micros.saturating_sub(call.began_micros)));
    let request = request::describe(call);
    let answer = call.status.map_or("no answer".to_owned(), |status| status.to_string());
    let resource = request::key(call).split('/').next().unwrap_or_default();
    let what = match call.method {
        Method::WatchEvents => {
            let event = format!("the watch of {resource}");
            let change = request::describe_event(call);
            match call {
                CallRecord { is_lost: true, .. } => format!("{event} did not get {change}"),
                CallRecord { fault: Some(_), .. } => format!("{event} got {change} {took} late"),
                _ => format!("{event} got {change}"),
            }
        }
        Method::WatchCancel if call.is_lost => {
            format!("the end of the watch of {resource} did not arrive")
        }
        Method::WatchCancel if call.status.is_some() => {
            format!("the watch of {resource} ended with {answer}")
        }
        Method::WatchCancel => format!("the watch of {resource} ended"),
        _ if call.is_lost && call.is_applied => {
            format!("{request} → {answer}, applied, response withheld ({took})")
        }
        _ => format!("{request} → {answer} ({took})"),
    };
    let mut entry = Entry { text: format!("{}: {what}", call.client), ..of_call(call) };
    if call.method == Method::WatchCancel {
        // Its record spans the whole watch.
        entry.began_micros = entry.ended_micros;
    }
    entry
}

fn describe(call: &CallRecord) -> String {
    let CallRecord { client, method, node, revision, .. } = call;
    let mut text = format!("{client}: {method} {}", call.keys.join(", ")).trim_end().to_owned();
    if !call.range_end.is_empty() {
        text += "…";
    }
    if !call.values.is_empty() {
        text += &format!(" = {}", call.values.join(", "));
    }
    if call.lease != 0 {
        text += &format!(" lease {:x}", call.lease);
    }
    let result = match &call.error {
        Some(error) => error.clone(),
        None if call.is_applied && call.is_deletion => format!("deleted at revision {revision}"),
        None if call.ttl > 0 => format!("{} s to live", call.ttl),
        None if *method == Method::LeaseKeepAlive => "expired".to_owned(),
        None if *method == Method::Watch => format!("after revision {revision}"),
        None if call.is_write && !call.is_applied => "no change".to_owned(),
        None if *revision > 0 => format!("revision {revision}"),
        None => "ok".to_owned(),
    };
    let lost = if call.is_lost { ", response withheld" } else { "" };
    let took = Duration::from_micros(call.ended_micros.saturating_sub(call.began_micros));
    let comparison = match call.has_comparison_held {
        Some(true) => "comparison held, ",
        Some(false) => "comparison failed, ",
        None => "",
    };
    format!("{text} → {comparison}{result}{lost} (node {node}, {})", short_duration(took))
}
