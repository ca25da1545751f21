//! Operators' requests of a run, which proceed beside its further steps.

use std::cell::RefCell;
use std::rc::Rc;

use futures::future::LocalBoxFuture;
use tokio::task::JoinSet;

use crate::history_handle::HistoryHandle;
use crate::injected_fault::{InjectedFault, TimedRequest};
use kvraft_chaos::scenario::{AdminAction, Step};

/// Request in progress. It describes its result, or the reason why it was not done.
pub(super) type Work = LocalBoxFuture<'static, Result<String, String>>;

pub(super) struct AdminTasks {
    clock: HistoryHandle,
    of_steps: JoinSet<Option<StepResult>>,
    /// Tasks of steps that must not be cancelled: a request in flight could add a node unnoticed.
    adding_voters: JoinSet<Option<StepResult>>,
    without_steps: JoinSet<Option<StepResult>>,
    records: Rc<RefCell<Vec<Record>>>,
}

pub(super) struct StepResult {
    pub step: usize,
    pub text: String,
    pub result: Result<String, String>,
}

struct Record {
    request: TimedRequest,
    name: Option<String>,
    result: Option<Result<String, String>>,
}

impl AdminTasks {
    pub fn new(clock: &HistoryHandle) -> AdminTasks {
        AdminTasks {
            clock: clock.clone(),
            of_steps: JoinSet::new(),
            adding_voters: JoinSet::new(),
            without_steps: JoinSet::new(),
            records: Rc::default(),
        }
    }

    pub fn spawn(&mut self, action: AdminAction, step: Option<(usize, &Step)>, work: Work) {
        let tasks = match (&action, step) {
            (_, None) => &mut self.without_steps,
            (AdminAction::ExtraVoter { .. }, _) => &mut self.adding_voters,
            _ => &mut self.of_steps,
        };
        let reported = step.map(|(index, step)| (index, step.text.clone()));
        let clock = self.clock.clone();
        let records = Rc::clone(&self.records);
        let index = records.borrow().len();
        records.borrow_mut().push(Record {
            request: TimedRequest { action, period: clock.now()..u64::MAX },
            // A seed names the requests that count as faults.
            name: step
                .filter(|(_, step)| step.text.is_empty())
                .and_then(|(_, step)| step.name.clone()),
            result: None,
        });
        tasks.spawn_local(async move {
            let result = work.await;
            let record = &mut records.borrow_mut()[index];
            record.request.period.end = clock.now();
            record.result = Some(result.clone());
            reported.map(|(step, text)| StepResult { step, text, result })
        });
    }

    /// Returns the number of steps whose requests are in progress or have an unread result.
    pub fn of_steps(&self) -> usize {
        self.of_steps.len() + self.adding_voters.len()
    }

    /// Returns the result of a step whose request has ended.
    pub fn next_result(&mut self) -> Option<StepResult> {
        while self.without_steps.try_join_next().is_some() {}
        self.of_steps.try_join_next().or_else(|| self.adding_voters.try_join_next())?.ok()?
    }

    /// Ends all requests. If it is cancelled, the next call does not wait any more.
    pub async fn stop(&mut self) {
        self.of_steps.abort_all();
        self.without_steps.abort_all();
        std::mem::take(&mut self.adding_voters).join_all().await;
    }

    pub fn periods(&self) -> Vec<TimedRequest> {
        self.records.borrow().iter().map(|record| record.request.clone()).collect()
    }

    /// Returns the requests of the steps that have names.
    pub fn named(&self) -> Vec<InjectedFault> {
        let to_fault = |Record { request, name, result }: &Record| {
            let name = name.clone()?;
            Some(InjectedFault {
                what: result.clone().and_then(Result::ok).unwrap_or_else(|| name.clone()),
                kind: name,
                kinds: Vec::new(),
                id: None,
                begun: request.period.start,
                ended: request.period.end.min(self.clock.now()),
                refused: result.clone().and_then(Result::err),
                is_users: false,
            })
        };
        self.records.borrow().iter().filter_map(to_fault).collect()
    }
}
