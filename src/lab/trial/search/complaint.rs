//! A program's own account of its failure: from its runner's results, or else its last output.

use crate::search::failed_calls::NODE_FAULT_MICROS;
use crate::search::record::RunRecord;
use crate::suite::{go_line, go_summary};

/// Longest pause between two lines of one report.
const PAUSE_MICROS: u64 = 300_000;

pub struct Complaint {
    /// `None` if the runner has named no failed test.
    pub test: Option<String>,
    /// Text that says why the test has failed.
    pub reason: String,
    /// The line that says it best.
    pub headline: String,
}

/// Returns a complaint for each failed test, or else one for the whole command.
pub fn complaints(run: &RunRecord) -> Vec<Complaint> {
    let mut of_tests = Vec::from_iter(run.failed_tests().map(|(test, failure)| Complaint {
        test: Some(test.to_string()),
        reason: format!("{}\n{}\n{}", failure.kind, failure.reason(), failure.summary()),
        headline: failure.summary(),
    }));
    // A test of Go may log much after its first failure, and different lines in each run.
    let first = &run.first_failure;
    if let ([only], Some(place)) = (&mut of_tests[..], &first.place) {
        only.headline =
            format!("{place}: {}", go_line(first.crash.as_ref().unwrap_or(&first.message)));
    }
    if of_tests.is_empty() { vec![of_command(run)] } else { of_tests }
}

fn of_command(run: &RunRecord) -> Complaint {
    if let Some(error) = run.results_error().filter(|_| run.exit_code == Some(0)) {
        return Complaint { test: None, reason: error.to_string(), headline: error.to_string() };
    }
    let has_node_fault = run.faults.iter().any(|fault| fault.of_client.is_none());
    let head_start = if has_node_fault { NODE_FAULT_MICROS } else { 0 };
    let since = run.first_hit().unwrap_or_default().saturating_sub(head_start);
    let own = run.output.iter().filter(|it| it.service.is_none() && !it.text.trim().is_empty());
    let lines = Vec::from_iter(own.filter(|line| line.micros >= since));
    let pause = lines.windows(2).rposition(|pair| pair[1].micros > pair[0].micros + PAUSE_MICROS);
    let report = &lines[pause.map_or(0, |index| index + 1)..];
    let texts = Vec::from_iter(report.iter().map(|line| line.text.as_str()));

    let reason = texts.join("\n");
    let line = texts.iter().rfind(|text| reports_assertion(text)).or(texts.last());
    let headline = go_summary(&reason).or(line.map(|text| text.trim().to_owned()));
    Complaint { test: None, reason, headline: headline.unwrap_or_default() }
}

/// Returns true if `line` reports a failed assertion, and does not merely quote one.
fn reports_assertion(line: &str) -> bool {
    let line = line.to_lowercase();
    line.contains("assertion") || line.trim_start_matches([' ', '\t', '>']).contains(" assert ")
}
