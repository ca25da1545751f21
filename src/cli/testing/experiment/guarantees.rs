//! What held in an experiment, and what it did not test.

use crate::failure::Failure;
use crate::output;
use kvraft_trial::exposure::Untested;
use kvraft_trial::known_bugs::BugMatches;
use kvraft_trial::properties::PropertyStatus;
use kvraft_trial::summary::{Guarantee, Summary};

/// Width of the longest name and a gap. The sentences of a valid run then fit into 80 columns.
const NAME_WIDTH: usize = 19;

pub fn print_guarantees(summary: &Summary) -> Result<(), Failure> {
    for Guarantee { name, status, sentence, .. } in &summary.guarantees {
        let mark = match status {
            PropertyStatus::Held | PropertyStatus::NotTested => "",
            PropertyStatus::Violated => "VIOLATED: ",
            PropertyStatus::Unknown => "UNKNOWN: ",
        };
        print_row(name, &format!("{mark}{sentence}"))?;
    }
    Ok(())
}

/// Prints only the names.
pub fn print_untested_briefly(label: &str, all: &[Untested]) -> Result<(), Failure> {
    if all.is_empty() {
        return Ok(());
    }
    print_row(label, &Vec::from_iter(all.iter().map(|it| it.name.as_str())).join(", "))
}

/// Prints a row for each reason.
pub fn print_untested(label: &str, all: &[Untested]) -> Result<(), Failure> {
    for group in all.chunk_by(|one, other| one.why == other.why) {
        let names = Vec::from_iter(group.iter().map(|it| it.name.as_str())).join(", ");
        print_row(label, &format!("{names} ({})", group[0].why))?;
    }
    Ok(())
}

fn print_row(name: &str, text: &str) -> Result<(), Failure> {
    let row = output::escaped(format!("{name:NAME_WIDTH$}{text}"));
    output::styled_line(output::wrapped(&row, NAME_WIDTH))
}

/// Returns the end of a verdict's line, which names the bugs that the verdict ignores.
pub fn describe_accepted(known_bugs: &BugMatches) -> String {
    let accepted = known_bugs.bugs().into_iter().filter(|bug| bug.accepted);
    let names: Vec<_> = accepted.map(|bug| bug.name).collect();
    if names.is_empty() { String::new() } else { format!("; accepted: {}", names.join(", ")) }
}
