//! Kind of a failure. A program that stops at an injected error has not computed anything wrong.
//!
//! This is the only file of the search that matches the text of other programs.

use std::fmt;
use std::time::Duration;

use serde::Serialize;

use crate::kubernetes::record::KubernetesRecord;
use crate::record::RunRecord;
use kvraft_chaos::client::{ClientFaultSpec, Symptom, describe};
use kvraft_trial::program_link::is_successful;

/// Time in which calls that were already under way still succeed after a fault has begun.
const SLACK: Duration = Duration::from_millis(200);

/// Time from a failed request until a test that gives up at it has cleaned up and ended.
const EXIT_TIME: Duration = Duration::from_secs(2);

/// Phrases with which etcd, gRPC and operating systems report that a call has failed.
const CALL_ERRORS: [&str; 14] = [
    "etcdserver:",
    "deadline exceeded",
    "deadlineexceeded",
    "deadline_exceeded",
    "unavailable",
    "connection refused",
    "connection reset",
    "connection failed",
    "connection aborted",
    "connection timeout",
    "econnre",
    "no quorum",
    "outcome unknown",
    "transport is closing",
];

/// Words with which tests report that a result is wrong.
const ASSERTIONS: [&str; 4] = ["assert", "expected", "wrong", "mismatch"];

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

/// Returns `None` if the command has not failed.
pub fn classify(run: &RunRecord) -> Option<FailureKind> {
    match run.exit_code {
        Some(0) => None,
        None => Some(FailureKind::Hang),
        Some(_) if has_given_up(run) => Some(FailureKind::GaveUp),
        Some(_) => Some(FailureKind::WrongResult),
    }
}

fn has_given_up(run: &RunRecord) -> bool {
    let Some(hit) = run.first_hit() else { return false };
    let own = || run.output.iter().filter(|it| it.service.is_none() && !it.text.trim().is_empty());
    let last = own().next_back().map_or(String::new(), |line| line.text.to_lowercase());
    let mentions = |text: &str, words: &[&str]| words.iter().any(|word| text.contains(word));
    if mentions(&last, &ASSERTIONS) && !last.contains("unexpected") {
        return false;
    }
    if let Some(kubernetes) = &run.kubernetes {
        return has_ended_at_failed_request(run, kubernetes);
    }
    if mentions(&last, &CALL_ERRORS) {
        return true;
    }
    let is_silent = |spec: &ClientFaultSpec| describe(spec.kind).symptom == Symptom::Silence;
    if run.faults.iter().all(|fault| fault.of_client.as_ref().is_some_and(is_silent)) {
        return false;
    }
    let since = hit + SLACK.as_micros() as u64;
    let end = run.ended_micros();
    let is_later = |micros: u64| (since..end).contains(&micros);
    let mut progress = run.calls.iter().filter(|it| is_successful(it) && is_later(it.began_micros));
    let is_written = run.changes.iter().any(|it| is_later(it.micros) && !it.is_delete);
    if progress.clone().next().is_none() && !is_written {
        return true;
    }
    // Other clients went on. A stack trace may still show that the one with the fault has stopped.
    let has_recovered = progress.any(|call| run.is_faulty(&call.client));
    let mut final_lines = own().filter(|line| line.micros + SLACK.as_micros() as u64 > end);
    !has_recovered && final_lines.any(|line| mentions(&line.text.to_lowercase(), &CALL_ERRORS))
}

/// Returns true if the command has ended soon after a failed request, without repeating it.
fn has_ended_at_failed_request(run: &RunRecord, kubernetes: &KubernetesRecord) -> bool {
    let mut own = kubernetes.requests.iter().filter(|it| it.user == kubernetes.command_user);
    let Some(failed) = own.clone().rfind(|request| request.has_server_failed()) else {
        return false;
    };
    let is_repeated = own.any(|request| {
        (&request.verb, &request.target) == (&failed.verb, &failed.target)
            && request.began_micros > failed.began_micros
    });
    !is_repeated && run.offset(failed.ended_micros) + EXIT_TIME > run.lasted
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{FaultRecord, sample};
    use kvraft_chaos::client::ClientFaultKind;

    fn failure(kind: ClientFaultKind, calls: &str, last_line: &str) -> Option<FailureKind> {
        let mut run = sample(calls);
        run.exit_code = Some(1);
        let of_client = Some(ClientFaultSpec::new("a", kind));
        run.faults.push(FaultRecord {
            fired: true,
            span: Some((0, 1)),
            of_client,
            what: "".into(),
        });
        run.add_line(None, last_line.to_owned());
        classify(&run)
    }

    #[test]
    fn a_program_that_stops_at_the_error_has_given_up() {
        let lost = ClientFaultKind::LoseResponse { reset: true };
        for (calls, line) in [
            ("a Put k 2; a Put! k 3", "boom"),
            ("a Put! k 2; b Put j 3", "rpc error: code = Unavailable desc = transport is closing"),
            ("a Put! k 2; a Put k 3", "Error: context deadline exceeded"),
        ] {
            assert_eq!(failure(lost, calls, line), Some(FailureKind::GaveUp), "{calls}");
        }
    }

    /// Last lines of programs that stop at a failed call, in the order of [`CALL_ERRORS`].
    const FAILED_CALLS: [&str; CALL_ERRORS.len()] = [
        "Error: etcdserver: request timed out",
        "Error: context deadline exceeded",
        "rpc error: code = DeadlineExceeded desc = context deadline exceeded",
        "\tstatus = StatusCode.DEADLINE_EXCEEDED",
        "Error: 14 UNAVAILABLE: No connection established",
        "dial tcp 127.0.0.1:2379: connect: connection refused",
        "ConnectionResetError: [Errno 104] Connection reset by peer",
        "etcd3.exceptions.ConnectionFailedError: etcd connection failed",
        "requests.exceptions.ConnectionError: ('Connection aborted.', BadStatusLine(''))",
        "etcd3.exceptions.ConnectionTimeoutError: etcd connection timeout",
        "Error: connect ECONNREFUSED 127.0.0.1:2379",
        "error: no quorum",
        "error: outcome unknown",
        "rpc error: code = Unavailable desc = transport is closing",
    ];

    /// Last lines of tests with a wrong result, in the order of [`ASSERTIONS`].
    const FAILED_CHECKS: [&str; ASSERTIONS.len()] = [
        "FAILED test_counter.py::test_count - assert 21 == 20",
        "    Expected: 20",
        "    counter_test.go:31: wrong count: got 21, want 20",
        "    counter_test.go:31: counts mismatch (-want +got):",
    ];

    #[test]
    fn each_phrase_decides_against_what_the_calls_suggest() {
        let lost = ClientFaultKind::LoseResponse { reset: true };
        for (phrase, line) in CALL_ERRORS.into_iter().zip(FAILED_CALLS) {
            assert!(line.to_lowercase().contains(phrase), "{line}");
            let kind = failure(lost, "a Put! k 2; a Put k 3", line);
            assert_eq!(kind, Some(FailureKind::GaveUp), "{line}");
        }
        for (word, line) in ASSERTIONS.into_iter().zip(FAILED_CHECKS) {
            assert!(line.to_lowercase().contains(word), "{line}");
            assert_eq!(failure(lost, "a Put! k 2", line), Some(FailureKind::WrongResult), "{line}");
        }
        assert_eq!(failure(lost, "a Put! k 2", "Error: unexpected EOF"), Some(FailureKind::GaveUp));
    }

    #[test]
    fn a_program_that_goes_on_and_then_fails_has_a_wrong_result() {
        let lost = ClientFaultKind::LoseResponse { reset: true };
        for (kind, calls, line) in [
            (lost, "a Put! k 2; a Put k 3", "counted 21"),
            (lost, "a Put! k 2; store Put j 3", "the follower is behind"),
            (lost, "a Put! k 2", "AssertionError: expected no connection reset"),
            (ClientFaultKind::ExpireLeases, "a Txn lock 2 7", "two leaders"),
        ] {
            assert_eq!(failure(kind, calls, line), Some(FailureKind::WrongResult), "{calls}");
        }
    }
}
