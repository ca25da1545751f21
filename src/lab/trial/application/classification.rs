//! Kind of a failure. A program that stops at an injected error has not computed anything wrong.

use std::fmt;
use std::time::Duration;

use serde::Serialize;

use super::kubernetes::record::KubernetesRecord;
use super::record::RunRecord;
use crate::program_link::is_successful;
use kvraft_chaos::client::ClientFaultKind;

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
    if run.faults.iter().all(|fault| fault.of_client.as_ref().is_some_and(|it| is_silent(it.kind)))
    {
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

/// Returns true if no call fails because of this fault.
fn is_silent(kind: ClientFaultKind) -> bool {
    use ClientFaultKind::{DelayWatch, ExpireLeases, HalfOpen, LagWatch, RevokeLeases, StallWatch};
    matches!(
        kind,
        ExpireLeases | RevokeLeases | StallWatch | HalfOpen | DelayWatch { .. } | LagWatch { .. }
    )
}

#[cfg(test)]
mod tests {
    use super::super::record::{FaultRecord, sample};
    use super::*;
    use kvraft_chaos::client::ClientFaultSpec;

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
