//! Kind of a failure. A program that stops at an injected error has not computed anything wrong.
//!
//! [Three questions](crate::questions) decide if the runner has a hook. Other commands show only
//! their calls and their output. A client logs the errors that it survives, so the calls decide. A
//! command has given up if all of this holds:
//!
//! 1. It has not crashed, unless it has only panicked with the error.
//! 2. A fault has made one of its calls fail, or has kept it from reaching the relay.
//! 3. The test has only cleaned up since then.
//! 4. It has failed soon, unless it waited for the very writes that it had abandoned.

#[cfg(test)]
mod tests;

use std::fmt;
use std::time::Duration;

use serde::Serialize;

use crate::failed_calls::{
    EXIT_TIME, FailedCall, REQUEST_TIMEOUT, is_outage, is_slow_link, own_calls, own_faults,
};
use crate::kubernetes::request::has_verb;
use crate::kubernetes::silence::has_ended_too_soon;
use crate::questions::{Answer, answer};
use crate::record::{FaultRecord, RunRecord};
use kvraft_chaos::client::{Method, Verb};
use kvraft_control::call_record::{CallRecord, range_contains};
use kvraft_suite::single_tests;

/// Time in which a test ends at the error of a watch or a renewal. Those run in the background, so
/// a test that takes longer has waited in vain for a recovery.
const REACTION_TIME: Duration = Duration::from_millis(750);

/// Time from the recorded start of an outage until it stops all calls.
const OUTAGE_LAG_MICROS: u64 = 100_000;

/// Number of repeated requests that show a test waiting for a result.
const POLLS: usize = 3;

/// Parts of the errors that Go's clients return for a failed call.
const CLIENT_ERRORS: [&str; 6] =
    ["rpc error", "etcdserver: ", "context deadline", "connection re", "EOF", "the server "];

/// The more serious kinds come later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum FailureKind {
    /// The program ended at an error that the fault has caused.
    GaveUp,
    Hang,
    WrongResult,
}

impl fmt::Display for FailureKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            FailureKind::GaveUp => "gave up at the injected error",
            FailureKind::Hang => "hang",
            FailureKind::WrongResult => "wrong result",
        })
    }
}

/// Returns `None` if the command has not failed. `reference` is its run without faults.
pub fn classify(run: &RunRecord, reference: &RunRecord) -> Option<FailureKind> {
    if run.has_passed() {
        return None;
    }
    if let Some(answer) = answer(run, reference) {
        let has_given_up = answer == Answer::GaveUp;
        return Some(if has_given_up { FailureKind::GaveUp } else { FailureKind::WrongResult });
    }
    if run.is_hooked && run.exit_code.is_none() {
        return Some(FailureKind::Hang);
    }
    let is_shared = reference.results.iter().flatten().any(|it| single_tests(it).count() > 1);
    let shortened = run.until_first_failure();
    let calls = Calls { run: shortened.as_ref().unwrap_or(run), reference, is_shared };
    if crash(run).is_some() {
        Some(FailureKind::WrongResult)
    } else if has_ended_too_soon(run) || calls.show_giving_up() {
        Some(FailureKind::GaveUp)
    } else if run.exit_code.is_none() {
        Some(FailureKind::Hang)
    } else {
        Some(FailureKind::WrongResult)
    }
}

/// Returns the runtime's report of a crash, unless the test has merely panicked with an error.
pub fn crash(run: &RunRecord) -> Option<&str> {
    let has_client_error = |report: &str| CLIENT_ERRORS.iter().any(|part| report.contains(part));
    run.first_failure.crash.as_deref().filter(|report| !has_client_error(report))
}

struct Calls<'r> {
    run: &'r RunRecord,
    reference: &'r RunRecord,
    /// True if several tests have run, so that later calls may be those of the next one.
    is_shared: bool,
}

impl Calls<'_> {
    fn show_giving_up(&self) -> bool {
        let run = self.run;
        if run.has_reached_final_check {
            return false;
        }
        let failed = Vec::from_iter(own_calls(run).filter_map(|call| FailedCall::of(run, call)));
        let has_failed_work =
            failed.iter().any(|it| is_work(it.call) && !it.call.is_to_api_server());
        self.has_stopped_at_any(&failed)
            || (!has_failed_work
                && own_faults(run).any(|it| is_outage(it) && self.has_stopped_in(it)))
    }

    /// Returns true if each failed test has stopped at one of the `failed` calls.
    fn has_stopped_at_any(&self, failed: &[FailedCall<'_>]) -> bool {
        // Later errors of these kinds also befall a test that has already computed a wrong result.
        let later = failed.iter().skip(1).filter(|it| is_work(it.call) && !it.has_remedy);
        let stops = later.rev().chain(failed.first()).filter(|it| self.has_stopped_at(it));
        let needed = if self.is_shared { self.run.failed_tests().count().max(1) } else { 1 };
        stops.take(needed).count() == needed
    }

    fn has_stopped_at(&self, failed: &FailedCall<'_>) -> bool {
        let &FailedCall { call, noticed, has_remedy } = failed;
        let has_ended = if is_in_background(call) {
            self.has_ended_right_after(call)
        } else {
            self.has_ended_by(noticed + self.reference.lasted + EXIT_TIME)
                || self.waits_for_abandoned_writes(call)
        };
        let later = own_calls(self.run).filter(|it| it.began_micros > call.began_micros);
        let failed_again = later.filter(|it| is_work(it) && FailedCall::of(self.run, it).is_some());
        let has_ignored_remedy = has_remedy && failed_again.count() >= POLLS;
        has_ended && !has_ignored_remedy && !self.has_gone_on_after(call)
    }

    /// A call that an outage keeps from the relay shows only by its absence.
    fn has_stopped_in(&self, outage: &FaultRecord) -> bool {
        let Some((began, ended)) = outage.span else { return false };
        let since = if is_slow_link(outage) { ended } else { began + OUTAGE_LAG_MICROS };
        if self.has_stopped_at_broken_watch(since) {
            return true;
        }
        let count = |run| {
            answered(run).filter(|it| is_work(it) || is_watch(it) || is_deletion(run, it)).count()
        };
        let lacks_a_call = match own_calls(self.reference).next() {
            Some(_) => count(self.run) < count(self.reference),
            // The relay does not read a native client's calls. Its failed write may be applied.
            None => self.run.changes.iter().filter(|change| change.micros > since).count() <= 1,
        };
        let later = answered(self.run).filter(|it| it.ended_micros > since && !self.is_shared);
        let rest = if self.is_shared { self.reference.lasted } else { Duration::ZERO };
        // A client that backs off fails only at its timeout. But a test with a watch may have spent
        // that time waiting for an event in vain.
        let timeout =
            if own_calls(self.run).any(is_watch) { Duration::ZERO } else { REQUEST_TIMEOUT };
        lacks_a_call
            && self.work(later).next().is_none()
            && self.has_ended_by(self.run.offset(ended) + timeout + rest + EXIT_TIME)
    }

    /// A test sees the error of a broken watch when it asks for the event of its next write.
    fn has_stopped_at_broken_watch(&self, broken_micros: u64) -> bool {
        let mut later = answered(self.run).filter(|it| it.ended_micros > broken_micros);
        let Some(write) = later.find(|it| it.is_write) else { return false };
        let of_watches =
            self.run.calls.iter().filter(|it| is_watch(it) || it.method == Method::WatchEvents);
        let last = of_watches.rev().find(|it| it.client == write.client && covers(it, write));
        let is_broken = |it: &CallRecord| match it.method {
            Method::WatchCancel => it.error.is_some(),
            _ => it.ended_micros < broken_micros,
        };
        last.is_some_and(is_broken) && is_work(write) && self.has_ended_right_after(write)
    }

    fn has_ended_right_after(&self, call: &CallRecord) -> bool {
        let last_call = own_calls(self.reference).last().map_or(0, |it| it.ended_micros);
        let exit = self.reference.lasted.saturating_sub(self.reference.offset(last_call));
        // A runner needs longer to report a failure than a pass.
        let exit = (exit * 3).min(EXIT_TIME);
        self.has_ended_by(self.run.offset(call.ended_micros) + REACTION_TIME + exit)
    }

    fn has_ended_by(&self, time: Duration) -> bool {
        self.run.exit_code.is_some() && self.run.lasted <= time
    }

    fn has_gone_on_after(&self, failed: &CallRecord) -> bool {
        // A call that was already waiting, such as one for a lock, may have returned since then.
        let is_later = |it: &&CallRecord| {
            it.began_micros > failed.began_micros
                || it.ended_micros > failed.ended_micros + OUTAGE_LAG_MICROS
        };
        let later = || answered(self.run).filter(is_later);
        let is_same = |it: &&CallRecord| match failed.method {
            Method::WatchCancel => it.method == Method::Watch && it.keys == failed.keys,
            _ => it.method == failed.method && it.keys == failed.keys,
        };
        let count = |run| own_calls(run).filter(is_same).count();
        // A teardown may repeat a deletion or a call of maintenance, and the next test any call.
        let suits_teardown =
            is_deletion(self.run, failed) || !(is_work(failed) || is_in_background(failed));
        let is_usual =
            (self.is_shared || suits_teardown) && count(self.run) <= count(self.reference);
        // A repeated read counts as work below, unless it checks a teardown's deletion.
        let is_read = failed.method == Method::Range && !failed.is_to_api_server();
        if later().any(|it| is_same(&it)) && !is_usual && !is_read {
            true
        } else if failed.is_to_api_server() {
            // A controller in the test's process works on, and a teardown reads what it deletes.
            let before_teardown = later().take_while(|it| !is_deletion(self.run, it));
            let reads = before_teardown.filter(|it| !it.is_write && !is_watch(it));
            let mut requests = Vec::from_iter(reads.map(|it| it.fingerprint));
            requests.sort_unstable();
            requests.chunk_by(u64::eq).any(|equal| equal.len() >= POLLS)
        } else {
            let is_related = |it| !self.is_shared || covers(it, failed) || covers(failed, it);
            // The thread that writes does not learn of a watch's error.
            !is_watch(failed) && self.work(later()).any(is_related)
        }
    }

    /// Leaves out the calls of a teardown: deletions, and reads of the keys that it has deleted.
    fn work<'c>(
        &self,
        calls: impl Iterator<Item = &'c CallRecord>,
    ) -> impl Iterator<Item = &'c CallRecord> {
        let mut deletions = Vec::new();
        calls.filter(move |call| {
            if is_deletion(self.run, call) {
                deletions.push(*call);
                return false;
            }
            // The next test may use the same keys again.
            let is_harmless = !call.is_write || self.is_shared;
            is_work(call) && !(is_harmless && deletions.iter().any(|it| covers(it, call)))
        })
    }

    /// Returns true if another thread was watching for writes that should have followed `failed`.
    fn waits_for_abandoned_writes(&self, failed: &CallRecord) -> bool {
        let earlier = own_calls(self.run).filter(|it| it.ended_micros < failed.began_micros);
        let has_retried = own_calls(self.run).filter(|it| it.fault.is_some()).count() > 1;
        let lacks_writes = |watch: &CallRecord| {
            let count =
                |run: &RunRecord| run.changes.iter().filter(|it| has_key(watch, &it.key)).count();
            count(self.run) < count(self.reference)
        };
        !has_retried && earlier.filter(|it| it.method == Method::Watch).any(lacks_writes)
    }
}

fn answered(run: &RunRecord) -> impl Iterator<Item = &CallRecord> {
    own_calls(run).filter(|call| FailedCall::of(run, call).is_none())
}

/// Returns false for the calls that a client's library, or a teardown, makes by itself.
fn is_work(call: &CallRecord) -> bool {
    use Method::*;
    matches!(call.method, Range | RangeStream | Put | Txn | Lock | Campaign | Proclaim | Leader)
        || matches!(call.method, LeaseGrant | LeaseTimeToLive | LeaseLeases)
        || (call.is_to_api_server() && !is_watch(call))
}

fn is_in_background(call: &CallRecord) -> bool {
    is_watch(call) || call.method == Method::LeaseKeepAlive
}

fn is_watch(call: &CallRecord) -> bool {
    matches!(call.method, Method::Watch | Method::WatchCancel)
}

fn is_deletion(run: &RunRecord, call: &CallRecord) -> bool {
    let first = run.changes.partition_point(|it| it.revision < call.revision);
    let mut changes = run.changes[first..].iter().take_while(|it| it.revision == call.revision);
    match call.method {
        Method::DeleteRange | Method::LeaseRevoke | Method::Unlock | Method::Resign => true,
        Method::Txn => {
            call.is_applied && changes.clone().count() > 0 && changes.all(|it| it.is_delete)
        }
        _ => has_verb(call, Verb::Delete) || has_verb(call, Verb::DeleteCollection),
    }
}

fn covers(call: &CallRecord, other: &CallRecord) -> bool {
    other.keys.iter().any(|key| has_key(call, key))
}

fn has_key(call: &CallRecord, key: &str) -> bool {
    call.keys
        .iter()
        .any(|it| range_contains(it.as_bytes(), call.range_end.as_bytes(), key.as_bytes()))
}
