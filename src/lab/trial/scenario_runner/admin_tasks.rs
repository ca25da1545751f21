//! Operators' requests of a scenario, which run beside its further steps.

use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;

use tokio::task::JoinSet;

use crate::history_handle::HistoryHandle;

#[derive(Default)]
pub(crate) struct AdminTasks {
    tasks: JoinSet<String>,
    periods: Rc<RefCell<Vec<Range<u64>>>>,
}

impl AdminTasks {
    /// Starts the work of the step `text`. The work returns its result in words.
    pub fn spawn(
        &mut self,
        work: impl Future<Output = String> + 'static,
        text: &str,
        clock: &HistoryHandle,
    ) {
        let text = text.to_owned();
        let clock = clock.clone();
        let periods = Rc::clone(&self.periods);
        let index = periods.borrow().len();
        periods.borrow_mut().push(clock.now()..u64::MAX);
        self.tasks.spawn_local(async move {
            let result = work.await;
            periods.borrow_mut()[index].end = clock.now();
            format!("{text}: {result}")
        });
    }

    /// Returns the message of a request that has ended.
    pub fn next_result(&mut self) -> Option<String> {
        self.tasks.try_join_next()?.ok()
    }

    pub fn abort_all(&mut self) {
        self.tasks.abort_all();
    }

    /// Returns when the requests were in progress, in nanoseconds of the trial.
    pub fn periods(&self) -> Vec<Range<u64>> {
        self.periods.borrow().clone()
    }
}
