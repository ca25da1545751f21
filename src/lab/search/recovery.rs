//! The work that the faults of a run have broken, and its repetition by the program.

use crate::failed_calls::{FailedCall, own_calls};
use crate::findings::lost_keys;
use crate::record::RunRecord;
use kvraft_chaos::client::Method;
use kvraft_control::call_record::CallRecord;
use kvraft_trial::program_link::is_successful;

/// Calls that can replace each other. All writes count as puts.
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
            _ if call.is_write => Method::Put,
            _ => call.method.clone(),
        };
        Work::new(method, call.keys.first().map_or("", String::as_str))
    }
}

/// A call that has failed, or a key that was lost with its lease.
struct Broken {
    work: Work,
    micros: u64,
    text: String,
}

/// Returns false for the calls that only keep or end what the program has.
pub fn is_work(call: &CallRecord) -> bool {
    !matches!(call.method, Method::LeaseKeepAlive | Method::LeaseRevoke | Method::WatchCancel)
}

fn broken(run: &RunRecord) -> Vec<Broken> {
    let failed = own_calls(run).filter(|call| FailedCall::of(run, call).is_some());
    let failed = failed.filter(|call| is_work(call) || call.method == Method::WatchCancel);
    let calls = failed.map(|call| {
        let work = Work::of(call);
        let method = if work.0 == Method::Watch { &work.0 } else { &call.method };
        let keys = call.keys.first().map_or(String::new(), |key| format!(" of `{key}`"));
        let error = call.error.as_deref().unwrap_or("no response");
        let text = format!("{}'s {method}{keys} failed ({error})", call.client);
        Broken { work, micros: call.ended_micros, text }
    });
    let keys = lost_keys(run).map(|(_, loss)| Broken {
        work: Work::new(Method::Put, &loss.key),
        micros: loss.micros,
        text: format!("`{}` was lost with its lease", loss.key),
    });
    calls.chain(keys).collect()
}

/// Returns the work that the store has done for the program, with its times.
fn done(run: &RunRecord) -> impl Iterator<Item = (Work, u64)> {
    run.calls.iter().filter(|call| is_work(call)).filter_map(|call| match call.method {
        _ if is_successful(call) => Some((Work::of(call), call.ended_micros)),
        // A cut delivers its events when it ends.
        Method::WatchEvents => Some((Work::of(call), run.undisturbed_since())),
        _ => None,
    })
}

impl Broken {
    fn is_redone(&self, run: &RunRecord) -> bool {
        done(run).any(|(work, micros)| work == self.work && micros > self.micros)
    }
}

/// Returns the time after the test's failure at which the program has redone what was broken. An
/// outage breaks no single call, so after one, any new work counts.
pub fn time(run: &RunRecord, failure_micros: u64) -> Option<u64> {
    let broken = broken(run);
    // Work that went on while the test was waiting in vain is no recovery.
    let halfway = run.first_hit()?.midpoint(failure_micros);
    let ongoing = done(run).filter(|(_, micros)| (halfway..=failure_micros).contains(micros));
    let ongoing = Vec::from_iter(ongoing.map(|(work, _)| work));
    let is_needed = |work: &Work| broken.is_empty() || broken.iter().any(|part| part.work == *work);
    let mut later = done(run).filter(|(_, micros)| *micros > failure_micros);
    let (_, micros) = later.find(|(work, _)| is_needed(work) && !ongoing.contains(work))?;
    broken.iter().all(|part| part.is_redone(run)).then_some(micros)
}

/// Describes what a fault has broken, and what the program did about it.
pub fn describe(run: &RunRecord) -> Option<String> {
    let broken = broken(run);
    let Some(left) = broken.iter().find(|part| !part.is_redone(run)) else {
        return Some(format!(
            "{}; the test failed although the program did that again",
            broken.first()?.text
        ));
    };
    let time = run.lasted.saturating_sub(run.offset(left.micros)).as_secs_f64();
    Some(format!("{}, and the program did not redo that in {time:.1}s", left.text))
}
