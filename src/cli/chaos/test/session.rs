//! Runs of the user's command, each on a new cluster.

use std::env;
use std::ffi::OsString;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use super::Test;
use crate::Global;
use crate::cluster::TemporaryCluster;
use crate::experiment::{Terminal, Wording, on_new_cluster};
use crate::failure::{Exit, Failure};
use crate::interrupt::Interrupt;
use crate::output::Progress;
use crate::variables::variables;
use kvraft_config::ClusterConfig;
use kvraft_control::relay::Recording;
use kvraft_control::{ClusterStatus, named_clients};
use kvraft_scenario::Scenario;
use kvraft_supervisor::engine::EngineSettings;
use kvraft_supervisor::launch;
use kvraft_trial::application::record::RunRecord;
use kvraft_trial::application::run::{reaped, run};

pub struct Session<'t> {
    pub global: &'t Global,
    pub test: &'t Test,
    pub config: ClusterConfig,
    pub engine: EngineSettings,
    pub timeout: Duration,
    pub interrupt: Interrupt,
}

impl Session<'_> {
    pub async fn run(&mut self, name: &str, scenario: &Scenario) -> Result<RunRecord, Failure> {
        let Session { global, test, config, engine, timeout, interrupt } = self;
        on_new_cluster(config, engine, interrupt, async |cluster, status, interrupt| {
            let command = prepare(test, cluster, &status).await?;
            let _progress = Progress::spinner(name);
            let terminal = Terminal::new(global, Wording::default(), None);
            let record = run(
                &cluster.directory,
                &TemporaryCluster::start_options(),
                &Arc::new(scenario.clone()),
                command,
                *timeout,
                &terminal,
                async || interrupt.wait().await,
            )
            .await;
            terminal.end_stage(record).map_err(|failure| match failure.exit {
                Exit::Interrupted => failure,
                _ => Failure::failed(format!("{name}: {}", failure.message)),
            })
        })
        .await
    }
}

/// Gives the user's command a named client whose calls are recorded.
async fn prepare(
    test: &Test,
    cluster: &TemporaryCluster,
    status: &ClusterStatus,
) -> Result<Command, Failure> {
    let supervisor = launch::connect(&cluster.directory).await?;
    let what = if test.values { Recording::KeysAndValues } else { Recording::Keys };
    named_clients::record(&supervisor, what).await?;
    let ports = named_clients::add(&supervisor, &test.client).await?;
    let mut command = reaped(&test.command).map_err(|why| Failure::failed(why.to_string()))?;
    command
        .env("KVRAFT_HOME", cluster.home.path())
        .envs(variables(status, Some((&test.client, &ports)))?)
        .envs(path_with_kvctl().map(|path| ("PATH", path)))
        // Python would buffer its output, which would then appear at the end of the timeline.
        .env("PYTHONUNBUFFERED", "1");
    Ok(command)
}

/// Lets the command call kvctl even if that is not installed.
fn path_with_kvctl() -> Option<OsString> {
    let own = env::current_exe().ok()?.parent()?.to_owned();
    env::join_paths(env::split_paths(&env::var_os("PATH")?).chain([own])).ok()
}
