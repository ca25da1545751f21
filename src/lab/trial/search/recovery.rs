//! The work that the faults of a run have broken, and its repetition by the program.

use std::collections::btree_map::{BTreeMap, Entry};
use std::time::Duration;

use crate::program_link::is_successful;
use crate::search::failed_calls::{FailedCall, failed_calls};
use crate::search::findings::lost_keys;
use crate::search::record::RunRecord;
use kvraft_chaos::client::Method;
use kvraft_control::call_record::CallRecord;
use kvraft_text::units::short_duration;

/// Number of retries that exceeds those of a program which then passes the error on.
const MANY_RETRIES: usize = 4;

/// Calls that can replace each other. A write counts as a put or as a deletion.
#[derive(PartialEq)]
struct Work(Method, String);

impl Work {
    /// Leaves out the last part of a key if it has a number, which a second attempt may change.
    fn new(method: Method, key: &str) -> Work {
        let name = key.rsplit('/').next().unwrap_or_default();
        let has_number = name.contains(|c: char| c.is_ascii_digit());
        Work(method, key[..key.len() - if has_number { name.len() } else { 0 }].to_owned())
    }

    fn of(call: &CallRecord) -> Work {
        let method = match call.method {
            Method::WatchEvents | Method::WatchCancel => Method::Watch,
            _ if call.is_deletion => Method::DeleteRange,
            _ if call.is_write => Method::Put,
            _ => call.method.clone(),
        };
        Work::new(method, call.keys.first().map_or("", String::as_str))
    }
}

/// A call that has failed, or a key that was lost with its lease.
struct Broken {
    work: Work,
    text: String,
    /// Times of the first failure and of the last.
    since_micros: u64,
    micros: u64,
    /// Number of retries that have failed too.
    retries: usize,
    has_remedy: bool,
}

/// Returns false for the calls that only keep or end a lease or a watch.
fn is_work(call: &CallRecord) -> bool {
    !matches!(call.method, Method::LeaseKeepAlive | Method::LeaseRevoke | Method::WatchCancel)
}

fn broken(run: &RunRecord) -> Vec<Broken> {
    let mut calls = BTreeMap::new();
    for FailedCall { call, has_remedy, .. } in failed_calls(run) {
        let micros = call.ended_micros;
        if !is_work(call) && call.method != Method::WatchCancel {
            continue;
        }
        match calls.entry((&call.client, &call.method, &call.keys)) {
            Entry::Vacant(entry) => {
                let first = Broken::new(Work::of(call), describe_failure(call), micros);
                entry.insert(Broken { has_remedy, ..first });
            }
            Entry::Occupied(mut entry) => {
                entry.get_mut().retries += 1;
                entry.get_mut().micros = micros;
            }
        }
    }
    let mut all = Vec::from_iter(calls.into_values());
    all.sort_by_key(|part| part.since_micros);
    all.extend(lost_keys(run).map(|(_, loss)| {
        let text = format!("`{}` was lost with its lease", loss.key);
        Broken::new(Work::new(Method::Put, &loss.key), text, loss.micros)
    }));
    all
}

fn describe_failure(call: &CallRecord) -> String {
    let method = if Work::of(call).0 == Method::Watch { &Method::Watch } else { &call.method };
    let keys = call.keys.first().map_or(String::new(), |key| format!(" of `{key}`"));
    let outcome = match &call.error {
        Some(error) => format!("failed ({error})"),
        None if call.is_applied => "took effect, but got no response".to_owned(),
        None => "got no response".to_owned(),
    };
    format!("{}'s {method}{keys} {outcome}", call.client)
}

/// Returns the calls that the store has served, with their times.
fn done(run: &RunRecord) -> impl Iterator<Item = (&CallRecord, u64)> {
    run.calls.iter().filter(|call| is_work(call)).filter_map(|call| match call.method {
        _ if is_successful(call) => Some((call, call.ended_micros)),
        // A cut delivers its events when it ends.
        Method::WatchEvents => Some((call, run.undisturbed_since())),
        _ => None,
    })
}

impl Broken {
    fn new(work: Work, text: String, micros: u64) -> Broken {
        Broken { work, text, since_micros: micros, micros, retries: 0, has_remedy: false }
    }

    fn repetition<'r>(&self, run: &'r RunRecord) -> Option<(&'r CallRecord, u64)> {
        done(run).find(|(call, micros)| *micros > self.micros && Work::of(call) == self.work)
    }
}

/// Returns true if the program has kept repeating a call that needs a new lease, token or node.
pub fn retries_in_vain(run: &RunRecord) -> bool {
    let is_hopeless = |part: &Broken| part.has_remedy && part.retries >= MANY_RETRIES;
    broken(run).iter().any(|part| is_hopeless(part) && part.repetition(run).is_none())
}

/// Returns the time after the test's failure at which the program has redone what was broken. An
/// outage breaks no single call, so after one, any new work counts.
pub fn time(run: &RunRecord, failure_micros: u64) -> Option<u64> {
    let broken = broken(run);
    // Work that went on while the test was waiting in vain is no recovery.
    let halfway = run.first_hit()?.midpoint(failure_micros);
    let ongoing = done(run).filter(|(_, micros)| (halfway..=failure_micros).contains(micros));
    let ongoing = Vec::from_iter(ongoing.map(|(call, _)| Work::of(call)));
    let is_needed = |work: Work| {
        (broken.is_empty() || broken.iter().any(|part| part.work == work))
            && !ongoing.contains(&work)
    };
    let (_, micros) =
        done(run).find(|(call, micros)| *micros > failure_micros && is_needed(Work::of(call)))?;
    broken.iter().all(|part| part.repetition(run).is_some()).then_some(micros)
}

/// Describes what a fault has broken, and what the program did about it.
pub fn describe(run: &RunRecord) -> Option<String> {
    let broken = broken(run);
    let part = broken.iter().find(|part| part.repetition(run).is_none()).or(broken.first())?;
    let until = |micros: u64| {
        short_duration(Duration::from_micros(micros.saturating_sub(part.since_micros)))
    };
    let reaction = match part.repetition(run) {
        Some((retry, _)) if retry.has_comparison_held == Some(false) => {
            "the comparison of its retry failed".to_owned()
        }
        Some((_, micros)) => format!("a new attempt succeeded {} later", until(micros)),
        None if part.retries > 1 => {
            format!("so did {} retries in {}", part.retries, until(part.micros))
        }
        None => format!("no new attempt succeeded in {}", until(run.ended_micros())),
    };
    Some(format!("{}, and {reaction}", part.text))
}
