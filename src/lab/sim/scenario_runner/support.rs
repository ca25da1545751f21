//! The parts of a scenario that the simulator cannot perform.

use kvraft_chaos::scenario::action::{AdminStep, StepAction};
use kvraft_chaos::scenario::expectation::Expectation;
use kvraft_chaos::scenario::trigger::Condition;
use kvraft_chaos::scenario::{AdminAction, Diagnostic, Scenario, Skipped, Step};
use kvraft_chaos::{Effects, FaultSpec};

/// Returns an error for each step without which the scenario makes no sense.
pub fn unsupported_steps(scenario: &Scenario) -> Vec<Diagnostic> {
    let refusal = |step: &Step| {
        Diagnostic::new(
            step.at.clone(),
            "not supported in the simulator: it runs no program of yours",
        )
        .help("run it with your program: kvctl chaos test --scenario FILE -- COMMAND")
    };
    let steps = scenario.steps.iter().filter(|step| step.needs_program() && !step.is_live_only);
    steps.map(refusal).collect()
}

/// Returns the scenario as the simulator runs it. Its field `skipped` lists the differences.
pub fn rehearsal(mut scenario: Scenario) -> Scenario {
    for step in &mut scenario.steps {
        let line = step.line;
        let mut skip = |text: String, why: &str| {
            scenario.skipped.push(Skipped { line, text, why: why.to_owned() });
        };
        if step.trigger.condition == Condition::Enter {
            skip("the wait for Enter".to_owned(), "nobody watches");
            step.trigger.condition = Condition::Next;
        }
        if let StepAction::ClientFault(injection) = &step.action
            && !injection.partition.is_empty()
        {
            skip(format!("the clients in `{}`", step.text), "it has no named clients");
            step.action =
                StepAction::Fault(FaultSpec::Partition { groups: injection.partition.clone() });
        }
    }
    scenario.skip_steps(|step| unsupported_reason(step).map(str::to_owned));
    scenario.skip_expectations(|expectation| match expectation {
        _ if expectation.needs_alerts() => Some("it has no alerts".to_owned()),
        Expectation::Latency { .. } | Expectation::Errors { .. } => {
            Some("its clients retry in other ways than real ones".to_owned())
        }
        _ => None,
    });
    scenario
}

/// Returns why the simulator cannot perform a step, or `None` if it can.
pub fn unsupported_reason(step: &Step) -> Option<&'static str> {
    match &step.action {
        _ if step.is_live_only => Some("the step is live only"),
        _ if step.needs_program() => Some("it runs no program of yours"),
        StepAction::Fault(FaultSpec::Node { fault, .. }) => unsupported_effect(&fault.effects()),
        StepAction::ClientFault(_) => Some("it has no named clients"),
        StepAction::Admin(AdminStep::Run { .. }) => Some("it runs no program of yours"),
        StepAction::Admin(AdminStep::Configure { .. }) => Some("the seed decides the settings"),
        StepAction::Admin(AdminStep::Backup { .. }) => Some("it writes no files"),
        StepAction::Resolved(AdminAction::Burst(_) | AdminAction::ExtraVoter { .. }) => {
            Some("the seed decides about its bursts and its further voters")
        }
        _ => None,
    }
}

fn unsupported_effect(effects: &Effects) -> Option<&'static str> {
    // This pattern names every effect, so that a new one cannot be forgotten here.
    let Effects {
        memory_bytes,
        lies,
        corruption,
        disk,
        stop: _,
        pauses: _,
        kill_interval_millis: _,
        cpu_share: _,
        clock: _,
    } = effects;
    if memory_bytes.is_some() {
        Some("its nodes have no memory that could be limited")
    } else if !lies.is_empty() {
        Some("the seed decides which nodes lie")
    } else if corruption.as_ref().is_some_and(|damage| damage.segment.is_some()) {
        Some("the seed decides which segment is damaged")
    } else if disk.as_ref().is_some_and(|disk| disk.read_errors > 0.0 || disk.write_errors > 0.0) {
        Some("its disks can fail syncs, but not reads or writes")
    } else {
        None
    }
}
