//! Three questions about a test whose runner has a hook for its first failure.
//!
//! The calls alone cannot tell a test that has stopped at an error from one whose program has
//! dropped it, or a bug from a recovery that the test has not waited for. So kvctl finds out:
//!
//! 1. Did the injected error reach the test? Then it has given up.
//! 2. If not, the run holds the test before its clean-up, on a healthy store. Does the program now
//!    [redo](crate::recovery) what the fault has broken? Then it is only slower than the test.
//! 3. Otherwise, the failure is a bug. So is a crash, and a finding before the failure.

#[cfg(test)]
mod tests;

use std::sync::LazyLock;
use std::time::Duration;

use regex::Regex;

use crate::failed_calls::{FailedCall, is_outage, own_calls, own_faults};
use crate::findings::{FindingKind, find};
use crate::record::RunRecord;
use crate::recovery;
use kvraft_chaos::client::{ClientFaultKind as Kind, Method};
use kvraft_suite::FailureSource;
use kvraft_trial::program_link::is_successful;

/// Time in which an error gets from the client to the test, on a busy machine.
const PROMPT: Duration = Duration::from_millis(400);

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

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    GaveUp,
    Advice(Advice),
    /// A bug, unless the program recovers while the test is held.
    NoRecovery,
    Bug,
}

/// Failure of a test that shows no bug of its program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Advice {
    /// Both times count from the moment at which the fault met the program.
    SlowRecovery { test_waited: Duration, program_needed: Duration },
    /// The test has lost a lock by a revocation, of which no client can know in time.
    RevokedLease,
    /// The client has not noticed a half-open connection.
    MissingKeepalive,
}

/// Returns `None` if the questions do not apply, or the runner has seen no failure.
pub fn answer(run: &RunRecord, reference: &RunRecord) -> Option<Answer> {
    let first = &run.first_failure;
    if !run.is_hooked || (first.micros.is_none() && first.crash.is_none()) {
        return None;
    }
    let before = run.until_first_failure().unwrap_or_else(|| run.clone());
    let usual = find(reference, reference);
    let mut findings = find(&before, reference);
    findings.retain(|found| found.suspicious && usual.iter().all(|other| other.kind != found.kind));
    // These say only that the program has not recovered so far.
    let can_end = |kind| {
        use FindingKind::{KeyNeverReturned, TokenNeverRenewed, WatchNeverResumed};
        matches!(kind, KeyNeverReturned | TokenNeverRenewed | WatchNeverResumed)
    };
    let has_crashed = first.source == FailureSource::Crash || first.micros.is_none();
    Some(if findings.is_empty() && has_error_reached_the_test(&before) {
        Answer::GaveUp
    } else if has_crashed || findings.iter().any(|finding| !can_end(finding.kind)) {
        Answer::Bug
    } else if let Some(recovered) = recovery::time(run, before.ended_micros()) {
        let hit = run.offset(run.first_hit().unwrap_or_default());
        Answer::Advice(Advice::SlowRecovery {
            test_waited: before.lasted.saturating_sub(hit),
            program_needed: run.offset(recovered).saturating_sub(hit),
        })
    } else {
        Answer::NoRecovery
    })
}

/// `run` ends at its first failure.
fn has_error_reached_the_test(run: &RunRecord) -> bool {
    let first = &run.first_failure;
    let failed = Vec::from_iter(own_calls(run).filter_map(|call| FailedCall::of(run, call)));
    let outages = Vec::from_iter(own_faults(run).filter(|fault| is_outage(fault)));
    let is_recent = |time: Duration| run.lasted <= time + PROMPT;
    let recent_call = failed.iter().rfind(|failed| is_recent(failed.noticed));
    let is_in_outage =
        outages.iter().filter_map(|fault| fault.span).any(|(_, end)| is_recent(run.offset(end)));
    let has_kind = |kinds: &[Kind]| {
        own_faults(run)
            .filter_map(|fault| fault.of_client.as_ref())
            .any(|spec| kinds.contains(&spec.kind))
    };
    let is_unanswered =
        |failed: &FailedCall<'_>| failed.noticed > run.offset(failed.call.ended_micros);
    // A client that repeats a revocation no longer finds the lease.
    let lacks_a_lease = has_kind(&[Kind::ExpireLeases, Kind::RevokeLeases])
        || failed.iter().any(|failed| failed.call.method == Method::LeaseRevoke);
    let names_the_error = |text: &str| {
        let mut errors = failed.iter().filter_map(|failed| failed.call.error.as_deref());
        errors.any(|error| !error.is_empty() && text.contains(error))
            || (UNAVAILABLE.is_match(text) && !(failed.is_empty() && outages.is_empty()))
            || (DEADLINE.is_match(text) && (is_in_outage || failed.iter().any(is_unanswered)))
            || (COMPACTED.is_match(text) && has_kind(&[Kind::CompactWatch]))
            || (LEASE_LOST.is_match(text) && lacks_a_lease)
    };
    let mut texts = [&first.message, &first.collected].into_iter().chain(&first.crash);
    if texts.any(|text| names_the_error(text)) {
        return true;
    }

    // A library may replace the error with one of its own, or log it and return `false`. The test
    // then fails at once, and the store has done no more work for the program.
    let Some(FailedCall { call, .. }) = recent_call else {
        return is_in_outage && first.source == FailureSource::Error;
    };
    // A client opens its watches in the background.
    let requests = own_calls(run).filter(|other| other.method != Method::Watch);
    let mut later = requests.filter(|other| other.began_micros > call.ended_micros);
    let mut logs = run.output.iter().filter(|line| {
        // etcd's Go client logs every error, whatever the program does with it.
        line.micros >= call.began_micros && !line.text.contains("retrying of unary invoker")
    });
    let is_logged = first.crash.is_none() && logs.any(|line| names_the_error(&line.text));
    !later.any(|other| is_successful(other) && recovery::is_work(other))
        && (first.source == FailureSource::Error || is_logged)
}
