//! Scenarios that the search makes, checks and describes.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use crate::search::plan::PlannedKind;
use kvraft_chaos::scenario::action::StepAction;
use kvraft_chaos::scenario::program::ServiceFaultKind;
use kvraft_chaos::scenario::trigger::Condition;
use kvraft_chaos::scenario::{Diagnostic, Scenario, Step, lint};
use kvraft_supervisor::failure::Failure;
use kvraft_text::units::short_duration;

/// The longest time that a scenario file allows.
const LONGEST: Duration = Duration::from_secs(3600);

/// Mistakes in a scenario that the search has made.
#[derive(Debug, thiserror::Error)]
#[error("{}", Vec::from_iter(.0.iter().map(|mistake| mistake.what.as_str())).join("; "))]
pub struct InvalidScenario(Vec<Diagnostic>);

impl From<InvalidScenario> for Failure {
    fn from(error: InvalidScenario) -> Failure {
        Failure::failed(format!("a plan is invalid: {error}"))
    }
}

/// Returns a scenario without steps that lasts as long as any can.
pub fn empty_scenario(nodes: u32) -> Scenario {
    Scenario {
        name: "chaos-test".to_owned(),
        teaches: "The program under test failed with these faults.".to_owned(),
        nodes: nodes.into(),
        lasts: LONGEST,
        ..Scenario::default()
    }
}

/// Returns `scenario` with other steps. It keeps only what a saved scenario contains, so that the
/// search runs what the user will repeat.
pub fn with_steps(scenario: &Scenario, mut steps: Vec<Step>) -> Result<Scenario, InvalidScenario> {
    for step in &mut steps {
        step.expect.clear();
        step.then.clear();
    }
    // The lint needs these to see that a step names a node which only a removed step had added.
    let is_in_a_step = |at: &Range<usize>| steps.iter().any(|step| step.at.contains(&at.start));
    let mentions = scenario.mentions.iter().filter(|(_, at)| is_in_a_step(at)).cloned().collect();
    let scenario = Scenario {
        name: scenario.name.clone(),
        teaches: scenario.teaches.clone(),
        nodes: scenario.nodes,
        lasts: scenario.lasts,
        lease: scenario.lease,
        starts_first: scenario.starts_first.clone(),
        test: scenario.test.clone(),
        etcd_flags: scenario.etcd_flags.clone(),
        steps,
        mentions,
        ..Scenario::default()
    };
    let mut mistakes = Vec::new();
    lint::check(&scenario, &mut mistakes);
    if mistakes.is_empty() { Ok(scenario) } else { Err(InvalidScenario(mistakes)) }
}

/// Returns an error for each step that names none of the `services`. A pause may also name a client
/// with a process of its own.
pub fn check_services(scenario: &Scenario, services: &[String]) -> Vec<Diagnostic> {
    let check = |step: &Step| {
        let StepAction::ServiceFault(fault) = &step.action else { return None };
        let name = &fault.service;
        let error = Diagnostic::new(step.at.clone(), format!("there is no service `{name}`"));
        let help = format!("start it with --service {name}=COMMAND");
        (!services.contains(name) && fault.kind != ServiceFaultKind::Pause)
            .then(|| error.help(help))
    };
    let unknown = scenario.starts_first.iter().filter(|name| !services.contains(name));
    let of_first = unknown.map(|name| {
        Diagnostic::new(0..0, format!("`starts_first` names `{name}`, which is no service"))
            .help(format!("start it with --service {name}=COMMAND"))
    });
    of_first.chain(scenario.steps.iter().filter_map(check)).collect()
}

/// Returns the kinds of the scenario's faults, as `--faults` names them.
pub fn fault_kinds(scenario: &Scenario) -> BTreeSet<String> {
    let mut kinds = BTreeSet::new();
    for step in &scenario.steps {
        match &step.action {
            StepAction::ClientFault(injection) => {
                kinds.extend(injection.clients.iter().map(|spec| spec.kind.name()));
            }
            StepAction::ServiceFault(fault) => {
                kinds.insert(PlannedKind::Service(fault.kind).name());
            }
            StepAction::Nothing | StepAction::Heal(_) => {}
            // The step's text is a command of `kvctl chaos`, which begins with the fault's name.
            _ => kinds.extend(step.text.split_whitespace().next()),
        }
    }
    kinds.into_iter().map(str::to_owned).collect()
}

/// Describes a step with its duration and its start.
pub fn describe(step: &Step) -> String {
    let mut text = step.text.clone();
    if let Some(lasts) = step.lasts {
        text.push_str(&format!(" --for {}", short_duration(lasts)));
    }
    let condition = match (&step.calls, step.trigger.condition) {
        (Some(calls), _) => Some(format!("after {calls}")),
        (None, Condition::Next) => None,
        (None, Condition::At(at)) => Some(format!("at {}", short_duration(at))),
        (None, other) => Some(format!("after waiting for {other}")),
    };
    let wait = Some(step.trigger.wait).filter(|wait| !wait.is_zero()).map(short_duration);
    match (condition, wait) {
        (Some(condition), Some(wait)) => format!("{text}, {condition} and {wait} more"),
        (Some(condition), None) => format!("{text}, {condition}"),
        (None, Some(wait)) => format!("{text}, after {wait}"),
        (None, None) => text,
    }
}

/// Panics unless the file of `scenario` reads back as the same scenario.
#[cfg(test)]
pub fn assert_reads_back(scenario: &Scenario) {
    let without_positions = |mut scenario: Scenario| {
        scenario.nodes_at = 0..0;
        scenario.mentions.clear();
        // The file lists the clients that its steps name.
        scenario.clients.clear();
        for step in &mut scenario.steps {
            step.at = 0..0;
            step.line = 0;
        }
        scenario
    };
    let text = &kvraft_chaos::scenario::write::steps_to_toml(scenario);
    let read =
        kvraft_chaos::scenario::read(kvraft_chaos::scenario::Source { name: "", text }).unwrap();
    assert_eq!(without_positions(read), without_positions(scenario.clone()), "{text}");
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_chaos::scenario::{Source, read};

    const GIVEN: &str = "name = 'a'\nteaches = 'b'\nnodes = 3\nseed = 7\nlasts = '9s'\nstep = [
        { do = 'member add' },
        { do = 'node kill 4' },
        { do = 'pause 1', for = '2s', then = ['a new leader within 1s'] },
    ]";

    #[test]
    fn the_empty_scenario_reads_back() {
        assert_reads_back(&empty_scenario(3));
    }

    #[test]
    fn a_saved_scenario_keeps_the_flags_that_its_etcd_needs() {
        let text = &format!("etcd_flags = ['--snapshot-count=100']\n{GIVEN}");
        let given = read(Source { name: "", text }).unwrap();
        let saved = with_steps(&given, given.steps[2..].to_vec()).unwrap();
        assert_eq!(saved.etcd_flags, ["--snapshot-count=100"]);
        assert_reads_back(&saved);
    }

    #[test]
    fn a_smaller_scenario_reads_back_unless_a_step_needs_the_removed_one() {
        let given = read(Source { name: "given.toml", text: GIVEN }).unwrap();
        assert_reads_back(&with_steps(&given, given.steps[2..].to_vec()).unwrap());
        let invalid = with_steps(&given, given.steps[1..].to_vec()).unwrap_err();
        assert_eq!(invalid.to_string(), "there is no node 4");
    }
}
