//! Steps that wait for the calls of a program under test.

use std::rc::Rc;
use std::time::Duration;

use super::StepRunner;
use crate::program_link::ProgramLink;

/// Time between two looks at the cluster while nothing is due. Each look asks every node, and takes
/// CPU time from the program.
const IDLE_INTERVAL: Duration = Duration::from_millis(250);

impl StepRunner {
    /// Lets the steps refer to a program under test.
    pub fn link(&mut self, program: Rc<ProgramLink>) {
        self.program = Some(program);
    }

    pub(crate) fn has_program(&self) -> bool {
        self.program.is_some()
    }

    /// Returns the calls so far for which the next step waits, and their required number.
    pub(super) fn awaited_calls(&self) -> Option<(u64, u64)> {
        let condition = self.interpreter.next_step()?.1.calls.as_ref()?;
        Some((self.program.as_ref()?.count(condition), condition.count))
    }

    /// Returns `None` if the next step does not wait for calls.
    pub(super) fn has_awaited_calls(&self) -> Option<bool> {
        self.awaited_calls().map(|(made, count)| made >= self.earlier_calls + count)
    }

    /// Returns the time between two looks, if a program runs and no step may begin.
    pub(super) fn idle_interval(&self) -> Option<Duration> {
        let may_begin =
            self.interpreter.next_step().is_some() && self.has_awaited_calls() != Some(false);
        (self.has_program() && !may_begin).then_some(IDLE_INTERVAL)
    }
}
