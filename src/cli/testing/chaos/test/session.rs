//! Runs of the user's program, each on a new cluster.

use std::future::pending;
use std::sync::Arc;

use futures::future::join_all;

use super::control_plane::ControlPlanes;
use super::options::Test;
use crate::Global;
use crate::cluster::kubernetes;
use crate::common::interrupt::Interrupt;
use crate::common::temporary_cluster::TemporaryCluster;
use crate::common::variables::variables;
use crate::failure::{Exit, Failure};
use crate::output::Progress;
use crate::testing::experiment::{Terminal, Wording, on_new_cluster};
use kvraft_control::ClusterStatus;
use kvraft_kube_apiserver::ApiServer;
use kvraft_search::{
    Application, Given, InvalidScenario, PreparationError, RunRecord, RunRequest, Runner,
    TestProgram, Variables, run,
};
use kvraft_supervisor::engine::EngineSettings;
use kvraft_supervisor::launch;

pub struct Session<'t> {
    pub setup: Setup<'t>,
    /// One for each run that may be under way.
    pub interrupts: Vec<Interrupt>,
}

/// Settings that all runs share.
pub struct Setup<'t> {
    pub global: &'t Global,
    pub program: TestProgram,
    pub given: &'t [Given],
    /// One for each given scenario.
    pub engines: Vec<EngineSettings>,
    pub control_planes: Option<ControlPlanes>,
}

impl Session<'_> {
    /// Starts to handle Ctrl-C.
    pub fn interrupts(test: &Test) -> Result<Vec<Interrupt>, Failure> {
        (0..test.jobs).map(|_| Interrupt::new()).collect()
    }
}

impl Runner for Session<'_> {
    type Error = Failure;

    async fn run(&mut self, request: &RunRequest) -> Result<RunRecord, Failure> {
        let _progress = Progress::spinner(request.name.to_string());
        self.setup.run(request, &mut self.interrupts[0]).await
    }

    async fn run_all(&mut self, requests: &[RunRequest]) -> Vec<Result<RunRecord, Failure>> {
        let names: Vec<_> = requests.iter().map(|request| request.name.to_string()).collect();
        let _progress = Progress::spinner(names.join(", "));
        let runs = requests.iter().zip(&mut self.interrupts);
        join_all(runs.map(|(request, interrupt)| self.setup.run(request, interrupt))).await
    }
}

impl Setup<'_> {
    async fn run(
        &self,
        request: &RunRequest,
        interrupt: &mut Interrupt,
    ) -> Result<RunRecord, Failure> {
        let config = &self.given[request.given].config;
        let engine = &self.engines[request.given];
        let Some(planes) = &self.control_planes else {
            return on_new_cluster(
                config,
                engine,
                interrupt,
                async |cluster, status, interrupt| {
                    self.run_on(cluster, &status, None, request, interrupt).await
                },
            )
            .await;
        };
        planes
            .on_new(
                request.given,
                config,
                engine,
                interrupt,
                async |cluster, status, server, interrupt| {
                    self.run_on(cluster, &status, Some(server), request, interrupt).await
                },
            )
            .await
    }

    async fn run_on(
        &self,
        cluster: &TemporaryCluster,
        status: &ClusterStatus,
        server: Option<ApiServer>,
        request: &RunRequest,
        interrupt: &mut Interrupt,
    ) -> Result<RunRecord, Failure> {
        let RunRequest { name, scenario, .. } = request;
        let application = tokio::select! {
            prepared = self.prepare(cluster, status, server.as_ref(), request) => prepared?,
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
    }

    async fn prepare(
        &self,
        cluster: &TemporaryCluster,
        status: &ClusterStatus,
        server: Option<&ApiServer>,
        request: &RunRequest,
    ) -> Result<Application, Failure> {
        let supervisor = launch::connect(&cluster.directory).await?;
        let directory = cluster.directory.path();
        let prepared = self.program.prepare(&supervisor, server, request, directory, |client| {
            let texts = variables(status, client)?.into_iter();
            let mut all: Variables = texts.map(|(name, value)| (name, value.into())).collect();
            all.push(("KVRAFT_HOME", cluster.home.path().into()));
            Ok(all)
        });
        prepared.await
    }
}

impl From<PreparationError> for Failure {
    fn from(error: PreparationError) -> Failure {
        let failure = Failure::failed(error.to_string());
        match error {
            PreparationError::FixedPort(error) => {
                Failure::from(error).with_context("--client-port")
            }
            PreparationError::Control(error) => error.into(),
            PreparationError::Command(_) | PreparationError::SetupNotRun(_) => failure,
            PreparationError::NoGoTests => failure
                .next("use `go test ./...`, also for Ginkgo, without -c or -exec")
                .next("a script around it must pass GOFLAGS on"),
            PreparationError::SetupFailed { last_lines, .. }
            | PreparationError::NotCompiled { last_lines, .. } => {
                Failure { log: last_lines.join("\n"), ..failure }
            }
        }
    }
}

impl From<InvalidScenario> for Failure {
    fn from(error: InvalidScenario) -> Failure {
        Failure::failed(format!("a plan is invalid: {error}"))
    }
}
