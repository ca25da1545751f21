//! Steps that wait until the user presses Enter.

use std::thread::JoinHandle;

use super::StepRunner;
use kvraft_chaos::scenario::trigger::Condition;

/// Reader of one line. It is a thread of its own, because nothing can cancel its read.
pub(super) type EnterReader = JoinHandle<()>;

impl StepRunner {
    /// Returns true once the user has allowed the next step. The end of the input allows all steps,
    /// so that the same file runs unattended.
    pub(super) fn is_enter_pressed(&mut self) -> bool {
        let Some((index, step)) = self.interpreter.next_step() else { return false };
        if step.trigger.condition != Condition::Enter || self.interpreter.is_blocked() {
            return false;
        }
        if let Some((_, reader)) = self.enter.as_ref().filter(|(step, _)| *step == index) {
            return reader.is_finished();
        }
        self.say(format!("press Enter for: {}", step.title()));
        self.enter = Some((index, std::thread::spawn(|| drop(std::io::stdin().lines().next()))));
        false
    }
}
