//! Runs of the user's program, each on a new cluster.

use std::env;
use std::ffi::OsString;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;

use super::options::{PortOption, Test};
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
use kvraft_trial::application::program::Program;
use kvraft_trial::application::record::RunRecord;
use kvraft_trial::application::run::{Application, run};

/// Time limit of the first run.
const FIRST_TIMEOUT: Duration = Duration::from_secs(300);

pub struct Session<'t> {
    pub setup: Setup<'t>,
    /// One for each run that may be under way.
    interrupts: Vec<Interrupt>,
}

/// Settings that all runs share.
pub struct Setup<'t> {
    global: &'t Global,
    pub test: &'t Test,
    pub config: ClusterConfig,
    engine: EngineSettings,
    pub timeout: Duration,
}

impl<'t> Session<'t> {
    /// Starts to handle Ctrl-C.
    pub fn interrupts(test: &Test) -> Result<Vec<Interrupt>, Failure> {
        (0..test.jobs).map(|_| Interrupt::new()).collect()
    }

    pub fn new(
        global: &'t Global,
        test: &'t Test,
        config: ClusterConfig,
        engine: EngineSettings,
        interrupts: Vec<Interrupt>,
    ) -> Session<'t> {
        let timeout = test.timeout.unwrap_or(FIRST_TIMEOUT);
        Session { setup: Setup { global, test, config, engine, timeout }, interrupts }
    }

    pub async fn run(&mut self, name: &str, scenario: &Scenario) -> Result<RunRecord, Failure> {
        let _progress = Progress::spinner(name);
        self.setup.run(name, scenario, &mut self.interrupts[0]).await
    }

    /// Runs up to `--jobs` scenarios at the same time.
    pub async fn run_all(&mut self, runs: &[(&str, &Scenario)]) -> Vec<Result<RunRecord, Failure>> {
        let names: Vec<_> = runs.iter().map(|(name, _)| *name).collect();
        let _progress = Progress::spinner(names.join(", "));
        let runs = runs.iter().zip(&mut self.interrupts);
        join_all(
            runs.map(|((name, scenario), interrupt)| self.setup.run(name, scenario, interrupt)),
        )
        .await
    }
}

impl Setup<'_> {
    async fn run(
        &self,
        name: &str,
        scenario: &Scenario,
        interrupt: &mut Interrupt,
    ) -> Result<RunRecord, Failure> {
        on_new_cluster(&self.config, &self.engine, interrupt, async |cluster, status, interrupt| {
            let application = self.prepare(cluster, &status).await?;
            let terminal = Terminal::new(self.global, Wording::default(), None);
            let record = run(
                &cluster.directory,
                &TemporaryCluster::start_options(),
                &Arc::new(scenario.clone()),
                &application,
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

    /// Gives the command and each service a named client whose calls are recorded.
    async fn prepare(
        &self,
        cluster: &TemporaryCluster,
        status: &ClusterStatus,
    ) -> Result<Application, Failure> {
        let test = self.test;
        let supervisor = launch::connect(&cluster.directory).await?;
        let what = if test.values { Recording::KeysAndValues } else { Recording::Keys };
        named_clients::record(&supervisor, what).await?;
        for PortOption { client, port } in &test.client_ports {
            let client = client.as_ref().unwrap_or(&test.client);
            let added = named_clients::add_at(&supervisor, client, *port).await;
            added.map_err(|error| Failure::from(error).with_context("--client-port"))?;
        }
        let program = async |client: &str, words: Vec<OsString>| {
            let ports = named_clients::add(&supervisor, client).await?;
            let of_cluster = variables(status, Some((client, &ports)))?;
            let mut variables =
                Vec::from_iter(of_cluster.into_iter().map(|it| (it.0, it.1.into())));
            variables.push(("KVRAFT_HOME", cluster.home.path().into()));
            variables.extend(path_with_kvctl().map(|path| ("PATH", path)));
            // Python would buffer its output, which would then appear at the end of the timeline.
            variables.push(("PYTHONUNBUFFERED", "1".into()));
            Ok::<_, Failure>(Program { words, variables })
        };
        let in_shell = |command: &str| vec!["sh".into(), "-c".into(), command.into()];
        let command = program(&test.client, test.command.clone()).await?;
        let final_check = test.final_check.as_deref().map(in_shell);
        let final_check = final_check.map(|words| Program { words, ..command.clone() });
        let mut services = Vec::new();
        for service in &test.services {
            let name = &service.name;
            services.push((name.clone(), program(name, in_shell(&service.command)).await?));
        }
        Ok(Application { services, command, final_check, timeout: self.timeout })
    }
}

/// Lets the command call kvctl even if that is not installed.
fn path_with_kvctl() -> Option<OsString> {
    let own = env::current_exe().ok()?.parent()?.to_owned();
    env::join_paths(env::split_paths(&env::var_os("PATH")?).chain([own])).ok()
}
