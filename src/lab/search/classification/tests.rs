//! Failures of made-up runs, each with the nearest one of the other kind.

use std::time::Duration;

use super::FailureKind::{GaveUp, Hang, WrongResult};
use super::*;
use crate::record::{FaultRecord, OutputLine, sample};
use kvraft_chaos::client::{ClientFaultKind, ClientFaultSpec};
use kvraft_suite::parse;

const RESET: ClientFaultKind = ClientFaultKind::LoseResponse { reset: true };
const SILENT: ClientFaultKind = ClientFaultKind::LoseResponse { reset: false };
const USUAL: &str = "a Watch k 1; a Put k 2; a Put k 3";

/// Returns a run whose fault is over with the first call, and that ends with this output.
fn failed(kind: ClientFaultKind, calls: &str, output: &str) -> RunRecord {
    let mut run = sample(calls);
    run.exit_code = Some(1);
    let of_client = Some(ClientFaultSpec::new("a", kind));
    let span = Some((0, run.calls[0].ended_micros));
    run.faults.push(FaultRecord { fired: true, span, of_client, ..FaultRecord::default() });
    let micros = run.ended_micros();
    let line = |text: &str| OutputLine { micros, service: None, text: text.to_owned() };
    run.output.extend(output.lines().map(line));
    run
}

fn kind(run: &RunRecord) -> FailureKind {
    classify(run, &sample(USUAL)).unwrap()
}

#[test]
fn a_program_has_given_up_only_if_it_names_the_error_that_it_got() {
    for (fault, calls, output, expected) in [
        (RESET, "a Put! k 2", "Error: 14 UNAVAILABLE: read ECONNRESET", GaveUp),
        (RESET, "a Put! k 2", "counted 21", WrongResult),
        (RESET, "a Put! k 2", "Error: context deadline exceeded", WrongResult),
        (SILENT, "a Put! k 2", "Error: context deadline exceeded", GaveUp),
        (RESET, "a Put! k 2", "    assert get(k) == v\nConnectionResetError", GaveUp),
        (
            RESET,
            "a Put! k 2",
            "ConnectionResetError\nAssertionError: 21 != 20\nFAILED",
            WrongResult,
        ),
        (RESET, "a Put! k 2", "connection reset\nFAILED test_a - assert 21 == 20", WrongResult),
        (RESET, "a Put! k 2; a Put other 3; a DeleteRange k 4", "connection reset", GaveUp),
        (RESET, "a Put! k 2; a Put k 3", "connection reset\ncounted 21", WrongResult),
        (RESET, "a Put! k 2; a Range k 2", "connection reset\ncounted 21", WrongResult),
        (RESET, "a Put! k 2", "", GaveUp),
        (RESET, "a Put! k 2; a Put other 3", "", WrongResult),
        (ClientFaultKind::ExpireLeases, "a Txn lock 2 7", "a lost its connection", WrongResult),
    ] {
        assert_eq!(kind(&failed(fault, calls, output)), expected, "{calls}: {output}");
    }
}

#[test]
fn the_error_must_be_the_commands_own_and_recent() {
    let gave_up = failed(RESET, "a Put! k 2", "connection reset");
    let changes: [fn(&mut RunRecord); 4] = [
        |run| run.faults[0].fired = false,
        |run| run.services.push("a".to_owned()),
        |run| run.lasted += Duration::from_secs(10),
        |run| {
            let logged = run.output[0].clone();
            run.output[0].micros += 1_000_000;
            run.output.push_front(logged);
        },
    ];
    assert_eq!(kind(&gave_up), GaveUp);
    for (index, change) in changes.into_iter().enumerate() {
        let mut run = gave_up.clone();
        change(&mut run);
        assert_eq!(kind(&run), WrongResult, "change {index}");
    }
}

#[test]
fn a_program_may_report_a_killed_node_before_the_supervisor_does() {
    let mut run = failed(RESET, "a Put k 2", "connection reset");
    let confirmed = run.ended_micros() + 1_000;
    run.faults[0].span = Some((confirmed, confirmed));
    run.faults[0].of_client = None;
    assert_eq!(kind(&run), GaveUp);
}

#[test]
fn the_error_of_a_retry_is_not_the_injected_one() {
    let mut run = failed(RESET, "a LeaseRevoke! - 2; a LeaseRevoke - 2", "lease not found");
    run.calls[1].error = Some("etcdserver: lease not found".to_owned());
    assert_eq!(kind(&run), WrongResult);
    run.calls[1].fingerprint += 1;
    assert_eq!(kind(&run), GaveUp);
}

#[test]
fn a_hang_is_one_unless_the_test_waits_for_a_writer_that_has_given_up() {
    for (calls, expected) in [
        ("a Watch k 1; a Put! k 2", GaveUp),
        ("a Put! k 2; a Watch k 2", Hang),
        ("a Watch k 1; a Put! k 2; a Range k 2", Hang),
        ("a Watch k 1; a Put k 2; a Put! k 3", Hang),
        ("a Watch k 1; a Range! k 1; a Range! k 1", Hang),
        ("a Put! k 2", Hang),
    ] {
        let mut run = failed(RESET, calls, "");
        run.exit_code = None;
        assert_eq!(kind(&run), expected, "{calls}");
    }
}

#[test]
fn a_test_may_assert_on_the_error_or_get_it_from_another_program() {
    for (calls, message, output, expected) in [
        ("a Put! k 2", "AssertionError: ConnectionResetError is no KeyError", "", GaveUp),
        ("a Put! k 2; a Put k 3", "AssertionError: 21 after ConnectionResetError", "", WrongResult),
        ("a Put! k 2", "AssertionError: 21 != 20", "connection reset", WrongResult),
        ("a Put! k 2", "exit status 1", "connection reset", GaveUp),
        ("a Put! k 2; a DeleteRange k 3", "fetch failed", "", GaveUp),
        ("a Watch k 1; a Put! k 2", "AssertionError: 1 event, not 2", "", GaveUp),
        ("a Put! k 2; a Put k 3", "Flaky", "connection reset", GaveUp),
        ("a Put! k 2; a Put k 3", "Flaky", "connection reset\nAssertionError", WrongResult),
        ("a Put! k 2; a Range other 2", "KeyError", "", WrongResult),
        ("a Put! k 2; a Put other 3", "exit status 1", "connection reset", WrongResult),
    ] {
        let mut run = failed(RESET, calls, output);
        let xml =
            format!("<testsuite><testcase><error message='{message}'/></testcase></testsuite>");
        run.results = Some(Ok(parse(&xml).unwrap()));
        assert_eq!(kind(&run), expected, "{calls}: {message}");
    }
}

#[test]
fn the_results_of_each_runner_tell_the_kinds_apart() {
    for runner in ["nextest", "node", "pytest", "unittest"] {
        let path = format!("{}/../suite/samples/{runner}.xml", env!("CARGO_MANIFEST_DIR"));
        let results = parse(&std::fs::read_to_string(path).unwrap()).unwrap();
        // The calls and the output suggest the opposite for the test that has given up.
        let mut run = failed(RESET, "a Put! k 2; a Range k 2", "AssertionError");
        run.exit_code = Some(0);
        for result in &results {
            run.results = Some(Ok(vec![result.clone()]));
            let expected = match result.id.name.as_str() {
                "test_passes" => None,
                "test_stops_at_the_error" => Some(GaveUp),
                _ => Some(WrongResult),
            };
            assert_eq!(classify(&run, &sample(USUAL)), expected, "{runner}: {}", result.id);
        }
        run.results = Some(Ok(results));
        assert_eq!(kind(&run), WrongResult);
    }
}
