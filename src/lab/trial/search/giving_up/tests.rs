//! Failures of made-up runs, each with the nearest one of the other kind.

use proptest::prelude::*;

use super::*;
use crate::search::questions::FailureKind::{self, GaveUp, Hang, WrongResult};
use crate::search::questions::{Answer, Excuses};
use crate::search::record::sample;
use crate::suite::{TestFailure, TestId, TestResult};
use kvraft_chaos::client::ClientFaultSpec;
use kvraft_control::relay::API_SERVER;

const RESET: Kind = Kind::LoseResponse { reset: true };
const USUAL: &str = "a Watch k 1; a Put k 2; a Put k 3; a DeleteRange k 4";

const CASES: [(Kind, &str, FailureKind); 19] = [
    (RESET, "a Put! k 2", GaveUp),
    (RESET, "a Put! k 2; a Put! k 3", GaveUp),
    (RESET, "a Put! k 2; a LeaseKeepAlive - 2; a DeleteRange k 3; a Range k 3", GaveUp),
    (RESET, "a Put! k 2; a Put k 3", WrongResult),
    (RESET, "a Put! k 2; a Range k 2; a DeleteRange k 3", WrongResult),
    (RESET, "a Put! k 2; b Put other 3", WrongResult),
    (RESET, "a Put! k 2; a Range k 2; a DeleteRange! k 3", WrongResult),
    (RESET, "a DeleteRange! k 2", GaveUp),
    (RESET, "a DeleteRange! k 2; a DeleteRange k 2", WrongResult),
    (Kind::CompactWatch, "a WatchCancel! k 2", GaveUp),
    (Kind::CompactWatch, "a WatchCancel! k 2; store Put k 3", WrongResult),
    (Kind::HalfOpen, "a WatchEvents! k 2", WrongResult),
    (Kind::ExpireLeases, "a Txn lock 2 7; a LeaseRevoke! - 3 7", WrongResult),
    (Kind::ExpireLeases, "a Put! k 2 7", GaveUp),
    (Kind::ExpireLeases, "a Put! k 2 7; a Range k 2; a Put! k 2 7", WrongResult),
    (Kind::RevokeLeases, "a Put! k 2 7; a Range k 2; a Put! k 2 7", WrongResult),
    (Kind::Refuse, "a Watch k 1", GaveUp),
    (Kind::Refuse, "a Watch k 1; b Put k 2", WrongResult),
    (Kind::StallWatch, "a Watch k 1", WrongResult),
];

/// Returns a failed run whose fault is over with the first call.
fn failed(kind: Kind, calls: &str) -> RunRecord {
    let mut run = sample(calls);
    run.exit_code = Some(1);
    let of_client = Some(ClientFaultSpec::new("a", kind));
    let span = Some((0, run.calls[0].ended_micros));
    run.faults.push(FaultRecord { fired: true, span, of_client, ..FaultRecord::default() });
    run
}

fn classify(run: &RunRecord, reference: &RunRecord) -> Option<FailureKind> {
    Some(Answer::of(run, reference, Excuses::default())?.kind(run))
}

fn kind(run: &RunRecord) -> FailureKind {
    classify(run, &sample(USUAL)).unwrap()
}

fn result(name: &str, failure: Option<TestFailure>) -> TestResult {
    TestResult { id: TestId { name: name.to_owned(), ..TestId::default() }, failure }
}

proptest! {
    #[test]
    fn the_calls_decide_whatever_a_test_is_named_logs_or_reports(
        [name, log, message, details] in prop::array::uniform4(
            "(Timed out|connection reset|Unavailable|flaky|AssertionError|Test/|\n|.){0,6}"
        ),
        has_results: bool,
    ) {
        let failure = TestFailure { kind: message.clone(), message, details };
        for (fault, calls, expected) in CASES {
            let mut run = failed(fault, calls);
            run.add_line(None, log.clone());
            run.results = has_results.then(|| Ok(vec![result(&name, Some(failure.clone()))]));
            prop_assert_eq!(kind(&run), expected, "{}", calls);
        }
    }
}

#[test]
fn the_error_must_be_the_commands_own_and_recent() {
    let changes: [fn(&mut RunRecord); 4] = [
        |run| run.faults[0].fired = false,
        |run| run.services.push("a".to_owned()),
        |run| run.lasted += Duration::from_secs(10),
        |run| run.has_reached_final_check = true,
    ];
    for (index, change) in changes.into_iter().enumerate() {
        let mut run = failed(RESET, "a Put! k 2");
        change(&mut run);
        assert_eq!(kind(&run), WrongResult, "change {index}");
    }
}

#[test]
fn retries_with_an_expired_token_are_no_giving_up() {
    let calls = ["a Range! k 1"; 10].join(";");
    assert_eq!(kind(&failed(RESET, &calls)), GaveUp);
    assert_eq!(kind(&failed(Kind::ExpireToken, &calls)), WrongResult);

    let slow = RunRecord { lasted: Duration::from_secs(60), ..sample(USUAL) };
    assert_eq!(classify(&failed(Kind::ExpireToken, &calls), &slow), Some(WrongResult));
    assert_eq!(classify(&failed(Kind::ExpireToken, "a Range! k 1"), &slow), Some(GaveUp));
}

#[test]
fn a_program_may_stop_at_a_killed_node_before_the_supervisor_reports_it() {
    let mut run = failed(RESET, "a Put k 2");
    let confirmed = run.ended_micros() + 1_000;
    run.faults[0].span = Some((confirmed, confirmed));
    run.faults[0].of_client = None;
    assert_eq!(kind(&run), GaveUp);
    assert_eq!(classify(&run, &sample("a Put k 2")), Some(WrongResult));
}

#[test]
fn the_error_of_a_retry_is_not_the_injected_one() {
    let mut run = failed(RESET, "a LeaseRevoke! - 2; a LeaseRevoke - 2");
    run.calls[1].error = Some("etcdserver: lease not found".to_owned());
    assert_eq!(kind(&run), WrongResult);
}

#[test]
fn a_test_that_hangs_after_the_error_has_not_given_up() {
    assert_eq!(kind(&RunRecord { exit_code: None, ..failed(RESET, "a Put! k 2") }), Hang);
}

#[test]
fn among_several_tests_each_failure_needs_a_call_whose_keys_are_left_alone() {
    let mut reference = sample("a Put k 2; a Range k 2; a Put next 3");
    reference.results = Some(Ok(vec![result("a", None), result("b", None)]));
    for (calls, failures, expected) in [
        ("a Put! k 2; a Put next 3", 1, GaveUp),
        ("a Put! k 2; a Put next 3", 2, WrongResult),
        ("a Put! k 2; a Range k 2; a Put next 3", 1, WrongResult),
    ] {
        let results = Some(Ok(vec![result("a", Some(TestFailure::default())); failures]));
        let run = RunRecord { results, ..failed(RESET, calls) };
        assert_eq!(classify(&run, &reference), Some(expected), "{calls}");
    }
}

#[test]
fn beside_a_controller_a_test_has_gone_on_if_it_retries_or_polls() {
    for (calls, expected) in [
        ("a create! site; a create secret; a get site; a delete site", GaveUp),
        ("a create! secret; a create secret", WrongResult),
        ("a create! secret; a get site; a get site; a get site", WrongResult),
    ] {
        let mut run = failed(RESET, calls);
        run.calls.iter_mut().for_each(|call| call.node = API_SERVER.0);
        assert_eq!(kind(&run), expected, "{calls}");
    }
}

#[test]
fn a_client_notices_a_silent_loss_only_at_its_timeout() {
    for (reset, expected) in [(false, GaveUp), (true, WrongResult)] {
        for fault in [Kind::LoseRequest { reset }, Kind::LoseResponse { reset }] {
            let mut run = failed(fault, "a Put! k 2");
            run.lasted += Duration::from_secs(9);
            assert_eq!(kind(&run), expected, "{fault:?}");
        }
    }
}

#[test]
fn a_call_that_the_teardown_always_makes_is_no_retry() {
    let run = failed(RESET, "a MemberList! - 1; a MemberList - 1");
    assert_eq!(classify(&run, &sample("a MemberList - 1; a MemberList - 1")), Some(GaveUp));
    assert_eq!(classify(&run, &sample("a MemberList - 1")), Some(WrongResult));

    let reference = sample("a Range k 1; a DeleteRange k 2; a Range k 2");
    let kind = |calls| classify(&failed(RESET, calls), &reference);
    assert_eq!(kind("a Range! k 1; a DeleteRange k 2; a Range! k 2; a Range k 2"), Some(GaveUp));
    assert_eq!(kind("a Range! k 1; a Range k 1; a DeleteRange k 2"), Some(WrongResult));
}

#[test]
fn a_timeout_after_an_outage_is_giving_up_unless_the_test_watches() {
    for (calls, expected) in [("a Put k 2", GaveUp), ("a Watch k 1", WrongResult)] {
        let mut run = failed(Kind::Refuse, calls);
        run.faults[0].span = Some((run.calls[0].ended_micros, run.calls[0].ended_micros));
        run.lasted += Duration::from_secs(5);
        assert_eq!(kind(&run), expected, "{calls}");
    }
}

#[test]
fn a_broken_watch_excuses_only_a_test_that_ends_at_its_first_missed_write() {
    for (calls, expected) in [
        ("a Watch k 1; a Put k 2", GaveUp),
        ("a Watch k 1; a Put k 2; a Put k 3", WrongResult),
        ("a Watch k 1; a Put other 2", WrongResult),
        ("a Watch k 1; a Watch k 1; a Put k 2", WrongResult),
        ("a WatchCancel k 1; a Put k 2", WrongResult),
    ] {
        let mut run = failed(Kind::Reset, calls);
        run.faults[0].span = Some((run.calls[0].ended_micros, run.calls[0].ended_micros));
        assert_eq!(kind(&run), expected, "{calls}");
    }
}

#[test]
fn nothing_counts_after_the_first_failure() {
    let mut run = failed(RESET, "a Put! k 2; a Range k 2; a Put k 3");
    for (exit_code, call, expected) in
        [(Some(1), 0, GaveUp), (None, 0, GaveUp), (Some(1), 1, WrongResult)]
    {
        run.exit_code = exit_code;
        run.first_failure.micros = Some(run.calls[call].ended_micros + 1);
        assert_eq!(kind(&run), expected);
    }
}

#[test]
fn a_crash_is_no_giving_up_unless_it_is_the_error() {
    for (report, expected) in [
        ("panic: runtime error: index out of range", WrongResult),
        ("panic: unreachable", WrongResult),
        ("panic: etcdserver: no leader", GaveUp),
    ] {
        let mut run = failed(RESET, "a Put! k 2");
        run.first_failure.crash = Some(report.to_owned());
        assert_eq!(kind(&run), expected, "{report}");
    }
}
