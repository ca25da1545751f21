//! One sentence for each guarantee, from the verdicts on the history and from the final checks.

use serde::Serialize;

use super::reason;
use crate::check::TrialCheck;
use crate::exposure::Exposure;
use crate::final_checks::EQUAL_REPLICAS;
use crate::known_bugs::{BugMatch, BugMatches};
use crate::node_counters::SOUND_NODES;
use crate::node_exits::NO_CRASH;
use crate::properties::{FoundViolation, PropertyResult, PropertyStatus, promise};
use crate::verdict::TrialRecording;
use crate::wording::counted;
use kvraft_chaos::scenario::ExpectationResult;
use kvraft_checker::judge::Property;

const RECOVERY: &str = "recovery";
const ONE_LEADER: &str = "one leader a term";

/// Checks of the run itself. They are shown only if they have failed.
const OF_THE_RUN: [&str; 4] = ["healing", "writes", "users removed", "clean-up"];

/// Checks whose failure explains that of others, the most basic one first.
const CAUSES: [&str; 7] =
    ["quota", "history", ONE_LEADER, NO_CRASH, SOUND_NODES, RECOVERY, "writes"];

#[derive(Clone, Debug, Serialize)]
pub struct Guarantee {
    pub name: &'static str,
    pub status: PropertyStatus,
    /// Further lines may follow it, such as the last output of a node.
    pub sentence: String,
    /// True if only an accepted bug violates it.
    #[serde(skip)]
    pub(super) is_accepted: bool,
}

impl Guarantee {
    fn new(
        name: &'static str,
        status: PropertyStatus,
        mut sentence: String,
        bug: Option<&BugMatch>,
    ) -> Guarantee {
        sentence.extend(bug.map(|bug| format!(" (known bug {})", bug.name)));
        Guarantee { name, status, sentence, is_accepted: bug.is_some_and(|bug| bug.accepted) }
    }

    pub(super) fn rank_as_cause(&self) -> usize {
        CAUSES.iter().position(|name| *name == self.name).unwrap_or(CAUSES.len())
    }

    fn severity(&self) -> u8 {
        match self.status {
            PropertyStatus::Held | PropertyStatus::NotTested => 0,
            PropertyStatus::Violated if self.is_accepted => 1,
            PropertyStatus::Unknown => 2,
            PropertyStatus::Violated => 3,
        }
    }
}

/// Returns the guarantees that were tested. Of several results for one, the worst counts.
pub(super) fn all(
    record: &TrialRecording,
    properties: &[PropertyResult],
    violations: &[FoundViolation<'_>],
    known: &BugMatches,
) -> Vec<Guarantee> {
    let mut all = Vec::from_iter(properties.iter().map(|it| of_property(it, violations, record)));
    for (index, check) in record.checks.iter().enumerate() {
        if check.held == ExpectationResult::Yes && OF_THE_RUN.contains(&check.name) {
            continue;
        }
        let new = of_check(check, known.of_checks.get(&index), record);
        match all.iter_mut().find(|it| it.name == new.name) {
            Some(old) if new.severity() > old.severity() => *old = new,
            Some(_) => {}
            None => all.push(new),
        }
    }
    all.retain(|it| it.status != PropertyStatus::NotTested);
    all
}

fn of_property(
    result: &PropertyResult,
    violations: &[FoundViolation<'_>],
    record: &TrialRecording,
) -> Guarantee {
    let clearest = violations.iter().find(|it| it.violation.property == result.property);
    let breaks_revisions = |it: &FoundViolation<'_>| {
        it.violation.property == Property::Revisions && it.known_bug.is_none()
    };
    if (result.property, result.status) == (Property::Durability, PropertyStatus::Held)
        && violations.iter().any(breaks_revisions)
    {
        let doubt = "the wrong revisions may come from a lost write".to_owned();
        return Guarantee::new(result.name, PropertyStatus::Unknown, doubt, None);
    }
    let sentence = match (clearest, result.status) {
        (Some(found), _) => reason::sentence(found.violation, record.history()),
        (None, PropertyStatus::Held) => {
            let evidence = describe_evidence(result.property, &record.coverage.exposure);
            format!("{}{evidence}", promise(result.property))
        }
        (None, _) => result.detail.clone(),
    };
    Guarantee::new(result.name, result.status, sentence, clearest.and_then(|it| it.known_bug))
}

/// Says in brackets what could have broken a property.
fn describe_evidence(property: Property, exposure: &Exposure) -> String {
    let during_faults = exposure.during_faults.get(property.name()).copied().unwrap_or(0);
    match property {
        Property::Linearizability if exposure.cut_off_reads > 0 => {
            format!(" ({} sent to a cut-off node)", exposure.cut_off_reads)
        }
        Property::Durability if exposure.power_cuts > 0 => {
            format!(" ({})", counted(exposure.power_cuts, "power cut"))
        }
        _ if during_faults == 0 => " (none during a fault)".to_owned(),
        _ => format!(" ({during_faults} during faults)"),
    }
}

fn of_check(check: &TrialCheck, bug: Option<&BugMatch>, record: &TrialRecording) -> Guarantee {
    let name = match check.name {
        "service" | "final reads" => RECOVERY,
        "final lists" => Property::Watches.name(),
        other => other,
    };
    let status = match check.held {
        ExpectationResult::Yes if name == EQUAL_REPLICAS && record.coverage.has_one_replica => {
            PropertyStatus::NotTested
        }
        ExpectationResult::Yes => PropertyStatus::Held,
        ExpectationResult::No => PropertyStatus::Violated,
        ExpectationResult::Unknown => PropertyStatus::Unknown,
    };
    let nodes = if record.coverage.omitted_nodes.is_some() { "reachable node" } else { "node" };
    let sentence = match (name, status) {
        (RECOVERY, PropertyStatus::Held) => format!("every {nodes} served requests in the end"),
        (EQUAL_REPLICAS, PropertyStatus::Held) => format!("every {nodes} ended with the same data"),
        (EQUAL_REPLICAS, PropertyStatus::Violated) => {
            format!("the nodes ended with different data: {}", check.detail)
        }
        _ => check.detail.clone(),
    };
    Guarantee::new(name, status, sentence, bug)
}
