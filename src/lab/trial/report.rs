//! Report of a trial: one HTML page that needs no other files.
//!
//! The page consists of a frame (`report.html`), a program that draws (`report.js`) and the data as
//! JSON. The program inserts data into the page as text only. Each `<` is written as JSON's
//! `\u003c`, so that no value of a history can close the element that contains the data.
//!
//! A browser can easily draw some ten thousand operations. If there are more, the page shows the
//! notable ones and a sample of the others, and states what was left out.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::Serialize;
use serde_json::{Value, json};

use super::disturbances::{ActionKind, TimedAction};
use super::experiment::judgement::Judgement;
use super::known_bugs::BugMatch;
use super::properties::{FoundViolation, all_violations, distinct_violations};
use super::scenario_summary::ScenarioSummary;
use super::statistics::{Curves, Statistics};
use super::summary::{Summary, common_name};
use super::verdict::{ClusterDescription, TrialRecording, TrialVerdict};
use super::workload::Workload;
use kvraft_chaos::scenario::Finding;
use kvraft_checker::explanation::CitedStep;
use kvraft_checker::history::{Call, FUNCTIONS, Found, History, Operation, Outcome};
use kvraft_host::observe::VERSION;
use kvraft_text::advice::Command;
use kvraft_types::NodeId;

const TEMPLATE: &str = include_str!("report.html");
pub const STYLE: &str = include_str!("report.css");
const SCRIPT: &str = include_str!("report.js");

/// Maximum number of operations drawn.
const MAX_DRAWN: usize = 20_000;
/// Duration in nanoseconds above which an operation is notable.
const SLOW_NANOS: u64 = 100_000_000;
/// Maximum number of characters shown of a value.
const MAX_SHOWN: usize = 60;

#[derive(Serialize)]
struct ReportData<'a> {
    verdict: TrialVerdict,
    command: &'a str,
    seed: u64,
    began_unix_millis: u64,
    build: &'static str,
    cluster: &'a ClusterDescription,
    versions: &'a BTreeMap<NodeId, String>,
    workload: &'a Workload,
    /// Number of operations and of other requests.
    calls: usize,
    allowed_faults: &'a [String],
    summary: &'a Summary,
    expectations: &'a [Finding],
    scenario: Option<&'a ScenarioSummary>,
    /// Exits of nodes and changes of the members.
    actions: Vec<Value>,
    /// True if the reason describes the first of the violations.
    explains_first: bool,
    statistics: &'a Statistics,
    curves: &'a Curves,
    /// End of the timeline in seconds.
    end: f64,
    /// Number of clients that work at the same time. A process has the lane `process % lanes`.
    lanes: u64,
    operations: DrawnOperations,
    injuries: Vec<Value>,
    leaderships: Vec<Value>,
    violation_count: usize,
    /// The shortest violation of each kind.
    violations: Vec<ReportedViolation<'a>>,
    known_bugs: Vec<&'a BugMatch>,
    history: Value,
    check_again: String,
}

/// Operations to draw.
#[derive(Serialize)]
struct DrawnOperations {
    /// Number of operations in the history.
    count: usize,
    /// Description of the omitted operations; empty if there are none.
    left_out: String,
    functions: [&'static str; FUNCTIONS.len()],
    keys: Vec<String>,
    /// Lane, process, function, outcome, start and end (in microseconds; -1: no end), key, node,
    /// line and value.
    rows: Vec<Value>,
}

#[derive(Serialize)]
struct ReportedViolation<'a> {
    key: String,
    property: &'static str,
    /// Such as `stale read`.
    common_name: Option<&'static str>,
    story: &'a [String],
    why: &'a str,
    marks: Vec<Mark>,
    known_bug: Option<&'a BugMatch>,
}

/// Step of a violation's story in the timeline. The times are in seconds.
#[derive(Serialize)]
struct Mark {
    number: usize,
    process: Option<u64>,
    begun: f64,
    ended: f64,
}

/// Returns the whole page. `command` is its heading, and `path` the location of the history.
pub fn page(judgement: &Judgement, command: &str, path: &str) -> String {
    let data = data(judgement, command, path);
    // The data contains nothing that JSON cannot represent, so this does not fail.
    let json = serde_json::to_string(&data).unwrap_or_default().replace('<', "\\u003c");
    let (before, after) = TEMPLATE.split_once("/*DATA*/").unwrap_or((TEMPLATE, ""));
    let (between, end) = after.split_once("/*SCRIPT*/").unwrap_or((after, ""));
    [&before.replace("/*STYLE*/", STYLE), json.as_str(), between, SCRIPT, end].concat()
}

fn data<'a>(judgement: &'a Judgement, command: &'a str, path: &str) -> ReportData<'a> {
    let Judgement { record, result, known_bugs: known, statistics, summary, .. } = judgement;
    let history = record.history();
    // The page begins with the violation that the reason describes.
    let is_main = |it: &FoundViolation<'_>| Some(it.index) == summary.subject;
    let all = all_violations(&result.subjects, known);
    let violation_count = all.len();
    let main = all.into_iter().filter(is_main);
    let others = distinct_violations(&result.subjects, known).into_iter();
    let violations = Vec::from_iter(main.chain(others.filter(|it| !is_main(it))));
    let part: BTreeSet<usize> =
        violations.iter().flat_map(|it| it.violation.part.iter().copied()).collect();
    let injected_fault = |it: &super::InjectedFault| {
        let begun = seconds(it.begun);
        let ended = seconds(it.ended);
        let kind = if it.is_users { format!("yours: {}", it.kind) } else { it.kind.clone() };
        json!({ "kind": kind, "what": it.what, "begun": begun, "ended": ended,
                "refused": it.refused })
    };
    let leadership = |it: &super::Leadership| {
        let since = seconds(it.since);
        json!({ "since": since, "leader": it.leader, "term": it.term })
    };
    ReportData {
        verdict: result.verdict,
        command,
        seed: record.seed,
        began_unix_millis: record.began_unix_millis,
        build: VERSION,
        cluster: &record.cluster,
        versions: &record.versions,
        workload: &record.workload,
        calls: history.calls().count(),
        allowed_faults: &record.allowed_faults,
        explains_first: summary.subject.is_some(),
        summary,
        expectations: &judgement.findings,
        scenario: judgement.scenario.as_ref(),
        actions: record.actions.iter().filter_map(action).collect(),
        statistics,
        curves: &statistics.curves,
        end: seconds(end(history).max(record.worked.as_nanos() as u64)),
        lanes: record.lanes,
        operations: drawn(record, &part),
        injuries: record.injected_faults.iter().map(injected_fault).collect(),
        leaderships: record.leaderships.iter().map(leadership).collect(),
        violation_count,
        violations: violations.iter().map(|found| reported_violation(history, found)).collect(),
        known_bugs: known.bugs(),
        history: json!({ "path": path, "lines": record.recording.lines,
                         "xxh3": record.recording.hash }),
        check_again: Command::kvctl("check").path(path).to_string(),
    }
}

fn action(TimedAction { kind, node, period }: &TimedAction) -> Option<Value> {
    let (lane, what, label) = match kind {
        ActionKind::Pause => ("restarts", "is paused", None),
        ActionKind::Stop | ActionKind::Kill => ("restarts", "is down", None),
        ActionKind::AddMember => ("members", "joins", Some(format!("+{node}"))),
        ActionKind::RemoveMember => ("members", "is removed", Some(format!("−{node}"))),
        ActionKind::Transfer => return None,
    };
    Some(json!({ "lane": lane, "node": node, "what": format!("node {node} {what}"),
                 "label": label, "begun": seconds(period.start), "ended": seconds(period.end) }))
}

/// Returns the opening of a scenario's page as Markdown.
pub fn markdown(judgement: &Judgement) -> Option<String> {
    let Judgement { scenario, record, result, summary, .. } = judgement;
    let reason = summary.reason.iter().map(|reason| format!(": {reason}"));
    let verdict = result.verdict.name().to_owned() + &String::from_iter(reason);
    let not_tested = Vec::from_iter(summary.not_tested.iter().map(|missed| missed.name.clone()));
    Some(scenario.as_ref()?.to_markdown(&verdict, &not_tested, record.began_unix_millis))
}

fn reported_violation<'a>(
    history: &History,
    &FoundViolation { subject, violation, known_bug, .. }: &FoundViolation<'a>,
) -> ReportedViolation<'a> {
    let mark = |&CitedStep { number, process, called, ended }: &CitedStep| {
        let begun = seconds(called.time?);
        let ended = ended.and_then(|position| position.time).map_or(begun, seconds);
        Some(Mark { number, process, begun, ended })
    };
    ReportedViolation {
        key: subject.name(history),
        property: violation.property.name(),
        common_name: common_name(violation, history),
        story: &violation.story.lines,
        why: &violation.story.why,
        marks: violation.story.cited.iter().filter_map(mark).collect(),
        known_bug,
    }
}

fn drawn(record: &TrialRecording, part: &BTreeSet<usize>) -> DrawnOperations {
    let history = record.history();
    let count = history.operations.len();
    let notable = |(index, operation): &(usize, &Operation)| {
        part.contains(index)
            || !matches!(operation.outcome, Outcome::Ok { .. })
            || is_slow(operation)
    };
    let all = || history.operations.iter().enumerate();
    let important = all().filter(notable).count();
    // Up to half of the drawn operations may be notable ones. If all of them fit, all are drawn.
    let each = |count: usize, room: usize| count.div_ceil(room.max(1)).max(1);
    let each_notable = each(important, MAX_DRAWN / 2);
    let room = MAX_DRAWN - (important / each_notable).min(MAX_DRAWN / 2);
    let each_other = each(count - important, room);
    let mut notables = 0;
    let mut others = 0;
    let mut rows = Vec::new();
    for (index, operation) in all() {
        let (counter, each) = match notable(&(index, operation)) {
            true => (&mut notables, each_notable),
            false => (&mut others, each_other),
        };
        *counter += 1;
        if part.contains(&index) || (*counter - 1) % each == 0 {
            rows.push(row(operation, record.lanes));
        }
    }
    let left_out = match (each_notable, each_other) {
        (1, 1) => String::new(),
        (1, other) => format!(
            "They include all that failed, stayed unknown or took longer than 100 ms; of the rest, \
             one in {other}."
        ),
        (notable, other) => format!(
            "They include one in {notable} of those that failed, stayed unknown or took longer \
             than 100 ms; of the rest, one in {other}."
        ),
    };
    let keys = history.keys.iter().map(ToString::to_string).collect();
    DrawnOperations { count, left_out, functions: FUNCTIONS, keys, rows }
}

fn is_slow(operation: &Operation) -> bool {
    let ended = operation.ended.and_then(|ended| ended.time);
    let took = ended.zip(operation.called.time).map(|(end, called)| end.saturating_sub(called));
    took.is_none_or(|took| took > SLOW_NANOS)
}

fn row(operation: &Operation, lanes: u64) -> Value {
    let f = FUNCTIONS.iter().position(|name| *name == operation.call.name());
    let outcome = match operation.outcome {
        Outcome::Ok { .. } => 0,
        Outcome::Failed => 1,
        Outcome::Mismatch => 2,
        Outcome::Unknown => 3,
    };
    let micros = |nanos: u64| nanos / 1_000;
    let ended = operation.ended.and_then(|ended| ended.time);
    // The end of an unknown operation is the time at which its client gave up.
    let ended = ended.map_or(json!(-1), |nanos| json!(micros(nanos)));
    json!([
        operation.process % lanes.max(1),
        operation.process,
        f,
        outcome,
        micros(operation.called.time.unwrap_or_default()),
        ended,
        operation.key,
        operation.node,
        operation.called.line,
        value(operation),
    ])
}

/// Returns the value that was written or found.
fn value(operation: &Operation) -> String {
    let some = |value: &Option<Bytes>| value.as_ref().map_or("nothing".to_owned(), text);
    match (&operation.call, &operation.outcome) {
        (_, Outcome::Ok { found: Found::Value(found), .. }) => format!("found {}", some(found)),
        (Call::Write(value) | Call::Append(value), _) => text(value),
        (Call::Cas { old, new }, _) => format!("{} → {}", some(old), some(new)),
        _ => String::new(),
    }
}

/// Shortens a long value to its end, which is more informative because of appends.
fn text(value: &Bytes) -> String {
    let text = String::from_utf8_lossy(value);
    let skipped = text.chars().count().saturating_sub(MAX_SHOWN);
    let shown: String = text.chars().skip(skipped).collect();
    if skipped > 0 { format!("…{shown}") } else { shown }
}

/// Returns the last time in a history.
fn end(history: &History) -> u64 {
    let ends = history.operations.iter().filter_map(|it| it.ended.unwrap_or(it.called).time);
    ends.max().unwrap_or_default()
}

fn seconds(nanos: u64) -> f64 {
    nanos as f64 / 1e9
}
