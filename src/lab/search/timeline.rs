//! Entries of a report's timeline: the calls of clients, or the requests to an API server.

use std::time::Duration;

use crate::kubernetes::record::KubernetesRecord;
use crate::kubernetes::request;
use crate::kubernetes::resource::Resource;
use crate::record::RunRecord;
use kvraft_chaos::client::Method;
use kvraft_control::call_record::CallRecord;
use kvraft_text::units::short_duration;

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
    pub client: &'r str,
    pub began_micros: u64,
    pub ended_micros: u64,
    pub kind: EntryKind,
    pub text: String,
}

pub fn entries(run: &RunRecord) -> Vec<Entry<'_>> {
    match &run.kubernetes {
        Some(kubernetes) => of_controllers(run, kubernetes),
        None => run.calls.iter().map(of_call).collect(),
    }
}

fn of_call(call: &CallRecord) -> Entry<'_> {
    let kind = match call {
        CallRecord { fault: Some(_), .. } => EntryKind::Fault,
        CallRecord { error: Some(_), .. } => EntryKind::Fail,
        CallRecord { is_applied: true, .. } => EntryKind::Write,
        _ => EntryKind::Read,
    };
    let CallRecord { client, began_micros, ended_micros, .. } = call;
    let text = describe(call);
    Entry { client, began_micros: *began_micros, ended_micros: *ended_micros, kind, text }
}

/// Returns the requests and events, and those events of the store that the server got late.
fn of_controllers<'r>(run: &'r RunRecord, kubernetes: &'r KubernetesRecord) -> Vec<Entry<'r>> {
    let mut entries: Vec<_> = run.calls.iter().map(of_request).collect();
    for call in kubernetes
        .store_calls
        .iter()
        .filter(|it| it.method == Method::WatchEvents && it.fault.is_some())
    {
        let Some(change) = run.changes.iter().find(|it| it.revision == call.revision) else {
            continue;
        };
        let Some(resource) = Resource::of_key(&change.key) else { continue };
        let late = short_duration(change.age_at(call.ended_micros));
        let what = change.describe(&resource);
        let text = format!("the watch of {resource} got {what} {late} late");
        entries.push(Entry { text, ..of_call(call) });
    }
    entries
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
    let mut text = format!("{client}: {method} {}", call.keys.join(", "));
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
        None if call.ttl > 0 => format!("{} s to live", call.ttl),
        None if *method == Method::LeaseKeepAlive => "expired".to_owned(),
        None if *method == Method::Watch => format!("after revision {revision}"),
        None if call.is_write && !call.is_applied => "no change".to_owned(),
        None if *revision > 0 => format!("revision {revision}"),
        None => "ok".to_owned(),
    };
    let lost = if call.is_lost { ", response withheld" } else { "" };
    let took = Duration::from_micros(call.ended_micros.saturating_sub(call.began_micros));
    format!("{text} → {result}{lost} (node {node}, {})", short_duration(took))
}
