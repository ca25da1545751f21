//! Made-up runs with one call each second, whose test fails between two of them.

use super::*;
use crate::search::record::{FaultRecord, sample};
use kvraft_chaos::client::{ClientFaultSpec, TransientError};

const RESET: Kind = Kind::LoseResponse { reset: true };
const NO_LEADER: Kind = Kind::Error { error: TransientError::NoLeader };
const REGISTERED: &str = "a LeaseGrant - 1 7; a Put k 2 7; a LeaseKeepAlive - 2 7";

/// Returns a run whose test fails at this time. Its fault has met the first call.
fn failed(kind: Kind, calls: &str, seconds: f64, message: &str) -> RunRecord {
    let mut run = RunRecord { exit_code: Some(1), is_hooked: true, ..sample(calls) };
    for call in run.calls.iter_mut().filter(|call| call.is_lost && kind == NO_LEADER) {
        call.error = Some("etcdserver: no leader".to_owned());
        call.is_applied = false;
    }
    let of_client = Some(ClientFaultSpec::new("a", kind));
    let span = Some((1_000_000, 1_000_000));
    run.faults.push(FaultRecord { fired: true, span, of_client, ..FaultRecord::default() });
    run.first_failure.micros = Some((seconds * 1e6) as u64);
    run.first_failure.message = message.to_owned();
    run
}

fn answer_to(run: &RunRecord) -> Answer {
    Answer::of(run, &sample("a Put k 2"), Excuses::default()).unwrap()
}

fn slow(test_waited: f64, program_needed: f64) -> Answer {
    let [test_waited, program_needed] = [test_waited, program_needed].map(Duration::from_secs_f64);
    Answer::Advice(Advice::SlowRecovery { test_waited, program_needed })
}

#[test]
fn only_the_error_of_this_fault_shows_that_a_test_has_given_up() {
    let unanswered = Kind::LoseRequest { reset: false };
    for (kind, message, has_given_up) in [
        (NO_LEADER, "cannot register: etcdserver: no leader", true),
        (NO_LEADER, "nobody leads", false),
        (NO_LEADER, "context deadline exceeded", false),
        (NO_LEADER, "required revision has been compacted", false),
        (RESET, "error reading from server: EOF", true),
        (RESET, "timed out waiting for the event", false),
        (unanswered, "context deadline exceeded", true),
    ] {
        let answer = answer_to(&failed(kind, "a Put! k 2; a Put other 3", 2.5, message));
        assert_eq!(answer == Answer::GaveUp, has_given_up, "{kind:?}: {message}");
    }
}

#[test]
fn an_error_in_other_words_must_arrive_at_once() {
    use FailureSource::{Error, Value};
    for (source, log, seconds, expected) in [
        (Error, "", 1.1, Answer::GaveUp),
        (Error, "", 1.9, Answer::NoRecovery),
        (Value, "", 1.1, Answer::NoRecovery),
        (Value, "lock: etcdserver: no leader", 1.1, Answer::GaveUp),
        (Value, "lock: etcdserver: no leader", 1.9, Answer::NoRecovery),
        (Value, "retrying of unary invoker failed: etcdserver: no leader", 1.1, Answer::NoRecovery),
    ] {
        let mut run = failed(NO_LEADER, "a Put! k 2", seconds, "no luck");
        run.first_failure.source = source;
        run.add_line(None, log.to_owned());
        run.output[0].micros = 1_050_000;
        assert_eq!(answer_to(&run), expected, "{source:?} {log} {seconds}");
    }
}

#[test]
fn an_error_after_a_further_request_is_no_longer_ours() {
    for (later, has_given_up) in [("Range", false), ("Put", false), ("Watch", true)] {
        let mut run = failed(NO_LEADER, &format!("a Put! k 2; a {later} k 2"), 1.1, "not found");
        run.first_failure.source = FailureSource::Error;
        run.calls[1].began_micros = 1_010_000;
        run.calls[1].ended_micros = 1_020_000;
        assert_eq!(answer_to(&run) == Answer::GaveUp, has_given_up, "{later}");
    }
}

#[test]
fn a_recovery_redoes_what_was_broken() {
    let lost = &format!("{REGISTERED}; store Delete k 3");
    let back = &format!("{lost}; a LeaseGrant - 3 8; a Put k 4 8");
    for (kind, calls, seconds, expected) in [
        (NO_LEADER, "a Put! k 2; a Range k 1; a Txn k 2", 2.5, slow(1.5, 2.0)),
        (NO_LEADER, "a Put! k 2; a Range k 1; a Range k 1", 2.5, Answer::NoRecovery),
        (NO_LEADER, "a Put! k 2; a Range k 1; a Put other 2", 2.5, Answer::NoRecovery),
        (NO_LEADER, "a Put! k 2; a Put! j 2; a Put k 2", 2.5, Answer::NoRecovery),
        (NO_LEADER, "a Put! k 2; a Range k 1; a DeleteRange k 2", 2.5, Answer::NoRecovery),
        // These writes went on all the time.
        (NO_LEADER, "a Put! k 2; a Put k 2; a Put k 3; a Put k 4", 3.5, Answer::NoRecovery),
        (Kind::CompactWatch, "a WatchCancel! k 1; a Range k 1; a Watch k 1", 2.5, slow(1.5, 2.0)),
        (Kind::RevokeLeases, back, 4.5, slow(3.5, 5.0)),
        (Kind::RevokeLeases, &format!("{lost}; a LeaseGrant - 3 8"), 4.5, Answer::NoRecovery),
        (Kind::Reset, "a Watch k 1; a Put k 2; a Watch k 2", 2.5, slow(1.5, 2.0)),
        (Kind::Reset, "a Watch k 1; a Put k 2; a LeaseKeepAlive - 2", 2.5, Answer::NoRecovery),
    ] {
        assert_eq!(answer_to(&failed(kind, calls, seconds, "not there")), expected, "{calls}");
    }
}

#[test]
fn no_recovery_excuses_a_crash_or_a_finding() {
    let mut crashed = failed(NO_LEADER, "a Put! k 2; a Put k 2", 1.5, "nil dereference");
    assert_eq!(answer_to(&crashed), slow(0.5, 1.0));
    crashed.first_failure.source = FailureSource::Crash;
    crashed.first_failure.crash = Some("panic: nil dereference".to_owned());
    assert_eq!(answer_to(&crashed), Answer::Bug);
    assert_eq!(answer_to(&failed(RESET, "a Put! k 2; a Put k 3", 2.05, "EOF")), Answer::Bug);
}

#[test]
fn a_program_that_keeps_retrying_with_a_dead_lease_has_neither_given_up_nor_an_excuse() {
    let excuses = Excuses { revocation: true, half_open: true };
    for (attempts, expected) in [(4, Answer::GaveUp), (5, Answer::NoRecovery)] {
        let calls = vec!["a Put k 2 7"; attempts].join(";");
        let mut run = failed(Kind::RevokeLeases, &calls, attempts as f64 + 0.05, "lease not found");
        for call in &mut run.calls {
            call.error = Some("etcdserver: requested lease not found".to_owned());
            call.is_applied = false;
        }
        assert_eq!(Answer::of(&run, &sample("a Put k 2"), excuses), Some(expected));
    }
}

#[test]
fn the_cause_and_its_calls_show_a_retry_that_has_failed_its_comparison() {
    let calls = "a Txn! claim 2; a Range other 2; a Put log 3; a Range job 3; a Txn claim 3";
    let mut run = failed(RESET, calls, 5.05, "the job is taken");
    run.calls[0].has_comparison_held = Some(true);
    run.calls[4].has_comparison_held = Some(false);
    run.calls[4].is_applied = false;
    assert_eq!(
        recovery::describe(&run).unwrap(),
        "a's Txn of `claim` took effect, but got no response, \
         and the comparison of its retry failed"
    );
    let lines = crate::search::timeline::decisive_calls(&run, None);
    assert!(lines[0].contains("Txn claim → comparison held, revision 2, response withheld"));
    assert!(lines[2].contains("Txn claim → comparison failed"), "{lines:?}");
}
