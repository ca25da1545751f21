//! Runs that leave out what their cluster cannot do.

use super::action::StepAction;
use super::expectation::Expectation;
use super::model::{Expected, Scenario, Skipped, Step};

impl Scenario {
    /// Leaves out the steps for which `reason` returns one, with their expectations. They keep
    /// their triggers, so that the other steps keep their times.
    pub fn skip_steps(&mut self, reason: impl Fn(&Step) -> Option<String>) {
        for step in &mut self.steps {
            let Some(why) = reason(step) else { continue };
            self.skipped.push(Skipped { line: step.line, text: step.text.clone(), why });
            *step = Step {
                at: step.at.clone(),
                line: step.line,
                name: step.name.take(),
                trigger: step.trigger,
                text: std::mem::take(&mut step.text),
                ..Step::next(StepAction::Nothing)
            };
        }
        self.skipped.sort_by_key(|skipped| skipped.line);
    }

    /// Leaves out the expectations for which `reason` returns one.
    pub fn skip_expectations(&mut self, reason: impl Fn(&Expectation) -> Option<String>) {
        let of_steps = self.steps.iter_mut().flat_map(|step| [&mut step.expect, &mut step.then]);
        for list in of_steps.chain([&mut self.expect]) {
            list.retain(|Expected { line, text, what, .. }| {
                let Some(why) = reason(what) else { return true };
                self.skipped.push(Skipped { line: *line, text: text.clone(), why });
                false
            });
        }
        self.skipped.sort_by_key(|skipped| skipped.line);
    }
}
