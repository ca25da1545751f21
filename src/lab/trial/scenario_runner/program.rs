//! Steps that wait for the calls of a program under test.

use std::rc::Rc;
use std::time::Duration;

use super::LiveScenarioRunner;
use crate::program_link::ProgramLink;

/// Time between two looks at the cluster while nothing is due. Each look asks every node, and takes
/// CPU time from the program.
const IDLE_INTERVAL: Duration = Duration::from_millis(250);

impl LiveScenarioRunner {
    /// Lets the steps refer to a program under test.
    pub fn link(&mut self, program: Rc<ProgramLink>) {
        self.program = Some(program);
    }

    /// Returns the calls so far for which the next step waits, and their required number.
    pub(super) fn awaited_calls(&self) -> Option<(u64, u64)> {
        let (next, _) = self.waits_for()?;
        let condition = self.scenario.steps[next].calls.as_ref()?;
        Some((self.program.as_ref()?.count(condition), condition.count))
    }

    /// Counts the program's calls. Returns true if this poll need not look at the cluster.
    pub(super) fn poll_program(&mut self) -> bool {
        let now = self.elapsed();
        let has_calls =
            self.awaited_calls().map(|(made, count)| made >= self.earlier_calls + count);
        if has_calls == Some(true) {
            self.scheduler.calls_made(now);
        }
        let may_begin = self.waits_for().is_some() && has_calls != Some(false);
        let has_ended = self.faults.iter().any(|fault| fault.ends <= now);
        self.program.is_some() && !may_begin && !has_ended && now < self.last_poll + IDLE_INTERVAL
    }
}
