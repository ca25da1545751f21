//! The pipeline of every experiment on a live cluster.
//!
//! ```text
//!   cluster ──► workload ──► faults ──► observation ──► verdict ──► report
//!   cluster.rs  Load         Faults      Load::observe    judgement.rs
//! ```
//!
//! The commands differ only in the parts that they put into an [`Experiment`]:
//!
//! | command | workload | faults | ends when |
//! |---|---|---|---|
//! | `verify` | a [`Trial`] | [random ones](crate::nemesis::random_faults) | its time is over |
//! | `chaos run` | a [`Trial`] | a [scenario's](crate::scenario_faults) | the scenario ends |
//! | `chaos drill` | a [`Trial`] | a [hidden one](crate::drill) | an operator has repaired it |
//! | `chaos test` | a user's program | a scenario's | the program exits |
//!
//! # What can go wrong
//!
//! - *The user interrupts.* The faults are healed first, and a fault that is being injected is not
//!   abandoned. A further interrupt ends the observation or the check.
//! - *A fault kills the supervisor.* The [`watchdog`] starts another one.
//! - *A part waits for ever*, although each of its requests has a timeout. So every [`Stage`] has a
//!   limit too. After it, the faults are healed, and the error names the stage.
//!
//! [`Trial`]: crate::Trial

pub mod cluster;
pub mod judgement;
mod parts;
#[cfg(test)]
mod tests;
pub mod watchdog;

use tokio::sync::watch;

pub use parts::{
    End, Event, ExperimentError, FaultLog, Faults, Frontend, Load, STAGE_LIMIT, Stage, TimedMessage,
};
use watchdog::SupervisorWatchdog;

/// Workload and faults that have been started on a cluster.
pub struct Experiment<'a, L, F> {
    pub load: L,
    pub faults: F,
    /// `None` if there is no supervisor, or if the workload may end it on purpose.
    pub watchdog: Option<SupervisorWatchdog<'a>>,
}

/// Result of an experiment, before its verdict.
pub struct Observed<L: Load, F> {
    pub observations: L::Observations,
    pub faults: F,
    pub end: End,
}

impl<L: Load, F: Faults> Experiment<'_, L, F> {
    /// Runs the experiment to its end, heals the faults and collects the observations. `interrupt`
    /// returns each time that the user interrupts. Must run on a `LocalSet`.
    pub async fn run(
        mut self,
        frontend: &impl Frontend,
        mut interrupt: impl AsyncFnMut(),
    ) -> Result<Observed<L, F>, ExperimentError> {
        let end = self.wait_for_end(frontend, &mut interrupt).await;
        let Experiment { mut load, mut faults, .. } = self;
        let stopped = Stage::Stop.within(STAGE_LIMIT, load.stop()).await;
        let shown = frontend.show(Event::Ending);
        heal(&mut faults).await?;
        let end = end?;
        stopped?;
        shown?;
        faults.check_end(end)?;
        let observe = async {
            let log = Stage::FaultLog.within(faults.stage_limit(), faults.log()).await?;
            Stage::Observation.within(load.observation_limit(), load.observe(log)).await?
        };
        let observations = tokio::select! {
            observations = observe => observations?,
            () = interrupt() => return Err(ExperimentError::Unchecked),
        };
        Ok(Observed { observations, faults, end })
    }

    async fn wait_for_end(
        &mut self,
        frontend: &impl Frontend,
        interrupt: &mut impl AsyncFnMut(),
    ) -> Result<End, ExperimentError> {
        let Experiment { load, faults, watchdog } = self;
        let is_over = watch::Sender::new(false);
        let inject = async {
            let end = poll_faults::<L>(faults, &is_over, frontend, interrupt).await;
            is_over.send_replace(true);
            end
        };
        let guard = async {
            if let Some(watchdog) = watchdog {
                let guarded = watchdog.run(is_over.subscribe(), frontend).await;
                is_over.send_replace(true);
                guarded?;
            }
            Ok::<_, ExperimentError>(())
        };
        tokio::select! {
            ended = load.run() => ended.map(|()| End::Finished),
            (end, guarded) = async { tokio::join!(inject, guard) } => guarded.and(end),
        }
    }
}

async fn heal(faults: &mut impl Faults) -> Result<(), ExperimentError> {
    let limit = faults.stage_limit();
    if Stage::Healing.within(limit, faults.heal()).await.is_ok() {
        return Ok(());
    }
    // The first attempt has waited for requests in flight, which the second one abandons.
    Stage::Healing.within(limit, faults.heal()).await?;
    Err(ExperimentError::Overrun { stage: Stage::Fault, limit })
}

/// Lets the faults act until they are over, the cluster is gone or the user interrupts.
async fn poll_faults<L: Load>(
    faults: &mut impl Faults,
    is_over: &watch::Sender<bool>,
    frontend: &impl Frontend,
    interrupt: &mut impl AsyncFnMut(),
) -> Result<End, ExperimentError> {
    let mut tick = tokio::time::interval(L::POLL_INTERVAL);
    while !*is_over.borrow() {
        // The answer depends on the time, so a second question could get another one.
        let are_faults_over = faults.is_over();
        if are_faults_over && L::ENDS_WITH_FAULTS {
            break;
        }
        tokio::select! {
            biased;
            () = interrupt() => return Ok(End::Interrupted),
            _ = tick.tick() => {}
        }
        if are_faults_over {
            continue;
        }
        for message in Stage::Fault.within(faults.stage_limit(), faults.poll()).await?? {
            frontend.show(Event::Message(&message))?;
        }
        frontend.show(Event::Running { faults: faults.summary() })?;
    }
    Ok(End::Finished)
}
