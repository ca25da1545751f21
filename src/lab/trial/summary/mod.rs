//! The verdict on a trial in plain sentences. The terminal and the report show the same ones.

mod contradiction;
mod guarantees;
mod reason;

use serde::Serialize;

pub use self::guarantees::Guarantee;
pub use self::reason::clearest_reason;
pub(crate) use self::reason::common_name;
use super::exposure::Untested;
use super::final_checks::EQUAL_REPLICAS;
use super::known_bugs::BugMatches;
use super::properties::{FoundViolation, PropertyResult, PropertyStatus, all_violations};
use super::verdict::{TrialRecording, TrialResult, TrialVerdict};
use kvraft_checker::judge::Property;

#[derive(Clone, Debug, Serialize)]
pub struct Summary {
    /// One sentence on why the verdict is not valid.
    pub reason: Option<String>,
    /// Index of the subject that the reason describes.
    #[serde(skip)]
    pub subject: Option<usize>,
    /// Time of the earliest known violation. That of a final check is the end of the run.
    pub first_violation_seconds: Option<f64>,
    pub guarantees: Vec<Guarantee>,
    pub not_tested: Vec<Untested>,
    /// Kinds of fault that never took effect, or that the run left out.
    pub not_injected: Vec<Untested>,
}

impl Summary {
    pub fn of(
        record: &TrialRecording,
        result: &TrialResult,
        properties: &[PropertyResult],
        known: &BugMatches,
    ) -> Summary {
        let mut violations = all_violations(&result.subjects, known);
        reason::sort_clearest_first(&mut violations, record.history());
        let guarantees = guarantees::all(record, properties, &violations, known);
        violations.retain(|it| it.known_bug.is_none_or(|bug| !bug.accepted));
        let first_with = |status| {
            let found = guarantees.iter().filter(|it| it.status == status && !it.is_accepted);
            let cause = found.min_by_key(|it| it.rank_as_cause())?;
            cause.sentence.lines().next().map(|line| line.trim_end_matches(':').to_owned())
        };
        let reason = match (result.verdict, violations.first()) {
            (TrialVerdict::Valid, _) => None,
            (TrialVerdict::Unknown, _) => first_with(PropertyStatus::Unknown),
            (TrialVerdict::Violation, None) => first_with(PropertyStatus::Violated),
            (TrialVerdict::Violation, Some(found)) => {
                Some(reason::sentence(found.violation, record.history()))
            }
        };
        Summary {
            reason,
            subject: violations.first().map(|it| it.index),
            first_violation_seconds: (result.verdict == TrialVerdict::Violation)
                .then(|| first_violation(record, &violations)),
            guarantees,
            not_tested: not_tested(record, properties),
            not_injected: record.coverage.missed_faults.clone(),
        }
    }
}

fn first_violation(record: &TrialRecording, violations: &[FoundViolation<'_>]) -> f64 {
    let operations = &record.history().operations;
    let end = |found: &FoundViolation<'_>| {
        found.violation.part.iter().filter_map(|index| operations[*index].ended?.time).max()
    };
    let first = violations.iter().filter_map(end).chain(record.first_broken_check).min();
    first.map_or(record.worked.as_secs_f64(), |nanos| nanos as f64 / 1e9)
}

fn not_tested(record: &TrialRecording, properties: &[PropertyResult]) -> Vec<Untested> {
    let mut all = Vec::from_iter(record.coverage.omitted_nodes.clone());
    all.extend(record.coverage.hindered_check.clone());
    let mut add = |name: &str, needs: &str| {
        all.push(Untested { name: name.to_owned(), why: format!("needs {needs}") });
    };
    let exposure = &record.coverage.exposure;
    for result in properties {
        match (result.property, result.status) {
            (property, PropertyStatus::NotTested) => match property.needs() {
                Some(workload) => add(result.name, &format!("the workload {workload}")),
                None => add(result.name, "a longer run"),
            },
            (Property::Linearizability, PropertyStatus::Held) if exposure.cut_off_reads == 0 => {
                add("read at a cut-off node", "a fault such as isolate, while writes continue");
            }
            (Property::Durability, PropertyStatus::Held) if exposure.power_cuts == 0 => {
                add("power cut", "the fault power-cut, just after an acknowledged write");
            }
            _ => {}
        }
    }
    if record.coverage.has_one_replica {
        add(EQUAL_REPLICAS, "2 running nodes");
    }
    for state in record.rare_states.iter().filter(|state| state.reached == 0) {
        add(state.name, state.needs);
    }
    all
}
