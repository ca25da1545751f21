//! A test that its hook holds at its first failure, while the program in it goes on running.

use std::cell::RefCell;
use std::path::PathBuf;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::search::questions::Answer;
use crate::search::record::{FaultRecord, RunRecord, parse_calls};
use crate::search::runner::RunRequest;
use crate::suite::Hook;
use kvraft_chaos::scenario::action::StepAction;
use kvraft_control::call_record::unix_micros;
use kvraft_control::{SupervisorClient, named_clients};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub struct HeldTest<'a> {
    pub request: &'a RunRequest,
    pub record: &'a RefCell<RunRecord>,
    pub supervisor: &'a SupervisorClient,
    pub calls_file: PathBuf,
    pub hook: &'a Hook,
}

impl HeldTest<'_> {
    /// Waits for as long as only a recovery can decide whether the failure is a bug.
    pub async fn wait_for_recovery(&self) {
        let end = Instant::now() + self.request.hold;
        while Instant::now() < end && self.is_undecided().await {
            self.request.job.take();
            // The scenario may still begin further faults.
            let _ = self.supervisor.heal(&[]).await;
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn is_undecided(&self) -> bool {
        // This also makes the relay write its recording.
        let Ok(status) = named_clients::status(self.supervisor).await else { return false };
        let Some(reference) = &self.request.reference else { return false };
        let mut run = self.record.borrow().clone();
        run.lasted = run.offset(unix_micros());
        run.first_failure = self.hook.read();
        run.calls = parse_calls(&std::fs::read(&self.calls_file).unwrap_or_default()).collect();
        run.faults = status.client_faults.iter().map(FaultRecord::of_client).collect();
        let mut steps = self.request.scenario.steps.iter();
        if steps.any(|step| !matches!(step.action, StepAction::ClientFault(_))) {
            // The relay does not know the faults of nodes. Without their times, no recovery counts.
            run.faults.push(FaultRecord { fired: true, ..FaultRecord::default() });
        }
        run.has_fired()
            && Answer::of(&run, reference, self.request.excuses) == Some(Answer::NoRecovery)
    }
}
