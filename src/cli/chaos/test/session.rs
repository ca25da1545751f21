//! Runs of the user's command, each on a new cluster.

use std::env;
use std::ffi::OsString;
use std::sync::Arc;
use std::time::Duration;

use super::Test;
use crate::cluster::TemporaryCluster;
use crate::failure::{Exit, Failure};
use crate::interrupt::Interrupt;
use crate::output::Progress;
use crate::variables::variables;
use kvraft_config::ClusterConfig;
use kvraft_control::named_clients;
use kvraft_control::relay::Recording;
use kvraft_scenario::Scenario;
use kvraft_supervisor::engine::EngineSettings;
use kvraft_supervisor::launch;
use kvraft_trial::application::record::RunRecord;
use kvraft_trial::application::run::{reaped, run};

const READY_TIMEOUT: Duration = Duration::from_secs(30);

pub struct Session<'t> {
    pub test: &'t Test,
    pub config: ClusterConfig,
    pub engine: EngineSettings,
    pub timeout: Duration,
    pub interrupt: Interrupt,
}

impl Session<'_> {
    pub async fn run(&mut self, name: &str, scenario: &Scenario) -> Result<RunRecord, Failure> {
        let cluster = TemporaryCluster::new(&self.config, &self.engine)?;
        let record = self.run_on(&cluster, name, scenario).await;
        cluster.tear_down(record).await
    }

    async fn run_on(
        &mut self,
        cluster: &TemporaryCluster,
        name: &str,
        scenario: &Scenario,
    ) -> Result<RunRecord, Failure> {
        let interrupted = || Err(Failure::new(Exit::Interrupted, "interrupted"));
        let status = tokio::select! {
            started = cluster.start(self.config.nodes, READY_TIMEOUT) => started?,
            () = self.interrupt.wait() => return interrupted(),
        };
        let (supervisor, client) = (launch::connect(&cluster.directory).await?, &self.test.client);
        let what = if self.test.values { Recording::KeysAndValues } else { Recording::Keys };
        named_clients::record(&supervisor, what).await?;
        let ports = named_clients::add(&supervisor, client).await?;
        let mut command =
            reaped(&self.test.command).map_err(|why| Failure::failed(why.to_string()))?;
        command
            .env("KVRAFT_HOME", cluster.home.path())
            .envs(variables(&status, Some((client, &ports)))?)
            .envs(path_with_kvctl().map(|path| ("PATH", path)))
            // Python would buffer its output, which would then appear at the end of the timeline.
            .env("PYTHONUNBUFFERED", "1");

        let (_progress, mut is_interrupted) = (Progress::spinner(name), false);
        let stop = async {
            is_interrupted =
                tokio::time::timeout(self.timeout, self.interrupt.wait()).await.is_ok();
        };
        let (options, scenario) = (TemporaryCluster::start_options(), Arc::new(scenario.clone()));
        match run(&cluster.directory, &options, &scenario, command, stop).await {
            _ if is_interrupted => interrupted(),
            record => record.map_err(|why| Failure::failed(format!("{name}: {why}"))),
        }
    }
}

/// Lets the command call kvctl even if that is not installed.
fn path_with_kvctl() -> Option<OsString> {
    let own = env::current_exe().ok()?.parent()?.to_owned();
    env::join_paths(env::split_paths(&env::var_os("PATH")?).chain([own])).ok()
}
