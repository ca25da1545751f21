//! Evaluation of expectations, with the measured values.

use std::ops::Range;
use std::time::Duration;

use serde::Serialize;

use super::expectation::{Expectation, OperationKind};
use super::model::{ExpectationScope, Expected, Scenario};
use super::timeline::{Answered, Timeline};
use kvraft_text::units::short_duration;

/// Result of an expectation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum ExpectationResult {
    Yes,
    No,
    /// The observations do not decide it.
    Unknown,
}

impl std::fmt::Display for ExpectationResult {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            ExpectationResult::Yes => "yes",
            ExpectationResult::No => "NO",
            ExpectationResult::Unknown => "unknown",
        })
    }
}

/// Expectation with its result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// Text in the file. `line` is its line number.
    pub text: String,
    pub line: usize,
    pub held: ExpectationResult,
    /// Description of the measured value.
    pub measured: String,
}

/// Evaluates all expectations of a scenario.
pub fn evaluate(scenario: &Scenario, timeline: &Timeline) -> Vec<Finding> {
    let one = |(of, expected): (ExpectationScope, &Expected)| {
        let (held, measured) = match timeline.span(of) {
            Some(span) if is_cut_short(scenario, of, &span, timeline) => {
                evaluate_in_part(&expected.what, span, timeline)
            }
            Some(span) => evaluate_in_span(&expected.what, span, timeline),
            None => (ExpectationResult::Unknown, "the run did not get that far".to_owned()),
        };
        Finding { text: expected.text.clone(), line: expected.line, held, measured }
    };
    scenario.expected().map(one).collect()
}

/// Returns true if the run ended before the period would have.
fn is_cut_short(
    scenario: &Scenario,
    scope: ExpectationScope,
    span: &Range<Duration>,
    seen: &Timeline,
) -> bool {
    if span.end == seen.lasted && seen.lasted < scenario.lasts {
        return true;
    }
    let ExpectationScope::Step(step) = scope else { return false };
    scenario.steps[step].lasts.is_some_and(|lasts| span.start + lasts > seen.lasted)
}

/// Evaluates an expectation over the beginning of its period. What has not happened yet might have
/// happened in the rest.
fn evaluate_in_part(
    what: &Expectation,
    span: Range<Duration>,
    seen: &Timeline,
) -> (ExpectationResult, String) {
    let may_follow = match *what {
        Expectation::Some { .. } | Expectation::Leads { .. } | Expectation::Voters { .. } => true,
        Expectation::Elections { least, .. } => count_elections(&span, seen) < least,
        _ => false,
    };
    let duration = short_duration(span.end - span.start);
    match evaluate_in_span(what, span, seen) {
        (ExpectationResult::No, measured) if may_follow => {
            let measured = format!("{measured}, but the run ended {duration} into that period");
            (ExpectationResult::Unknown, measured)
        }
        result => result,
    }
}

fn count_elections(span: &Range<Duration>, seen: &Timeline) -> u64 {
    seen.elections.iter().filter(|(at, _)| span.contains(at)).count() as u64
}

fn from_bool(is: bool) -> ExpectationResult {
    if is { ExpectationResult::Yes } else { ExpectationResult::No }
}

fn evaluate_in_span(
    what: &Expectation,
    span: Range<Duration>,
    seen: &Timeline,
) -> (ExpectationResult, String) {
    match *what {
        Expectation::Resume { calls, within } => {
            let (one, answered) = calls.words();
            // Answers after the end of the run do not count, because the faults have ended by then.
            let since = |it: &Answered| {
                it.calls == calls && it.called >= span.start && it.answered <= seen.lasted
            };
            let first = seen.answered.iter().filter(|it| since(it)).map(|it| it.answered).min();
            evaluate_deadline(
                first,
                within,
                &span,
                seen,
                &format!("the first {one} was {answered}"),
            )
        }
        Expectation::NewLeader { within } => {
            let mut elections = seen.elections.iter().filter(|(at, _)| *at >= span.start);
            let first = elections.next().map(|(at, _)| *at);
            evaluate_deadline(first, within, &span, seen, "the election was won")
        }
        Expectation::Ready { within } => {
            let at_once = seen.ready.iter().rev().find(|(at, _)| *at <= span.start);
            let first = match at_once {
                Some((_, true)) => Some(span.start),
                _ => seen.ready.iter().find(|(at, is)| *is && *at > span.start).map(|(at, _)| *at),
            };
            evaluate_deadline(first, within, &span, seen, "all members had caught up")
        }
        Expectation::GoOn { calls, gap } => {
            let longest = longest_gap(calls, &span, seen);
            let (one, answered) = calls.words();
            let duration = short_duration(longest);
            let held = match longest <= gap {
                // So short a period could not contain a longer gap.
                true if span.end - span.start <= gap => ExpectationResult::Unknown,
                held => from_bool(held),
            };
            (held, format!("the longest time in which no {one} was {answered}: {duration}"))
        }
        Expectation::Cease { calls } => {
            let inside = |it: &&Answered| {
                it.calls == calls && it.called >= span.start && it.answered < span.end
            };
            let count = seen.answered.iter().filter(inside).count();
            let (one, answered) = calls.words();
            (from_bool(count == 0), format!("{count} {one}s called in that time were {answered}"))
        }
        Expectation::Some { calls, least } => {
            let inside = |it: &&Answered| it.calls == calls && span.contains(&it.answered);
            let count = seen.answered.iter().filter(inside).count() as u64;
            let (one, answered) = calls.words();
            (from_bool(count >= least), format!("{count} {one}s were {answered}"))
        }
        Expectation::Elections { least, most } => {
            let count = count_elections(&span, seen);
            let s = if count == 1 { "" } else { "s" };
            (from_bool((least..=most).contains(&count)), format!("{count} election{s}"))
        }
        Expectation::NotElected { node } => {
            let mut won = seen.elections.iter().filter(|(at, by)| span.contains(at) && *by == node);
            match won.next() {
                Some((at, _)) => {
                    (ExpectationResult::No, format!("it was elected at {}", short_duration(*at)))
                }
                None => (ExpectationResult::Yes, "it was not elected".to_owned()),
            }
        }
        Expectation::Leads { node } => {
            match seen.leaders.iter().rev().find(|(at, _)| *at <= span.end) {
                Some((_, Some(leader))) => {
                    (from_bool(*leader == node), format!("node {leader} leads"))
                }
                Some((_, None)) => (ExpectationResult::No, "no node leads".to_owned()),
                None => (ExpectationResult::Unknown, "the leader was not observed".to_owned()),
            }
        }
        Expectation::Voters { count } => {
            match seen.voters.iter().rev().find(|(at, _)| *at <= span.end) {
                Some((_, voters)) => (from_bool(*voters == count), format!("{voters} voters")),
                None => (ExpectationResult::Unknown, "the voters are unknown".to_owned()),
            }
        }
        Expectation::ReplicasEqual => from_option(seen.replicas_equal, "equal", "different"),
        Expectation::Verdict => from_option(seen.verdict, "linearizable, nothing lost", "violated"),
    }
}

fn from_option(is: Option<bool>, yes: &str, no: &str) -> (ExpectationResult, String) {
    match is {
        Some(true) => (ExpectationResult::Yes, yes.to_owned()),
        Some(false) => (ExpectationResult::No, no.to_owned()),
        None => (ExpectationResult::Unknown, "undecided".to_owned()),
    }
}

/// Evaluates an event that must happen within a time limit after the start of a period.
fn evaluate_deadline(
    first: Option<Duration>,
    within: Duration,
    span: &Range<Duration>,
    seen: &Timeline,
    what: &str,
) -> (ExpectationResult, String) {
    match first.map(|first| first.saturating_sub(span.start)) {
        Some(after) => {
            (from_bool(after <= within), format!("{what} after {}", short_duration(after)))
        }
        None => {
            let watched = seen.lasted.saturating_sub(span.start);
            let held =
                if watched < within { ExpectationResult::Unknown } else { ExpectationResult::No };
            (held, format!("not in the {} until the end", short_duration(watched)))
        }
    }
}

fn longest_gap(calls: OperationKind, span: &Range<Duration>, seen: &Timeline) -> Duration {
    let answers = seen.answered.iter().filter(|it| it.calls == calls).map(|it| it.answered);
    let mut times: Vec<Duration> = answers.filter(|at| span.contains(at)).collect();
    times.push(span.start);
    times.push(span.end);
    times.sort_unstable();
    let gaps = times.windows(2).map(|pair| pair[1].saturating_sub(pair[0]));
    gaps.max().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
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
            momentary: Default::default(),
            replicas_equal: Some(true),
            verdict: None,
        }
    }

    fn check(text: &str, of: ExpectationScope) -> (ExpectationResult, String) {
        let word = crate::spanned::SpannedText { text, at: 0 };
        let what = crate::expectation::parse(word).unwrap();
        let seen = seen();
        evaluate_in_span(&what, seen.span(of).unwrap(), &seen)
    }

    #[test]
    fn events_after_the_run_are_ignored() {
        let late = Answered { calls: OperationKind::Reads, called: secs(5), answered: secs(11) };
        let mut seen = Timeline { answered: vec![late], ..seen() };
        let resume = Expectation::Resume { calls: OperationKind::Reads, within: secs(9) };
        assert_eq!(
            evaluate_in_span(&resume, secs(4)..secs(6), &seen).0,
            ExpectationResult::Unknown
        );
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
        let scenario = crate::read(crate::Source { name: "late.toml", text }).unwrap();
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
        let scenario = crate::read(crate::Source { name: "long.toml", text }).unwrap();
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
            (
                "reads resume within 3s",
                during,
                ExpectationResult::No,
                "not in the 8.0s until the end",
            ),
            ("writes never stop for 2s", during, ExpectationResult::Yes, "acknowledged: 2.0s"),
            ("writes never stop for 2s", whole, ExpectationResult::No, "acknowledged: 3.0s"),
            (
                "no write is acknowledged",
                during,
                ExpectationResult::No,
                "2 writes called in that time",
            ),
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
}
