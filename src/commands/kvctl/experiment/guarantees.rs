//! What held in an experiment, and what it did not test.

use kvraft_chaos::scenario::Finding;
use kvraft_cli::failure::Failure;
use kvraft_cli::output::{self, Table};
use kvraft_trial::exposure::Untested;
use kvraft_trial::known_bugs::BugMatches;
use kvraft_trial::properties::PropertyStatus;
use kvraft_trial::summary::Guarantee;

/// Width of the longest name and a gap. The sentences of a valid run then fit into 80 columns.
const NAME_WIDTH: usize = 19;

pub fn guarantee_row(Guarantee { name, status, sentence, .. }: &Guarantee) -> String {
    let mark = match status {
        PropertyStatus::Held | PropertyStatus::NotTested => "",
        PropertyStatus::Violated => "VIOLATED: ",
        PropertyStatus::Unknown => "UNKNOWN: ",
    };
    row(name, &format!("{mark}{sentence}"))
}

/// Returns a row with only the names, or nothing if there are none.
pub fn brief_untested_row(label: &str, all: &[Untested]) -> String {
    if all.is_empty() { String::new() } else { row(label, &names(all)) }
}

/// Returns a row for each reason.
pub fn untested_rows(label: &str, all: &[Untested]) -> Vec<String> {
    let groups = all.chunk_by(|one, other| one.why == other.why);
    groups.map(|group| row(label, &format!("{} ({})", names(group), group[0].why))).collect()
}

fn names(all: &[Untested]) -> String {
    Vec::from_iter(all.iter().map(|untested| untested.name.as_str())).join(", ")
}

pub fn row(name: &str, text: &str) -> String {
    output::wrapped(&output::escaped(format!("{name:NAME_WIDTH$}{text}")), NAME_WIDTH)
}

/// Returns the end of a verdict's line, which names the bugs that the verdict ignores.
pub fn describe_accepted(known_bugs: &BugMatches) -> String {
    let accepted = known_bugs.bugs().into_iter().filter(|bug| bug.accepted);
    let names: Vec<_> = accepted.map(|bug| bug.name).collect();
    if names.is_empty() { String::new() } else { format!("; accepted: {}", names.join(", ")) }
}

/// Prints the expectations of a scenario, and whether they held.
pub fn print_findings(findings: &[Finding]) -> Result<(), Failure> {
    let mut table = Table::new(&["line", "expectation", "held", "measured"]);
    for Finding { line, text, held, measured } in findings {
        table.add_row([line.to_string(), text.clone(), held.to_string(), measured.clone()]);
    }
    table.print()
}
