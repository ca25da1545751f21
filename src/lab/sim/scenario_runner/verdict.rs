//! Evaluates the expectations of a scenario.

use crate::SimulatedCore;
use crate::properties::{PropertyResult, expectation};
use crate::scenario_state::SimScenarioRunner;
use crate::simulation::Simulation;
use kvraft_chaos::scenario::expectation::OperationKind;
use kvraft_chaos::scenario::{Answered, ExpectationResult, Finding, evaluate};
use kvraft_types::Instant;

impl<C: SimulatedCore> Simulation<C> {
    /// Evaluates the scenario's expectations, after all other checks.
    pub fn judge_scenario(&mut self) -> PropertyResult {
        let Some(mut runner) = self.stage.take() else { return Ok(()) };
        let began = runner.began.unwrap_or_default();
        let since = |at: &Instant| at.0.checked_sub(began.0);
        let answered = self.clients.answered.iter().filter_map(|(called, answered, write)| {
            let calls = if *write { OperationKind::Writes } else { OperationKind::Reads };
            Some(Answered { calls, called: since(called)?, answered: since(answered)? })
        });
        let timeline = &mut runner.interpreter.timeline;
        timeline.answered = answered.collect();
        let elections = self.elected.iter().filter_map(|(at, id)| Some((since(at)?, *id)));
        timeline.elections = elections.filter(|(at, _)| *at <= timeline.lasted).collect();
        // The liveness check has proved the first, and the histories have just been checked for the
        // second.
        timeline.replicas_equal = Some(true);
        timeline.verdict = (self.clients.undecided == 0).then_some(true);
        runner.findings = evaluate(&runner.scenario, timeline);
        let checked = verdict(&runner);
        self.stage = Some(runner);
        checked
    }
}

/// Reports a step that never began, or the first expectation that did not hold.
fn verdict(runner: &SimScenarioRunner) -> PropertyResult {
    let SimScenarioRunner { scenario, interpreter, findings, .. } = runner;
    if let Some((step, why)) = interpreter.waits_for() {
        let step = &scenario.steps[step];
        let (file, line) = (&scenario.file, step.line);
        return expectation::unmet(format!("{file}:{line}: this step never began: {why}"));
    }
    match findings.iter().find(|finding| finding.held != ExpectationResult::Yes) {
        Some(Finding { text, line, held, measured }) => {
            let file = &scenario.file;
            let not = if *held == ExpectationResult::No { "" } else { "cannot be checked: " };
            expectation::unmet(format!("{file}:{line}: `{text}`: {not}{measured}"))
        }
        None => Ok(()),
    }
}
