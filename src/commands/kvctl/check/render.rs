//! Output of the verdict as text, JSON and JUnit XML.

use std::path::Path;

use quick_junit::{NonSuccessKind, Report, TestCase, TestCaseStatus, TestSuite};
use serde::Serialize;

use super::CheckResult;
use kvraft_checker::history::Count;
use kvraft_checker::judge::{Property, Subject, SubjectVerdict, UnknownReason};
use kvraft_cli::Global;
use kvraft_cli::common::output_files::{self, FileKind};
use kvraft_cli::common::units::short_duration;
use kvraft_cli::failure::Failure;
use kvraft_cli::output::{self, Format, Table};
use kvraft_trial::known_bugs::BugMatch;
use kvraft_trial::properties::{
    FoundViolation, PropertyResult, PropertyStatus, all_violations, concerns, distinct_violations,
};
use kvraft_trial::summary::clearest_reason;
use kvraft_trial::wording::counted;

#[derive(Serialize)]
pub struct CheckJson<'a> {
    verdict: &'static str,
    operations: Vec<Count>,
    pub keys: usize,
    keys_valid: usize,
    keys_violated: usize,
    keys_unknown: usize,
    seconds: f64,
    properties: Vec<PropertyResult>,
    violations: Vec<ViolationJson<'a>>,
    /// One violation of each kind, for the text.
    #[serde(skip)]
    distinct: Vec<ViolationJson<'a>>,
    unknown: Vec<UnknownKeyJson>,
    /// Each known bug once, for the text.
    #[serde(skip)]
    known_bugs: Vec<&'a BugMatch>,
}

#[derive(Serialize)]
pub struct ViolationJson<'a> {
    #[serde(skip)]
    subject: usize,
    key: String,
    property: &'static str,
    story: &'a [String],
    why: &'a str,
    part: Vec<OperationJson>,
    #[serde(skip_serializing_if = "Option::is_none")]
    known_bug: Option<&'a BugMatch>,
}

#[derive(Serialize)]
struct OperationJson {
    process: u64,
    f: &'static str,
    line: u64,
    ended_line: Option<u64>,
}

#[derive(Serialize)]
pub struct UnknownKeyJson {
    key: String,
    why: &'static str,
}

/// Prints the verdict.
pub fn print_verdict(global: &Global, checked: &CheckResult<'_>) -> Result<(), Failure> {
    let printed = to_json(checked);
    match global.output {
        Format::Json => output::json(&printed),
        Format::Name => {
            printed.violations.iter().try_for_each(|found| output::verbatim(&found.key))
        }
        Format::Table => print_text(&printed, checked),
    }
}

pub fn to_json<'a>(checked: &CheckResult<'a>) -> CheckJson<'a> {
    let named = |subject: &Subject| subject.name(checked.history);
    let json = |found: Vec<_>| found.iter().map(|it| violation_json(checked, it)).collect();
    let unknown = checked.subjects.iter().filter_map(|subject| match &subject.verdict {
        SubjectVerdict::Unknown(why) => {
            Some(UnknownKeyJson { key: named(subject), why: reason(*why) })
        }
        _ => None,
    });
    // The model judges the keys of all messages at once, so most of them have no subject.
    let keys = checked.history.keys.len();
    let of_model = keys.saturating_sub(checked.count(|_| true));
    let stopped =
        checked.count(|judged| *judged == SubjectVerdict::Unknown(UnknownReason::Stopped));
    let undecided = if stopped > 0 || checked.subjects.is_empty() { of_model } else { 0 };
    CheckJson {
        verdict: checked.verdict().name(),
        operations: checked.history.counts(),
        keys,
        keys_valid: checked.count(|judged| *judged == SubjectVerdict::Valid) + of_model - undecided,
        keys_violated: checked.violated(),
        keys_unknown: checked.unknown() + undecided,
        seconds: checked.elapsed.as_secs_f64(),
        properties: checked.properties.clone(),
        violations: json(all_violations(checked.subjects, checked.known_bugs)),
        distinct: json(distinct_violations(checked.subjects, checked.known_bugs)),
        unknown: unknown.collect(),
        known_bugs: checked.known_bugs.bugs(),
    }
}

fn violation_json<'a>(
    checked: &CheckResult<'a>,
    &FoundViolation { index, subject, violation, known_bug }: &FoundViolation<'a>,
) -> ViolationJson<'a> {
    let part = violation.part.iter().map(|index| {
        let operation = &checked.history.operations[*index];
        OperationJson {
            process: operation.process,
            f: operation.call.name(),
            line: operation.called.line,
            ended_line: operation.ended.map(|ended| ended.line),
        }
    });
    ViolationJson {
        subject: index,
        key: subject.name(checked.history),
        property: violation.property.name(),
        story: &violation.story.lines,
        why: &violation.story.why,
        part: part.collect(),
        known_bug,
    }
}

fn reason(why: UnknownReason) -> &'static str {
    match why {
        UnknownReason::Steps => "steps",
        _ => "stopped",
    }
}

fn print_text(printed: &CheckJson<'_>, checked: &CheckResult<'_>) -> Result<(), Failure> {
    print_operations(&printed.operations)?;
    if checked.why_without_evidence().is_none() {
        output::line("")?;
        print_properties(&printed.properties)?;
    }
    print_violations(printed)?;
    print_hints(printed, "again with");
    output::line(format!("\n{}: {}", printed.verdict, explain_verdict(printed, checked)))
}

/// Returns the reason for the verdict, or the size of a valid history.
fn explain_verdict(printed: &CheckJson<'_>, checked: &CheckResult<'_>) -> String {
    let shown = distinct_violations(checked.subjects, checked.known_bugs);
    if let Some(reason) = clearest_reason(shown, checked.history) {
        return reason;
    }
    if let Some(why) = checked.why_without_evidence() {
        return format!("{why}, so nothing was checked");
    }
    let keys = counted(printed.keys as u64, "key");
    if printed.keys_unknown > 0 {
        return format!("{} of {keys} could not be decided", printed.keys_unknown);
    }
    let operations = counted(checked.history.calls().count() as u64, "operation");
    format!("{operations} on {keys} in {}", short_duration(checked.elapsed))
}

/// Prints the outcomes of the operations of each function.
pub fn print_operations(counts: &[Count]) -> Result<(), Failure> {
    let mut table = Table::new(&["operation", "ok", "fail", "mismatch", "unknown"]);
    for count in counts {
        let numbers = [count.ok, count.fail, count.mismatch, count.info].map(|n| n.to_string());
        table.add_row([count.f.to_owned()].into_iter().chain(numbers));
    }
    table.print()
}

fn print_properties(properties: &[PropertyResult]) -> Result<(), Failure> {
    properties.iter().try_for_each(|it| output::line(format!("{}: {}", it.name, it.detail)))
}

/// Prints one contradiction of each kind, and the known bugs among them.
fn print_violations(printed: &CheckJson<'_>) -> Result<(), Failure> {
    printed.distinct.iter().try_for_each(print_violation)?;
    if let more @ 1.. = printed.violations.len() - printed.distinct.len() {
        output::line(format!("\n… and {more} more, which `kvctl check -o json` lists"))?;
    }
    print_known_bugs(printed)
}

impl<'a> CheckJson<'a> {
    pub fn violation_of(&self, subject: Option<usize>) -> Option<&ViolationJson<'a>> {
        self.violations.iter().find(|found| Some(found.subject) == subject)
    }

    /// Describes the known bugs that match, ready to be printed.
    pub fn describe_known_bugs(&self) -> Vec<String> {
        let describe = |bug: &&BugMatch| format!("\n{}\n  {}", bug.note, bug.summary);
        self.known_bugs.iter().map(describe).map(output::paragraph).collect()
    }
}

impl ViolationJson<'_> {
    /// Returns the story, ready to be printed. Beyond `max_steps`, it has only the last steps.
    pub fn describe(&self, max_steps: usize) -> String {
        let mut lines = vec![format!("\n{} of `{}` is violated:", self.property, self.key)];
        let skipped = self.story.len().saturating_sub(max_steps);
        lines.extend((skipped > 0).then(|| "  The report has the earlier steps.".to_owned()));
        lines.extend(self.story[skipped..].iter().map(|step| format!("  {step}")));
        lines.push(format!("  {}", self.why));
        lines.extend(
            self.known_bug.map(|bug| format!("  This matches the known bug {}.", bug.name)),
        );
        Vec::from_iter(lines.iter().map(output::paragraph)).join("\n")
    }
}

fn print_violation(found: &ViolationJson<'_>) -> Result<(), Failure> {
    output::styled_line(found.describe(usize::MAX))
}

fn print_known_bugs(printed: &CheckJson<'_>) -> Result<(), Failure> {
    printed.describe_known_bugs().iter().try_for_each(output::styled_line)?;
    suggest_accepting(printed);
    Ok(())
}

pub fn suggest_accepting(printed: &CheckJson<'_>) {
    let open = printed.known_bugs.iter().filter(|bug| !bug.accepted);
    let open: Vec<_> = open.map(|bug| bug.name).collect();
    if !open.is_empty() {
        output::note(format!(
            "to fail only for other violations, add: --accept {}",
            open.join(",")
        ));
    }
}

/// Returns the status of a violation's test case. That of an accepted bug is skipped.
pub fn violated_status(why: &str, known_bug: Option<&BugMatch>) -> TestCaseStatus {
    let mut status = match known_bug {
        Some(bug) if bug.accepted => TestCaseStatus::skipped(),
        _ => TestCaseStatus::non_success(NonSuccessKind::Failure),
    };
    status.set_message(known_bug.map_or(why.to_owned(), |bug| format!("{}: {why}", bug.note)));
    status
}

/// Suggests how to check the unknown keys. `again` is the command that repeats the check.
pub fn print_hints(printed: &CheckJson<'_>, again: &str) {
    let stopped = printed.unknown.iter().filter(|unknown| unknown.why == "stopped").count();
    if stopped > 0 {
        output::note(format!("{stopped} keys were not checked in time: try {again} --timeout 1h"));
    }
    if printed.unknown.len() > stopped {
        let steps = printed.unknown.len() - stopped;
        output::note(format!(
            "{steps} keys have too many possible orders: try {again} --max-steps 1000000000"
        ));
    }
}

/// Returns the verdict as JUnit XML, with a test case for each property and one for each key that
/// violates it or could not be checked. An unknown key is an error: neither a failure nor a
/// success.
pub fn junit(name: &str, checked: &CheckResult<'_>) -> Report {
    let mut report = Report::new(name);
    report.set_time(checked.elapsed);
    for result in &checked.properties {
        let property = result.property;
        let mut suite = TestSuite::new(property.name());
        suite.add_property(("evidence", result.evidence.to_string().as_str()));
        for (index, subject) in checked.subjects.iter().enumerate() {
            let is_idle = result.status == PropertyStatus::NotTested && property.needs().is_some();
            if is_idle || !concerns(checked.history, subject, property) {
                continue;
            }
            let status = match &subject.verdict {
                SubjectVerdict::Violated(violation) => {
                    let story = &violation.story;
                    let known_bug = checked.known_bugs.of_subjects.get(&index);
                    let mut status = violated_status(&story.why, known_bug);
                    status.set_description(story.lines.join("\n"));
                    status
                }
                SubjectVerdict::Unknown(why) => {
                    let mut status = TestCaseStatus::non_success(NonSuccessKind::Error);
                    status.set_message(format!(
                        "no verdict: out of {}",
                        match why {
                            UnknownReason::Steps => "steps",
                            _ => "time",
                        }
                    ));
                    status
                }
                _ => continue,
            };
            suite.add_test_case(TestCase::new(
                format!("key {}", subject.name(checked.history)),
                status,
            ));
        }
        let of_watches = property == Property::Watches;
        let valid = checked.valid(of_watches);
        if let Some(why) = checked.why_without_evidence() {
            let mut status = TestCaseStatus::non_success(NonSuccessKind::Error);
            status.set_message(format!("no verdict: {why}"));
            suite.add_test_case(TestCase::new("history", status));
        } else if result.status == PropertyStatus::NotTested {
            let mut status = TestCaseStatus::skipped();
            status.set_message(&result.detail);
            suite.add_test_case(TestCase::new("not tested", status));
        } else if valid > 0 || suite.test_cases.is_empty() {
            let name = format!("{valid} keys that are valid");
            suite.add_test_case(TestCase::new(name, TestCaseStatus::success()));
        }
        report.add_test_suite(suite);
    }
    report
}

/// Writes a report to a file.
pub fn write_junit(report: &Report, path: &Path) -> Result<(), Failure> {
    let xml = report
        .to_string()
        .map_err(|error| Failure::failed(format!("cannot write JUnit XML: {error}")))?;
    // The library removes control characters, but not these two, which XML also forbids.
    let xml = xml.replace('\u{fffe}', r"\u{fffe}").replace('\u{ffff}', r"\u{ffff}");
    output_files::write(path, FileKind::Junit, &xml)
}
