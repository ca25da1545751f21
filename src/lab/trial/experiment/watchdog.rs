//! Monitoring of the supervisor during a run.
//!
//! If a supervisor is killed, the next command starts a new one, which adopts the nodes. A run is a
//! single command that takes minutes, and it relies on faults that end. It therefore checks the
//! supervisor regularly, and starts a new one even if the faults of the run have just killed every
//! node.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;

use super::parts::{Event, ExperimentError, Frontend, STAGE_LIMIT, Stage};
use kvraft_config::ClusterDirectory;
use kvraft_supervisor::launch::{self, LaunchError, StartOptions};

/// Interval between checks.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Keeps the supervisor of a cluster running.
pub struct SupervisorWatchdog<'d> {
    pub directory: &'d ClusterDirectory,
    /// Options for starting a new supervisor.
    pub start_options: StartOptions,
}

impl SupervisorWatchdog<'_> {
    /// Checks the supervisor until `is_over` becomes true, or the cluster is taken down.
    pub(super) async fn run(
        &self,
        mut is_over: watch::Receiver<bool>,
        frontend: &impl Frontend,
    ) -> Result<(), ExperimentError> {
        loop {
            tokio::select! {
                _ = is_over.wait_for(|is_over| *is_over) => return Ok(()),
                () = sleep(POLL_INTERVAL) => {}
            }
            let connect = launch::connect_or_resume(self.directory, &self.start_options);
            match Stage::Supervisor.within(STAGE_LIMIT, connect).await? {
                Ok((_, false)) => {}
                Ok((_, true)) => frontend.show(Event::SupervisorReplaced)?,
                Err(LaunchError::NotRunning { .. } | LaunchError::NoSuchCluster { .. }) => {
                    return frontend.show(Event::ClusterGone);
                }
                Err(error) => frontend.show(Event::SupervisorLost(&error))?,
            }
        }
    }
}
