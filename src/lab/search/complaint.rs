//! A program's own account of its failure: from its runner's results, or else its last output.

use std::collections::BTreeSet;

use crate::record::RunRecord;
use kvraft_suite::{TestFailure, TestId};

/// Longest pause between two lines of one report.
const PAUSE_MICROS: u64 = 300_000;

/// Time by which a fault of nodes can precede its record, which begins when the supervisor has
/// confirmed it.
const NODE_FAULT_MICROS: u64 = 1_000_000;

pub struct Complaint {
    /// `None` if the runner has named no failed test.
    pub test: Option<String>,
    /// Text that says why the test has failed.
    pub reason: String,
    /// All that the runner reports, which may quote the test's source.
    pub details: String,
    /// The line that says it best.
    pub headline: String,
    /// True if the runner has reported an exception, and not only what the test has printed.
    pub is_exception: bool,
}

/// Returns a complaint for each failed test, or else one for the whole command.
pub fn complaints(run: &RunRecord) -> Vec<Complaint> {
    let of_tests = Vec::from_iter(run.failed_tests().map(|(test, it)| of_test(test, it)));
    if of_tests.is_empty() { vec![of_command(run)] } else { of_tests }
}

fn of_test(test: &TestId, failure: &TestFailure) -> Complaint {
    let TestFailure { kind, message, details } = failure;
    let reason = failure.reason();
    // A title, such as the place of a panic, says less than the line after it.
    let after_title = reason.strip_prefix(message).and_then(|rest| rest.lines().nth(1));
    Complaint {
        test: Some(test.to_string()),
        reason: format!("{kind}\n{reason}"),
        details: format!("{kind}\n{message}\n{details}"),
        headline: after_title.or(reason.lines().next()).unwrap_or(kind).trim().to_owned(),
        is_exception: reason == message,
    }
}

fn of_command(run: &RunRecord) -> Complaint {
    if let Some(error) = run.results_error().filter(|_| run.exit_code == Some(0)) {
        let text = error.to_string();
        return Complaint {
            test: None,
            reason: text.clone(),
            details: text.clone(),
            headline: text,
            is_exception: false,
        };
    }
    let has_node_fault = run.faults.iter().any(|fault| fault.of_client.is_none());
    let head_start = if has_node_fault { NODE_FAULT_MICROS } else { 0 };
    let since = run.first_hit().unwrap_or_default().saturating_sub(head_start);
    let own = run.output.iter().filter(|it| it.service.is_none() && !it.text.trim().is_empty());
    let lines = Vec::from_iter(own.filter(|line| line.micros >= since));
    let pause = lines.windows(2).rposition(|pair| pair[1].micros > pair[0].micros + PAUSE_MICROS);
    let report = &lines[pause.map_or(0, |index| index + 1)..];
    let texts = Vec::from_iter(report.iter().map(|line| line.text.as_str()));

    // A program that has logged the same error before has gone on after it.
    let end = lines.last().map_or(0, |line| line.micros);
    let (earlier, last) =
        lines.split_at(lines.partition_point(|it| it.micros + PAUSE_MICROS < end));
    let without_numbers = |text: &str| text.replace(|c: char| c.is_ascii_digit(), "");
    let logged = BTreeSet::from_iter(earlier.iter().map(|line| without_numbers(&line.text)));
    let last = last.iter().map(|line| line.text.as_str());
    let new = last.filter(|text| !logged.contains(&without_numbers(text)));

    let headline = texts.iter().rfind(|text| reports_assertion(text)).or(texts.last());
    Complaint {
        test: None,
        reason: Vec::from_iter(new).join("\n"),
        details: texts.join("\n"),
        headline: headline.map_or("", |text| text.trim()).to_owned(),
        is_exception: false,
    }
}

/// Returns true if `text` reports a failed assertion, and does not merely quote a line with one.
pub fn reports_assertion(text: &str) -> bool {
    let text = text.to_lowercase();
    let is_within = |line: &str| line.trim_start_matches([' ', '\t', '>']).contains(" assert ");
    text.contains("assertion") || text.lines().any(is_within)
}
