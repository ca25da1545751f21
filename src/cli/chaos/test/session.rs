//! Runs of the user's program, each on a new cluster.

use std::env;
use std::ffi::OsString;
use std::future::pending;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;

use super::options::{PortOption, Test};
use crate::Global;
use crate::cluster::TemporaryCluster;
use crate::cluster::kubernetes::{self, Launcher};
use crate::experiment::{Terminal, Wording, on_new_cluster};
use crate::failure::{Exit, Failure};
use crate::interrupt::Interrupt;
use crate::output::Progress;
use crate::variables::variables;
use kvraft_config::ClusterConfig;
use kvraft_control::relay::Recording;
use kvraft_control::{ClusterStatus, named_clients};
use kvraft_kube_apiserver::ApiServer;
use kvraft_scenario::Scenario;
use kvraft_supervisor::engine::EngineSettings;
use kvraft_supervisor::launch;
use kvraft_trial::application::program::Program;
use kvraft_trial::application::record::RunRecord;
use kvraft_trial::application::run::{Application, Kubernetes, run};

/// Time limit of the first run, and of the setup.
const FIRST_TIMEOUT: Duration = Duration::from_secs(300);

/// Number of a failed setup's last lines that are printed.
const SETUP_LINES: usize = 5;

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
    launcher: Option<Launcher>,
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
        launcher: Option<Launcher>,
        interrupts: Vec<Interrupt>,
    ) -> Session<'t> {
        let timeout = test.timeout.unwrap_or(FIRST_TIMEOUT);
        Session { setup: Setup { global, test, config, engine, launcher, timeout }, interrupts }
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
            let start = async {
                let server = self.start_api_server(cluster, &status).await?;
                let application = self.prepare(cluster, &status, server.as_ref()).await?;
                Ok::<_, Failure>((server, application))
            };
            let (server, application) = tokio::select! {
                started = start => started?,
                () = interrupt.wait() => return Err(Failure::new(Exit::Interrupted, "interrupted")),
            };
            let server_exit = async || match &server {
                Some(server) => drop(server.exited().await),
                None => pending().await,
            };
            let terminal = Terminal::new(self.global, Wording::default(), None);
            let record = run(
                &cluster.directory,
                &TemporaryCluster::start_options(),
                &Arc::new(scenario.clone()),
                &application,
                &terminal,
                async || tokio::select! { () = interrupt.wait() => {}, () = server_exit() => {} },
            )
            .await;
            let record = terminal.end_stage(record);
            kubernetes::stop(server).await.map_err(|failure| failure.with_context(name))?;
            record.map_err(|failure| match failure.exit {
                Exit::Interrupted => failure,
                _ => Failure::failed(format!("{name}: {}", failure.message)),
            })
        })
        .await
    }

    /// Starts the API server, if the test needs one. The command and each service are its users.
    async fn start_api_server(
        &self,
        cluster: &TemporaryCluster,
        status: &ClusterStatus,
    ) -> Result<Option<ApiServer>, Failure> {
        let Some(launcher) = &self.launcher else { return Ok(None) };
        let services = self.test.services.iter().map(|service| service.name.as_str());
        let users = Vec::from_iter(services.chain([self.test.client.as_str()]));
        launcher.start(&cluster.directory, status, &users).await.map(Some)
    }

    /// Runs the setup. Then gives the command and each service a named client whose calls are
    /// recorded, or else a user of the API server.
    async fn prepare(
        &self,
        cluster: &TemporaryCluster,
        status: &ClusterStatus,
        server: Option<&ApiServer>,
    ) -> Result<Application, Failure> {
        let test = self.test;
        let supervisor = launch::connect(&cluster.directory).await?;
        for PortOption { client, port } in &test.client_ports {
            let client = client.as_ref().unwrap_or(&test.client);
            let added = named_clients::add_at(&supervisor, client, *port).await;
            added.map_err(|error| Failure::from(error).with_context("--client-port"))?;
        }
        let program = |name: &str, ports: Option<&[SocketAddr]>, words: Vec<OsString>| {
            let of_cluster = variables(status, ports.map(|ports| (name, ports)))?;
            let mut variables =
                Vec::from_iter(of_cluster.into_iter().map(|it| (it.0, it.1.into())));
            variables.extend(server.iter().flat_map(|server| server.variables(name)));
            variables.push(("KVRAFT_HOME", cluster.home.path().into()));
            variables.extend(path_with_kvctl().map(|path| ("PATH", path)));
            // Python would buffer its output, which would then appear at the end of the timeline.
            variables.push(("PYTHONUNBUFFERED", "1".into()));
            Ok::<_, Failure>(Program { words, variables })
        };
        let in_shell = |command: &str| vec!["sh".into(), "-c".into(), command.into()];
        if let Some(setup) = &test.setup {
            run_setup(&program(&test.client, None, in_shell(setup))?).await?;
        }

        let what = if test.values { Recording::KeysAndValues } else { Recording::Keys };
        named_clients::record(&supervisor, what).await?;
        let tested = async |name: &str, words| match server {
            Some(_) => program(name, None, words),
            None => program(name, Some(&named_clients::add(&supervisor, name).await?), words),
        };
        let command = tested(&test.client, test.command.clone()).await?;
        let final_check = test.final_check.as_deref().map(in_shell);
        let final_check = final_check.map(|words| Program { words, ..command.clone() });
        let mut services = Vec::new();
        for service in &test.services {
            let name = &service.name;
            services.push((name.clone(), tested(name, in_shell(&service.command)).await?));
        }
        let kubernetes = server.map(|server| Kubernetes {
            command_user: test.client.clone(),
            audit_log: server.audit_log(),
        });
        Ok(Application { services, command, final_check, timeout: self.timeout, kubernetes })
    }
}

async fn run_setup(setup: &Program) -> Result<(), Failure> {
    let ended = setup.run(FIRST_TIMEOUT).await;
    let ended = ended.map_err(|error| Failure::failed(format!("cannot run --setup: {error}")))?;
    if ended.exit_code == Some(0) {
        return Ok(());
    }
    let failure = Failure::failed(format!("--setup {ended}"));
    Err(ended.last_lines(None, SETUP_LINES).into_iter().fold(failure, Failure::next))
}

/// Lets the command call kvctl even if that is not installed.
fn path_with_kvctl() -> Option<OsString> {
    let own = env::current_exe().ok()?.parent()?.to_owned();
    env::join_paths(env::split_paths(&env::var_os("PATH")?).chain([own])).ok()
}
