//! The verdict as JUnit XML.

use quick_junit::{NonSuccessKind, Report, TestCase, TestCaseStatus, TestSuite};

use crate::check::{CheckResult, render};
use kvraft_chaos::scenario::{ExpectationResult, Finding};
use kvraft_checker::history::Count;
use kvraft_trial::TrialCheck;
use kvraft_trial::experiment::judgement::Judgement;
use kvraft_trial::known_bugs::BugMatch;
use kvraft_trial::rare_states::RareState;

/// Returns the report of `kvctl check`, with a test case for each expectation and the statistics as
/// properties.
pub fn report(judgement: &Judgement, command: &str) -> Report {
    let Judgement { record, statistics, findings, .. } = judgement;
    let checked = &CheckResult::of(judgement);
    let mut report = render::junit(command, checked);
    let mut suite = TestSuite::new("expectations");
    for Count { f, ok, fail, mismatch, info } in &statistics.operations {
        let counts = format!("{ok} ok, {fail} fail, {mismatch} mismatch, {info} info");
        suite.add_property((format!("operations.{f}"), counts));
    }
    let gap = statistics.longest_gap.seconds.to_string();
    suite.add_property(("longest_gap_seconds", gap.as_str()));
    if let Some(watches) = &statistics.watches {
        let silence = watches.longest_silence_seconds.to_string();
        suite.add_property(("watches.longest_silence_seconds", silence.as_str()));
    }
    let disruptions = &statistics.casualties;
    for (name, count) in [
        ("leader_changes", disruptions.leader_changes),
        ("node_starts", disruptions.node_starts),
        ("snapshots_installed", disruptions.snapshots_installed),
        ("snapshots_installed_under_watches", disruptions.snapshots_installed_under_watches),
    ] {
        suite.add_property((format!("casualties.{name}"), count.to_string()));
    }
    for (index, TrialCheck { name, held, detail, .. }) in record.checks.iter().enumerate() {
        let status = status(*held, detail, checked.known_bugs.of_checks.get(&index));
        suite.add_test_case(TestCase::new(*name, status));
    }
    for Finding { line, text, held, measured } in findings {
        let name = if *line == 0 { text.clone() } else { format!("line {line}: {text}") };
        suite.add_test_case(TestCase::new(name, status(*held, measured, None)));
    }
    report.add_test_suite(suite);
    let mut suite = TestSuite::new("rare states");
    for state in &record.rare_states {
        suite.add_property((state.name, state.reached.to_string().as_str()));
        let mut status =
            if state.reached > 0 { TestCaseStatus::success() } else { TestCaseStatus::skipped() };
        status.set_message(describe_state(state));
        suite.add_test_case(TestCase::new(state.name, status));
    }
    report.add_test_suite(suite);
    report
}

fn status(held: ExpectationResult, detail: &str, known_bug: Option<&BugMatch>) -> TestCaseStatus {
    match held {
        ExpectationResult::Yes => TestCaseStatus::success(),
        ExpectationResult::No => render::violated_status(detail, known_bug),
        ExpectationResult::Unknown => {
            let mut status = TestCaseStatus::non_success(NonSuccessKind::Error);
            status.set_message(detail);
            status
        }
    }
}

fn describe_state(state: &RareState) -> String {
    match state.reached {
        0 => format!("not tested: it needs {}", state.needs),
        1 => "reached once".to_owned(),
        times => format!("reached {times} times"),
    }
}
