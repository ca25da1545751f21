//! Summary of a scenario for a team: each step with its results, and what the clients saw.
//!
//! The report draws it, and [`ScenarioSummary::to_markdown`] writes its table. All times are
//! seconds since the start of the scenario.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use serde::Serialize;

use kvraft_chaos::scenario::calls::CallStatistics;
use kvraft_chaos::scenario::expectation::OperationKind;
use kvraft_chaos::scenario::timeline::AlertPeriod;
use kvraft_chaos::scenario::{
    ExpectationResult, ExpectationScope, Finding, Scenario, Skipped, Timeline,
};
use kvraft_text::units::{short_duration, timestamp};

/// Number of parts into which the lane of a named client is divided, unless they get too short.
const BUCKETS: u32 = 400;
const MIN_BUCKET: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Serialize)]
pub struct ScenarioSummary {
    name: String,
    teaches: String,
    /// Start in seconds of the trial.
    offset: f64,
    steps: Vec<StepSummary>,
    /// Expectations for the whole run.
    findings: Vec<Finding>,
    skipped: Vec<Skipped>,
    alerts: Vec<AlertSpan>,
    /// Calls of each named client, in periods of `bucket` seconds.
    clients: BTreeMap<String, Vec<CallStatistics>>,
    bucket: f64,
}

/// Step, with everything that happened until the next one.
#[derive(Clone, Debug, Default, Serialize)]
struct StepSummary {
    name: Option<String>,
    text: String,
    /// `None` if it never began.
    began: Option<f64>,
    findings: Vec<Finding>,
    /// Sentences about the step itself, the clients and the first alert.
    outcome: Option<String>,
    clients: Vec<String>,
    alert: Option<String>,
}

#[derive(Clone, Debug, Serialize)]
struct AlertSpan {
    name: String,
    pages: bool,
    begun: f64,
    ended: f64,
}

impl ScenarioSummary {
    /// `findings` are in the order of the scenario's expectations.
    pub(crate) fn of(
        scenario: &Scenario,
        timeline: &Timeline,
        findings: &[Finding],
        offset: Duration,
    ) -> ScenarioSummary {
        let findings_of = |step: Option<usize>| {
            let is_meant = |scope| match scope {
                ExpectationScope::Whole => step.is_none(),
                ExpectationScope::Step(own) | ExpectationScope::After(own) => step == Some(own),
            };
            let all = scenario.expected().zip(findings);
            all.filter(|((scope, _), _)| is_meant(*scope)).map(|(_, one)| one.clone()).collect()
        };
        let steps = scenario.steps.iter().enumerate().map(|(index, step)| {
            let span = timeline.until_next_step(index);
            StepSummary {
                name: step.name.clone(),
                text: step.text.clone(),
                began: timeline.steps[index].0.map(|time| time.as_secs_f64()),
                findings: findings_of(Some(index)),
                outcome: outcome(scenario, timeline, index),
                clients: span.iter().flat_map(|span| describe_clients(timeline, span)).collect(),
                alert: span.and_then(|span| describe_alerts(timeline, &span)),
            }
        });
        let alert = |AlertPeriod { name, pages, period }: &AlertPeriod| AlertSpan {
            name: name.clone(),
            pages: *pages,
            begun: period.start.as_secs_f64(),
            ended: period.end.min(timeline.lasted).as_secs_f64(),
        };
        let bucket = (timeline.lasted / BUCKETS).max(MIN_BUCKET);
        let starts = (0..).map(|index| bucket * index).take_while(|time| *time < timeline.lasted);
        let clients = timeline.named_calls.iter().map(|(name, samples)| {
            let statistics = |start| CallStatistics::of(samples, &(start..start + bucket));
            (name.clone(), starts.clone().map(statistics).collect())
        });
        ScenarioSummary {
            name: scenario.name.clone(),
            teaches: scenario.teaches.clone(),
            offset: offset.as_secs_f64(),
            steps: steps.collect(),
            findings: findings_of(None),
            skipped: scenario.skipped.clone(),
            alerts: timeline.alerts.periods.iter().map(alert).collect(),
            clients: clients.collect(),
            bucket: bucket.as_secs_f64(),
        }
    }

    /// `verdict` and `not_tested` are lines of text. The trial began at `began_unix_millis`.
    pub(crate) fn to_markdown(
        &self,
        verdict: &str,
        not_tested: &[String],
        began_unix_millis: u64,
    ) -> String {
        let time =
            |seconds: f64| timestamp(began_unix_millis + ((self.offset + seconds) * 1e3) as u64);
        let row = |cells: [Vec<String>; 5]| {
            let cell = |lines: Vec<String>| Vec::from_iter(lines.iter().map(escaped)).join("<br>");
            format!("| {} |\n", cells.map(cell).join(" | "))
        };
        let mut text = format!(
            "# {}\n\n{}\n\n**{}** (`kvctl chaos run`, {} UTC)\n\n\
             | UTC | step | expectations | clients | first alert |\n|---|---|---|---|---|\n",
            escaped(&self.name),
            escaped(&self.teaches),
            escaped(verdict),
            time(0.0)[..16].replace('T', " "),
        );
        for step in &self.steps {
            let title = step.name.iter().chain([&step.text]).chain(&step.outcome);
            text += &row([
                Vec::from_iter(step.began.map(|began| time(began)[11..19].to_owned())),
                title.filter(|line| !line.is_empty()).cloned().collect(),
                step.findings.iter().map(describe_finding).collect(),
                step.clients.clone(),
                Vec::from_iter(step.alert.clone()),
            ]);
        }
        if !self.findings.is_empty() {
            let findings = self.findings.iter().map(describe_finding).collect();
            text += &row([vec![], vec!["the whole run".to_owned()], findings, vec![], vec![]]);
        }
        let skipped = self.skipped.iter().map(|skipped| skipped.text.clone());
        let missed = Vec::from_iter(skipped.chain(not_tested.iter().cloned()));
        if !missed.is_empty() {
            text += &format!("\nNot tested: {}.\n", escaped(missed.join(", ")));
        }
        text
    }
}

fn outcome(scenario: &Scenario, timeline: &Timeline, index: usize) -> Option<String> {
    let step = &scenario.steps[index];
    let Some(began) = timeline.steps[index].0 else { return Some("never began".to_owned()) };
    let is_own = |skipped: &&Skipped| skipped.line == step.line && skipped.text == step.text;
    let after = |time: Duration| short_duration(time.saturating_sub(began));
    Some(match (timeline.results.get(&index), timeline.steps[index].1) {
        _ if let Some(skipped) = scenario.skipped.iter().find(is_own) => {
            format!("skipped: {}", skipped.why)
        }
        (Some((time, Ok(_))), _) => format!("done after {}", after(*time)),
        (Some((_, Err(why))), _) => format!("not done: {why}"),
        (None, ended) => format!("for {}", after(ended?)),
    })
}

fn describe_clients(timeline: &Timeline, span: &Range<Duration>) -> Vec<String> {
    let gap = short_duration(timeline.longest_gap(OperationKind::Writes, span));
    let named = timeline.named_calls.iter().map(|(name, samples)| (name.as_str(), samples));
    let mut lines = vec![format!("writes paused for up to {gap}")];
    for (name, samples) in [("workload", &timeline.calls)].into_iter().chain(named) {
        let CallStatistics { calls, failed, failing_seconds, p99_seconds, is_partly_hidden } =
            CallStatistics::of(samples, span);
        let p99 = short_duration(Duration::from_secs_f64(p99_seconds));
        lines.push(match failing_seconds {
            0 if calls == 0 => format!("{name}: no calls"),
            0 => format!("{name}: no call failed, p99 {p99}"),
            seconds if is_partly_hidden => {
                format!("{name}: {failed} of {calls} failed; {seconds}s with a cut or an error")
            }
            seconds => format!("{name}: {failed} of {calls} failed over {seconds}s, p99 {p99}"),
        });
    }
    lines
}

fn describe_alerts(timeline: &Timeline, span: &Range<Duration>) -> Option<String> {
    let alerts = &timeline.alerts;
    match alerts.periods.iter().find(|alert| span.contains(&alert.period.start)) {
        Some(AlertPeriod { name, period, .. }) => {
            Some(format!("{name} after {}", short_duration(period.start - span.start)))
        }
        None => alerts.were_monitored(span).then(|| "none".to_owned()),
    }
}

fn describe_finding(Finding { text, held, measured, .. }: &Finding) -> String {
    let mark = match held {
        ExpectationResult::Yes => '✓',
        ExpectationResult::No => '✗',
        ExpectationResult::Unknown => '?',
    };
    format!("{mark} {text}: {measured}")
}

/// Returns one line that Markdown shows as it is.
fn escaped(text: impl AsRef<str>) -> String {
    let mut line = String::new();
    for letter in text.as_ref().chars() {
        if "\\`*_[]<>|#&~$@!".contains(letter) {
            line.push('\\');
        }
        line.push(if letter.is_control() { ' ' } else { letter });
    }
    line
}
