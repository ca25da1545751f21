//! An experiment ends, whatever its parts do.

use std::cell::Cell;
use std::future::pending;
use std::time::Duration;

use super::*;

/// Workload, faults and frontend in one.
#[derive(Default)]
struct Parts {
    /// Number of times that the faults still deny being over.
    denials: Cell<u32>,
    /// Stage that hangs the next time.
    hangs_at: Cell<Option<Stage>>,
    is_healed: Cell<bool>,
}

impl Parts {
    async fn pass(&self, stage: Stage) {
        if self.hangs_at.get() == Some(stage) {
            self.hangs_at.set(None);
            pending::<()>().await;
        }
    }

    async fn run_experiment(&self) -> Result<End, ExperimentError> {
        let run = Experiment { load: self, faults: self, watchdog: None }.run(self, pending);
        let observed = tokio::time::timeout(STAGE_LIMIT * 10, run).await.expect("it never ends");
        assert!(self.is_healed.get());
        observed.map(|it| it.end)
    }
}

impl Load for &Parts {
    type Observations = ();
    const POLL_INTERVAL: Duration = Duration::from_secs(1);
    const ENDS_WITH_FAULTS: bool = true;

    async fn run(&mut self) -> Result<(), ExperimentError> {
        pending().await
    }

    async fn stop(&mut self) {
        self.pass(Stage::Stop).await;
    }

    fn observation_limit(&self) -> Duration {
        STAGE_LIMIT
    }

    async fn observe(self, _: FaultLog) -> Result<(), ExperimentError> {
        self.pass(Stage::Observation).await;
        Ok(())
    }
}

impl Faults for &Parts {
    async fn poll(&mut self) -> Result<Vec<TimedMessage>, ExperimentError> {
        self.pass(Stage::Fault).await;
        Ok(Vec::new())
    }

    fn is_over(&self) -> bool {
        self.denials.replace(self.denials.get().saturating_sub(1)) == 0
    }

    async fn heal(&mut self) {
        self.pass(Stage::Healing).await;
        self.is_healed.set(true);
    }

    async fn log(&mut self) -> FaultLog {
        self.pass(Stage::FaultLog).await;
        FaultLog::default()
    }
}

impl Frontend for Parts {
    fn show(&self, _: Event<'_>) -> Result<(), ExperimentError> {
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn the_time_may_run_out_between_any_two_questions() {
    for denials in 0..6 {
        let parts = Parts { denials: denials.into(), ..Parts::default() };
        assert_eq!(parts.run_experiment().await.unwrap(), End::Finished);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stage_that_hangs_is_named_and_the_faults_are_healed() {
    for (stage, awaited) in [
        (Stage::Fault, "a fault to begin or end"),
        (Stage::Stop, "its workload to stop"),
        (Stage::Healing, "a fault to begin or end"),
        (Stage::FaultLog, "the list of faults"),
        (Stage::Observation, "its final checks"),
    ] {
        let parts = Parts { denials: 2.into(), hangs_at: Some(stage).into(), ..Parts::default() };
        let error = parts.run_experiment().await.unwrap_err().to_string();
        assert_eq!(error, format!("the run has no verdict: it waited 3m0s for {awaited}"));
    }
}
