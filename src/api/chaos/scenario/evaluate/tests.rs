use super::*;
use crate::scenario::calls::{CallOutcome, CallSample};
use crate::scenario::expectation::OperationKind;
use crate::scenario::timeline::AlertPeriod;
use kvraft_types::NodeId;

fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Run of ten seconds, with a fault from 2 to 6 s during which no write is acknowledged before
/// 4 s.
fn seen() -> Timeline {
    let write =
        |at| Answered { calls: OperationKind::Writes, called: secs(at), answered: secs(at) };
    Timeline {
        lasted: secs(10),
        steps: vec![(Some(secs(2)), Some(secs(6)))],
        answered: [0, 1, 4, 5, 6, 7, 8, 9].map(write).into(),
        elections: vec![(secs(3), NodeId(2))],
        leaders: vec![
            (secs(0), Some(NodeId(1))),
            (secs(2), None),
            (secs(3), Some(NodeId(2))),
            (secs(8), None),
        ],
        ready: vec![(secs(0), true), (secs(2), false), (secs(7), true)],
        voters: vec![(secs(0), 5)],
        replicas_equal: Some(true),
        ..Timeline::default()
    }
}

fn check(text: &str, of: ExpectationScope) -> (ExpectationResult, String) {
    let word = crate::scenario::spanned::SpannedText { text, at: 0 };
    let what = crate::scenario::expectation::parse(word).unwrap();
    let seen = seen();
    evaluate_in_span(&what, seen.span(of).unwrap(), &seen)
}

#[test]
fn events_after_the_run_are_ignored() {
    let late = Answered { calls: OperationKind::Reads, called: secs(5), answered: secs(11) };
    let mut seen = Timeline { answered: vec![late], ..seen() };
    let resume = Expectation::Resume { calls: OperationKind::Reads, within: secs(9) };
    assert_eq!(evaluate_in_span(&resume, secs(4)..secs(6), &seen).0, ExpectationResult::Unknown);
    let resume = Expectation::Resume { calls: OperationKind::Reads, within: secs(5) };
    assert_eq!(evaluate_in_span(&resume, secs(4)..secs(6), &seen).0, ExpectationResult::No);
    // A fault that outlasts the run, and the period after it.
    seen.steps = vec![(Some(secs(9)), Some(secs(12)))];
    assert_eq!(seen.span(ExpectationScope::Step(0)), Some(secs(9)..secs(10)));
    assert_eq!(seen.span(ExpectationScope::After(0)), None);
}

#[test]
fn a_fault_that_the_end_of_the_run_cuts_short_proves_no_absence() {
    let text = "name = \"late\"\nteaches = \"Something.\"\nnodes = 3\nlasts = \"10s\"\n\
                expect = \"the verdict holds\"\n\
                [[step]]\nwhen = \"20 writes\"\ndo = \"isolate leader\"\nfor = \"4s\"\n\
                expect = [\"at least 1 election\", \"no write is acknowledged\"]\n";
    let scenario =
        crate::scenario::read(crate::scenario::Source { name: "late.toml", text }).unwrap();
    let results = |begun, ended| {
        let seen = Timeline { steps: vec![(Some(secs(begun)), Some(secs(ended)))], ..seen() };
        let findings = evaluate(&scenario, &seen);
        (findings[0].held, findings[1].held)
    };
    assert_eq!(results(5, 9), (ExpectationResult::No, ExpectationResult::No));
    assert_eq!(results(9, 10), (ExpectationResult::Unknown, ExpectationResult::No));
}

#[test]
fn an_interrupted_run_breaks_only_what_the_rest_could_not_have_mended() {
    let text = "name = \"long\"\nteaches = \"Something.\"\nnodes = 3\nlasts = \"60s\"\n\
                expect = [\"at least 2 elections\", \"4 voters\", \"no election\"]\n\
                [[step]]\ndo = \"isolate leader\"\nfor = \"4s\"\n";
    let scenario =
        crate::scenario::read(crate::scenario::Source { name: "long.toml", text }).unwrap();
    let results = |lasted| {
        let findings = evaluate(&scenario, &Timeline { lasted: secs(lasted), ..seen() });
        Vec::from_iter(findings.iter().map(|finding| finding.held.to_string()))
    };
    assert_eq!(results(10), ["unknown", "unknown", "NO"]);
    assert_eq!(results(60), ["NO", "NO", "NO"]);
}

#[test]
fn each_expectation_is_checked_over_its_period() {
    let whole = ExpectationScope::Whole;
    let during = ExpectationScope::Step(0);
    let after = ExpectationScope::After(0);
    for (text, of, held, measured) in [
        (
            "writes resume within 2s",
            during,
            ExpectationResult::Yes,
            "the first write was acknowledged after 2.0s",
        ),
        (
            "writes resume within 1s",
            during,
            ExpectationResult::No,
            "the first write was acknowledged after 2.0s",
        ),
        (
            "reads resume within 9s",
            during,
            ExpectationResult::Unknown,
            "not in the 8.0s until the end",
        ),
        ("reads resume within 3s", during, ExpectationResult::No, "not in the 8.0s until the end"),
        ("writes never stop for 2s", during, ExpectationResult::Yes, "acknowledged: 2.0s"),
        ("writes never stop for 2s", whole, ExpectationResult::No, "acknowledged: 3.0s"),
        ("no write is acknowledged", during, ExpectationResult::No, "2 writes called in that time"),
        ("no read is answered", whole, ExpectationResult::Yes, "0 reads called in that time"),
        ("at least 3 writes", after, ExpectationResult::Yes, "4 writes were acknowledged"),
        ("no election", whole, ExpectationResult::No, "1 election"),
        ("no election", after, ExpectationResult::Yes, "0 elections"),
        ("a new leader within 1s", during, ExpectationResult::Yes, "after 1.0s"),
        ("node 2 leads", during, ExpectationResult::Yes, "node 2 leads"),
        ("node 1 leads", during, ExpectationResult::No, "node 2 leads"),
        ("node 2 leads", whole, ExpectationResult::No, "no node leads"),
        ("writes never stop for 4s", during, ExpectationResult::Unknown, "acknowledged: 2.0s"),
        ("node 2 is not elected", whole, ExpectationResult::No, "it was elected at 3.0s"),
        ("node 2 is not elected", after, ExpectationResult::Yes, "it was not elected"),
        ("ready within 1s", after, ExpectationResult::Yes, "after 1.0s"),
        ("ready within 4s", during, ExpectationResult::No, "after 5.0s"),
        ("5 voters", whole, ExpectationResult::Yes, "5 voters"),
        ("all replicas are equal", whole, ExpectationResult::Yes, "equal"),
        ("the verdict holds", whole, ExpectationResult::Unknown, "undecided"),
    ] {
        let found = check(text, of);
        assert!(found.0 == held && found.1.contains(measured), "{text} {of:?}: {found:?}");
    }
}

#[test]
fn alerts_and_calls_hold_fail_or_stay_unknown() {
    use ExpectationResult::{No, Unknown, Yes};
    let alert = |name: &str, pages, period| AlertPeriod { name: name.to_owned(), pages, period };
    let calls = |time, millis, count, outcome| CallSample {
        time: secs(time),
        latency: Duration::from_millis(millis),
        count,
        outcome,
    };
    let mut seen = seen();
    seen.alerts.periods =
        vec![alert("Old", false, secs(1)..secs(3)), alert("Lost", true, secs(4)..secs(5))];
    seen.alerts.unmonitored = vec![secs(9)];
    seen.calls = vec![calls(3, 10, 98, CallOutcome::Served), calls(4, 900, 2, CallOutcome::Failed)];
    let hidden = vec![calls(3, 5, 9, CallOutcome::Served), calls(4, 0, 0, CallOutcome::Hidden)];
    seen.named_calls.insert("app".to_owned(), hidden);
    for (text, span, expected) in [
        ("alert Lost fires within 2s", 2..6, Yes),
        ("alert Lost fires within 1s", 2..6, No),
        ("alert Other fires within 3s", 2..6, No),
        ("alert Other fires within 4s", 6..10, Unknown),
        ("alert Old fires within 1s", 2..6, Unknown),
        ("nothing pages", 0..4, Yes),
        ("nothing pages", 2..6, No),
        ("nothing pages", 6..10, Unknown),
        ("p99 latency below 1s", 2..6, Yes),
        ("p99 latency below 900ms", 2..6, No),
        ("p99 latency below 1s", 6..10, Unknown),
        ("errors below 3%", 2..6, Yes),
        ("errors below 2%", 2..6, No),
        ("errors of app below 1%", 2..4, Yes),
        ("errors of app below 1%", 2..6, Unknown),
        ("p99 latency of app below 1ms", 2..6, No),
    ] {
        let what = crate::scenario::expectation::parse(crate::scenario::spanned::SpannedText {
            text,
            at: 0,
        })
        .unwrap();
        let found = evaluate_in_span(&what, secs(span.start)..secs(span.end), &seen);
        assert_eq!(found.0, expected, "{text} {span:?}: {}", found.1);
    }
}
