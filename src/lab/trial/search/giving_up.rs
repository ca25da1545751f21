//! The first [question](crate::search::questions): did the injected error reach the test?
//!
//! The calls say so if the program has only cleaned up since the error, and the test has failed
//! soon. A hook also has the message of the failure. That may name the error, or else it must show
//! that the test has checked an error and not a value.

#[cfg(test)]
mod tests;

use std::sync::LazyLock;
use std::time::Duration;

use regex::Regex;

use crate::search::failed_calls::{
    EXIT_TIME, FailedCall, REQUEST_TIMEOUT, failed_calls, is_outage, is_slow_link, own_calls,
    own_faults,
};
use crate::search::record::{FaultRecord, RunRecord};
use crate::suite::{FailureSource, single_tests};
use kvraft_chaos::client::{ClientFaultKind as Kind, Method};
use kvraft_control::call_record::{CallRecord, range_contains};

/// Time in which an error gets from the client to the test's hook, on a busy machine.
const PROMPT: Duration = Duration::from_millis(400);

/// Time in which a test ends at the error of a watch or a renewal. Those run in the background, so
/// a test that takes longer has waited in vain for a recovery.
const REACTION_TIME: Duration = Duration::from_millis(750);

/// Time from the recorded start of an outage until it stops all calls.
const OUTAGE_LAG_MICROS: u64 = 100_000;

/// Number of repeated requests that show a test waiting for a controller.
const POLLS: usize = 3;

/// The clients' words for a broken connection or an unavailable node.
static UNAVAILABLE: LazyLock<Regex> = LazyLock::new(|| {
    let connection =
        r"(?i)connection ?(reset|refused|aborted|failed)|broken pipe|closed connection";
    let status = r"(?i)service unavailable|(code = |StatusCode\.)unavailable|status\.Error";
    let etcd = "etcdserver: (no leader|leader changed|request timed out)";
    Regex::new(&format!(r"\bEOF\b|{etcd}|({connection})|({status})")).expect("it is valid")
});

/// Their words for a call without an answer. A test's own "timed out" is none of them.
static DEADLINE: LazyLock<Regex> = LazyLock::new(|| {
    let words = r"(?i)deadline[ _]?exceeded|i/o timeout|(read|connect\w*) ?time(d )?out";
    Regex::new(words).expect("it is valid")
});

/// Their words for a compacted watch, and for a lost lease.
static COMPACTED: LazyLock<Regex> =
    LazyLock::new(|| Regex::new("(?i)has been compacted|RevisionCompacted").expect("it is valid"));
static LEASE_LOST: LazyLock<Regex> =
    LazyLock::new(|| Regex::new("lease not found|session is expired").expect("it is valid"));

/// `run` ends at its first failure, and `reference` is the run without faults.
pub fn has_given_up(run: &RunRecord, reference: &RunRecord) -> bool {
    let first = &run.first_failure;
    let is_shared = reference.results.iter().flatten().any(|tests| single_tests(tests).count() > 1);
    let failure = Failure { run, reference, failed: failed_calls(run).collect(), is_shared };
    if !run.is_hooked || (first.micros.is_none() && first.crash.is_none()) {
        return run.exit_code.is_some()
            && !run.has_reached_final_check
            && first.crash.iter().all(|report| failure.is_named_in(report))
            && (failure.follows_a_call(reference.lasted + EXIT_TIME)
                || failure.follows_an_outage());
    }
    let mut texts = [&first.message, &first.collected].into_iter().chain(&first.crash);
    // A library may replace the error with one of its own, or log it and return `false`.
    let is_of_error = first.source == FailureSource::Error;
    texts.any(|text| failure.is_named_in(text))
        || (is_of_error && failure.is_in_outage())
        || ((is_of_error || failure.is_logged()) && failure.follows_a_call(PROMPT))
}

struct Failure<'r> {
    run: &'r RunRecord,
    reference: &'r RunRecord,
    failed: Vec<FailedCall<'r>>,
    /// True if several tests have run, so that later calls may be those of the next one.
    is_shared: bool,
}

impl<'r> Failure<'r> {
    fn is_named_in(&self, text: &str) -> bool {
        let Failure { run, failed, .. } = self;
        let has_kind = |kind| own_faults(run).any(|fault| fault.is(kind));
        let is_unanswered =
            |failed: &FailedCall<'_>| failed.noticed > run.offset(failed.call.ended_micros);
        // A client that repeats a revocation no longer finds the lease.
        let lacks_a_lease = has_kind(Kind::ExpireLeases)
            || has_kind(Kind::RevokeLeases)
            || failed.iter().any(|failed| failed.call.method == Method::LeaseRevoke);
        let mut errors = failed.iter().filter_map(|failed| failed.call.error.as_deref());
        errors.any(|error| !error.is_empty() && text.contains(error))
            || (UNAVAILABLE.is_match(text)
                && (!failed.is_empty() || own_faults(run).any(is_outage)))
            || (DEADLINE.is_match(text)
                && (self.is_in_outage() || failed.iter().any(is_unanswered)))
            || (COMPACTED.is_match(text) && has_kind(Kind::CompactWatch))
            || (LEASE_LOST.is_match(text) && lacks_a_lease)
    }

    fn is_logged(&self) -> bool {
        let since = self.failed.last().map_or(0, |failed| failed.call.began_micros);
        let mut logs = self.run.output.iter().filter(|line| {
            // etcd's Go client logs every error, whatever the program does with it.
            line.micros >= since && !line.text.contains("retrying of unary invoker")
        });
        self.run.first_failure.crash.is_none() && logs.any(|line| self.is_named_in(&line.text))
    }

    fn is_in_outage(&self) -> bool {
        let mut outages =
            own_faults(self.run).filter(|fault| is_outage(fault)).flat_map(|fault| fault.span);
        outages.any(|(_, end)| self.run.lasted <= self.run.offset(end) + PROMPT)
    }

    /// Returns true if the test has stopped at a failed call, and has ended within `time`.
    fn follows_a_call(&self, time: Duration) -> bool {
        let [first, later @ ..] = &self.failed[..] else { return false };
        // The error of a teardown, or of a dead lease, also befalls a test with a wrong result.
        let can_stop = |failed: &&FailedCall<'_>| {
            !failed.has_remedy && (is_work(failed.call) || failed.call.method == first.call.method)
        };
        let has_stopped_at = |&FailedCall { call, noticed, .. }: &FailedCall<'_>| {
            let has_ended = if is_in_background(call) {
                self.ends_right_after(call)
            } else {
                self.run.lasted <= noticed + time
            };
            has_ended && !self.has_gone_on_after(call)
        };
        let is_enough = !self.is_shared || self.run.failed_tests().count() <= self.failed.len();
        is_enough
            && (has_stopped_at(first) || later.iter().rfind(can_stop).is_some_and(has_stopped_at))
    }

    /// A call that an outage keeps from the relay shows only by its absence.
    fn follows_an_outage(&self) -> bool {
        let Failure { run, reference, .. } = *self;
        let has_failed_work = self
            .failed
            .iter()
            .any(|failed| is_work(failed.call) && !failed.call.is_to_api_server());
        let outage = own_faults(run).filter(|fault| is_outage(fault)).last();
        let Some(outage @ &FaultRecord { span: Some((began, ended)), .. }) = outage else {
            return false;
        };
        let since = if is_slow_link(outage) { ended } else { began + OUTAGE_LAG_MICROS };
        let requests = |run| answered(run).filter(|call| call.method != Method::LeaseKeepAlive);
        let lacks_a_call = match own_calls(reference).next() {
            Some(_) => requests(run).count() < requests(reference).count(),
            // The relay does not read a native client's calls. Its failed write may be applied.
            None => run.changes.iter().filter(|change| change.micros > since).count() <= 1,
        };
        let later = answered(run).filter(|call| call.ended_micros > since && !self.is_shared);
        let last_watch = own_calls(run).filter(|call| call.method == Method::Watch).last();
        let has_stopped = match (self.work(later).next(), last_watch) {
            // A test sees the error of a broken watch when it asks for the event of its next write.
            (Some(write), Some(watch)) => {
                write.is_write
                    && watch.ended_micros < since
                    && covers(watch, write)
                    && self.ends_right_after(write)
            }
            (Some(_), None) => false,
            // A client that backs off fails only at its timeout. But a test with a watch may have
            // spent that time waiting for an event in vain.
            (None, watch) => {
                let timeout = if watch.is_some() { Duration::ZERO } else { REQUEST_TIMEOUT };
                let rest = if self.is_shared { reference.lasted } else { Duration::ZERO };
                lacks_a_call && run.lasted <= run.offset(ended) + timeout + rest + EXIT_TIME
            }
        };
        has_stopped && !has_failed_work
    }

    fn ends_right_after(&self, call: &CallRecord) -> bool {
        let last_call = own_calls(self.reference).last().map_or(0, |last| last.ended_micros);
        let exit = self.reference.lasted.saturating_sub(self.reference.offset(last_call));
        // A runner needs longer to report a failure than a pass. A hook notes it before that.
        let time =
            if self.run.is_hooked { PROMPT } else { REACTION_TIME + (exit * 3).min(EXIT_TIME) };
        self.run.lasted <= self.run.offset(call.ended_micros) + time
    }

    fn has_gone_on_after(&self, failed: &CallRecord) -> bool {
        // A call that was already waiting, such as one for a lock, may have returned since then.
        let later = answered(self.run).filter(|call| {
            call.began_micros > failed.began_micros
                || call.ended_micros > failed.ended_micros + OUTAGE_LAG_MICROS
        });
        let method =
            if failed.method == Method::WatchCancel { &Method::Watch } else { &failed.method };
        let is_retry = |call: &&CallRecord| {
            (&call.method, &call.keys, call.is_deletion)
                == (method, &failed.keys, failed.is_deletion)
        };
        // A teardown may make the same call in any case, and so may the next test.
        let count = |run| own_calls(run).filter(is_retry).count();
        let is_usual = (self.is_shared || !is_work(failed))
            && !is_in_background(failed)
            && count(self.run) <= count(self.reference);
        // A repeated read counts as work below, unless it checks a teardown's deletion.
        if failed.method != Method::Range && !is_usual && later.clone().any(|call| is_retry(&call))
        {
            true
        } else if failed.is_to_api_server() {
            // A controller in the test's process works on, and a teardown reads what it deletes.
            let reads = later
                .take_while(|call| !call.is_deletion)
                .filter(|call| !call.is_write && is_work(call));
            let mut requests = Vec::from_iter(reads.map(|read| read.fingerprint));
            requests.sort_unstable();
            requests.chunk_by(u64::eq).any(|equal| equal.len() >= POLLS)
        } else {
            let is_related = |call| !self.is_shared || covers(call, failed) || covers(failed, call);
            // The thread that writes does not learn of a watch's error.
            *method != Method::Watch && self.work(later).any(is_related)
        }
    }

    /// Leaves out the calls of a teardown: deletions, and reads of the keys that it has deleted.
    fn work(
        &self,
        calls: impl Iterator<Item = &'r CallRecord>,
    ) -> impl Iterator<Item = &'r CallRecord> {
        let mut deletions = Vec::new();
        calls.filter(move |call| {
            deletions.extend(call.is_deletion.then_some(*call));
            // The next test may use the same keys again.
            let is_harmless = !call.is_write || self.is_shared;
            is_work(call)
                && !(is_harmless && deletions.iter().any(|deletion| covers(deletion, call)))
        })
    }
}

fn answered(run: &RunRecord) -> impl Iterator<Item = &CallRecord> + Clone {
    own_calls(run).filter(|call| FailedCall::of(run, call).is_none())
}

/// Returns false for the calls that a client's library, or a teardown, makes by itself.
fn is_work(call: &CallRecord) -> bool {
    let is_of_lease =
        matches!(call.method, Method::LeaseGrant | Method::LeaseTimeToLive | Method::LeaseLeases);
    (is_of_lease || !call.keys.is_empty()) && !call.is_deletion && !is_in_background(call)
}

fn is_in_background(call: &CallRecord) -> bool {
    matches!(call.method, Method::Watch | Method::WatchCancel | Method::LeaseKeepAlive)
}

fn covers(call: &CallRecord, other: &CallRecord) -> bool {
    let contains = |start: &String, key: &String| {
        range_contains(start.as_bytes(), call.range_end.as_bytes(), key.as_bytes())
    };
    other.keys.iter().any(|key| call.keys.iter().any(|start| contains(start, key)))
}
