//! Evaluation of expectations, with the measured values.

use std::ops::Range;
use std::time::Duration;

use serde::Serialize;

use super::calls::CallStatistics;
use super::expectation::Expectation;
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
        Expectation::Some { .. }
        | Expectation::Leads { .. }
        | Expectation::Voters { .. }
        | Expectation::Latency { .. }
        | Expectation::Errors { .. } => true,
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
            let longest = seen.longest_gap(calls, &span);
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
        Expectation::Alert { ref name, within } => {
            let mut own = seen.alerts.periods.iter().filter(|alert| alert.name == *name);
            let first =
                own.find(|alert| alert.period.end > span.start).map(|alert| alert.period.start);
            if first.is_some_and(|first| first < span.start) {
                return (ExpectationResult::Unknown, "it was firing already".to_owned());
            }
            let result = evaluate_deadline(first, within, &span, seen, "it fired");
            let is_in_time = result.0 == ExpectationResult::Yes;
            evaluate_alerts(result, is_in_time, &(span.start..span.start + within), seen)
        }
        Expectation::NothingPages => {
            let mut pages = seen.alerts.periods.iter().filter(|alert| alert.pages);
            let page =
                pages.find(|alert| alert.period.start < span.end && span.start < alert.period.end);
            let measured = page.map_or("no page".to_owned(), |page| format!("{} paged", page.name));
            evaluate_alerts((from_bool(page.is_none()), measured), page.is_some(), &span, seen)
        }
        Expectation::Latency { ref client, below } => evaluate_calls(
            client.as_ref(),
            &span,
            seen,
            |CallStatistics { calls, p99_seconds, .. }| {
                let p99 = Duration::from_secs_f64(p99_seconds);
                (p99 < below, format!("{} in {calls} calls", short_duration(p99)))
            },
        ),
        Expectation::Errors { ref client, below } => evaluate_calls(
            client.as_ref(),
            &span,
            seen,
            |CallStatistics { calls, failed, .. }| {
                (
                    (failed as f64) < below * calls as f64,
                    format!("{failed} of {calls} calls failed"),
                )
            },
        ),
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

/// Evaluates an expectation about alerts. Silence proves nothing while no Prometheus runs.
fn evaluate_alerts(
    (held, measured): (ExpectationResult, String),
    has_fired: bool,
    span: &Range<Duration>,
    seen: &Timeline,
) -> (ExpectationResult, String) {
    match has_fired || seen.alerts.were_monitored(span) {
        true => (held, measured),
        false => (ExpectationResult::Unknown, "Prometheus did not run all the time".to_owned()),
    }
}

/// Evaluates a bound on the calls of a named client, or else of the workload.
fn evaluate_calls(
    client: Option<&String>,
    span: &Range<Duration>,
    seen: &Timeline,
    measure: impl Fn(CallStatistics) -> (bool, String),
) -> (ExpectationResult, String) {
    let samples = client.map_or(Some(&seen.calls), |name| seen.named_calls.get(name));
    let statistics = CallStatistics::of(samples.map_or(&[], Vec::as_slice), span);
    let (holds, measured) = measure(statistics);
    match statistics {
        CallStatistics { is_partly_hidden: true, calls, .. } if holds || calls == 0 => {
            (ExpectationResult::Unknown, "a cut or a pause has hidden some calls".to_owned())
        }
        CallStatistics { calls: 0, .. } => (ExpectationResult::Unknown, "no calls".to_owned()),
        _ => (from_bool(holds), measured),
    }
}

#[cfg(test)]
mod tests;
