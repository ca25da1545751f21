//! Runs of the user's program, each on a new cluster.

use std::cell::RefCell;
use std::future::pending;

use super::clusters::{Clusters, Started, Wanted};
use super::options::Test;
use crate::experiment::{Terminal, Wording};
use kvraft_cli::Global;
use kvraft_cli::cluster::kubernetes;
use kvraft_cli::common::interrupt::Interrupt;
use kvraft_cli::common::temporary_cluster::TemporaryCluster;
use kvraft_cli::common::variables::variables;
use kvraft_cli::failure::{Exit, Failure};
use kvraft_cli::output::Progress;
use kvraft_control::ClusterStatus;
use kvraft_supervisor::engine::EngineSettings;
use kvraft_supervisor::kube_apiserver::ApiServer;
use kvraft_supervisor::launch;
use kvraft_trial::search::{
    Application, Given, MAX_WAITING, RunRecord, RunRequest, Runner, TestProgram, Variables, run,
};

pub struct Session<'t> {
    pub global: &'t Global,
    pub program: TestProgram,
    pub given: &'t [Given],
    /// One for each given scenario.
    pub engines: Vec<EngineSettings>,
    pub clusters: Clusters,
    /// One for each further run that may be under way.
    pub interrupts: RefCell<Vec<Interrupt>>,
}

impl Runner for Session<'_> {
    type Error = Failure;

    async fn run(&self, request: &RunRequest) -> Result<RunRecord, Failure> {
        let _progress = Progress::spinner(request.name.to_string());
        let mut interrupt = self.interrupts.borrow_mut().pop().expect("each job has one");
        let wanted = Wanted {
            given: request.given,
            config: &self.given[request.given].config,
            engine: &self.engines[request.given],
            recurs: self.given[request.given].scenario.steps.is_empty(),
        };
        let work =
            async |cluster: &TemporaryCluster, started: Started, interrupt: &mut Interrupt| {
                self.run_on(cluster, &started.status, started.server, request, interrupt).await
            };
        let record = self.clusters.on_new(wanted, &mut interrupt, work).await;
        self.interrupts.borrow_mut().push(interrupt);
        record
    }
}

impl Session<'_> {
    /// Starts to handle Ctrl-C.
    pub fn interrupts(test: &Test) -> Result<Vec<Interrupt>, Failure> {
        (0..=test.jobs + MAX_WAITING).map(|_| Interrupt::new()).collect()
    }

    async fn run_on(
        &self,
        cluster: &TemporaryCluster,
        status: &ClusterStatus,
        server: Option<ApiServer>,
        request: &RunRequest,
        interrupt: &mut Interrupt,
    ) -> Result<RunRecord, Failure> {
        let name = &request.name;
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
            request,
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
