//! A cluster that lasts for one command.

use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use tempfile::TempDir;

use crate::failure::Failure;
use crate::output::{self, Progress};
use kvraft_config::{ClusterConfig, ClusterDirectory, Home};
use kvraft_control::ClusterStatus;
use kvraft_supervisor::consent::set_temporary;
use kvraft_supervisor::engine::EngineSettings;
use kvraft_supervisor::launch::{self, LaunchError, RequestedSettings, StartOptions, Until};

/// Temporary cluster. It is removed with all its data after use, or when this process exits.
pub struct TemporaryCluster {
    temp_dir: TempDir,
    pub home: Home,
    pub directory: ClusterDirectory,
    /// Keeps the directory. Must be set before the start, and can be cleared later.
    pub is_kept: bool,
}

impl TemporaryCluster {
    /// Creates the cluster without starting it.
    pub fn new(
        config: &ClusterConfig,
        engine: &EngineSettings,
    ) -> Result<TemporaryCluster, Failure> {
        super::programs::check_present()?;
        super::programs::warn_if_outdated();
        let mut builder = tempfile::Builder::new();
        builder.prefix("kvraft-run-").permissions(Permissions::from_mode(0o700));
        let temp_dir = builder.tempdir().map_err(|error| {
            Failure::failed(format!("cannot create a temporary directory: {error}"))
                .next("set TMPDIR to a writable directory")
        })?;
        let home = Home::at(temp_dir.path())?;
        let directory = home.cluster(&config.name);
        kvraft_handle::save_engine(&directory, engine)?;
        launch::create(&home, config, &RequestedSettings::default())?;
        set_temporary(&directory, true).map_err(|error| Failure::failed(error.to_string()))?;
        Ok(TemporaryCluster { temp_dir, home, directory, is_kept: false })
    }

    /// Returns the options for its supervisor, which removes the cluster when this process exits.
    pub fn start_options() -> StartOptions {
        StartOptions { until_exit_of: Some(std::process::id()), throw_away: true }
    }

    /// Starts the cluster and waits until it is ready.
    pub async fn start(&self, nodes: u32, timeout: Duration) -> Result<ClusterStatus, Failure> {
        let _progress = Progress::spinner(format!("starting {}", crate::output::nodes(nodes)));
        let options = StartOptions { throw_away: !self.is_kept, ..Self::start_options() };
        let supervisor = launch::start(&self.directory, &options).await?;
        Ok(launch::wait(&supervisor, Until::Ready, timeout, |_| {}).await?)
    }

    /// Stops and removes the cluster. Returns `outcome`, the outcome of its use, unless the removal
    /// fails.
    pub async fn tear_down<T>(self, outcome: Result<T, Failure>) -> Result<T, Failure> {
        self.tear_down_within(None, outcome).await
    }

    /// Kills the nodes that have not stopped after `grace`.
    pub async fn tear_down_within<T>(
        self,
        grace: Option<Duration>,
        outcome: Result<T, Failure>,
    ) -> Result<T, Failure> {
        let down = take_down(&self.directory, grace).await;
        if self.is_kept {
            let home = self.temp_dir.keep();
            set_temporary(&self.directory, false)
                .map_err(|error| Failure::failed(error.to_string()))?;
            let home = kvraft_text::advice::quote(&home.to_string_lossy()).into_owned();
            output::note(format!("kept the cluster: use it with KVRAFT_HOME={home}"));
            return down.and(outcome);
        }
        let removed = self.temp_dir.close();
        let code = outcome?;
        down?;
        match removed {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(Failure::failed(format!("cannot remove the cluster's data: {error}")))
            }
            _ => Ok(code), // a supervisor that exited by itself has already removed it
        }
    }
}

async fn take_down(directory: &ClusterDirectory, grace: Option<Duration>) -> Result<(), Failure> {
    let _progress = Progress::spinner("taking the cluster down");
    match launch::down(directory, grace).await {
        Ok(receipt) if receipt.left.is_clean() => Ok(()),
        Ok(receipt) => {
            let left = &receipt.left;
            output::warn(format!("left behind: {left:?}"));
            Err(Failure::failed("the temporary cluster did not shut down completely"))
        }
        Err(LaunchError::NotRunning { .. } | LaunchError::NoSuchCluster { .. }) => Ok(()),
        Err(error) => Err(error.into()),
    }
}
