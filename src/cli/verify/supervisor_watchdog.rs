//! Monitoring of the supervisor during a run.
//!
//! If a supervisor is killed, the next command starts a new one, which adopts the nodes. A run is a
//! single command that takes minutes, and it relies on faults that end. It therefore checks the
//! supervisor regularly, and starts a new one even if the faults of the run have just killed every
//! node.

use std::time::Duration;

use tokio::time::Instant;

use crate::output;
use kvraft_config::ClusterDirectory;
use kvraft_supervisor::launch::{self, LaunchError, StartOptions};

/// Interval between checks.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Keeps the supervisor of a cluster running.
pub struct SupervisorWatchdog<'d> {
    directory: &'d ClusterDirectory,
    start_options: StartOptions,
    next: Instant,
}

impl<'d> SupervisorWatchdog<'d> {
    /// Creates a watchdog. `how` contains the options for starting a new supervisor.
    pub fn new(directory: &'d ClusterDirectory, how: StartOptions) -> SupervisorWatchdog<'d> {
        SupervisorWatchdog { directory, start_options: how, next: Instant::now() + POLL_INTERVAL }
    }

    /// Waits for the next check and returns the result of [`SupervisorWatchdog::check_if_due`]. The
    /// future may be dropped.
    pub async fn next_check(&mut self) -> bool {
        tokio::time::sleep_until(self.next).await;
        self.check_if_due().await
    }

    /// Checks the supervisor if it is time to do so. Returns false if the cluster was taken down.
    pub async fn check_if_due(&mut self) -> bool {
        if Instant::now() < self.next {
            return true;
        }
        let kept = launch::connect_or_resume(self.directory, &self.start_options).await;
        self.next = Instant::now() + POLL_INTERVAL;
        match kept {
            Ok((_, false)) => true,
            Ok((_, true)) => {
                output::note("the supervisor was gone; a new one has adopted the nodes");
                true
            }
            Err(LaunchError::NotRunning { .. } | LaunchError::NoSuchCluster { .. }) => {
                output::warn("the cluster was taken down during the run");
                false
            }
            Err(error) => {
                output::warn(format!(
                    "the supervisor is gone, and a new one failed to start: {error}"
                ));
                true
            }
        }
    }
}
