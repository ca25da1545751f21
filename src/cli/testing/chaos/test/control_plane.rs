//! Clusters with an API server, each of which starts while the previous run is under way.
//!
//! A server needs longer to start than many tests need to run, and a test mostly waits. Runs could
//! also share one server, but it would carry objects, definitions, webhooks and the history of its
//! watches from one run to the next.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use procfs::{Current, LoadAverage};
use tokio::sync::Notify;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::sleep;

use crate::cluster::kubernetes::Launcher;
use crate::common::interrupt::Interrupt;
use crate::common::temporary_cluster::TemporaryCluster;
use crate::failure::{Exit, Failure};
use crate::testing::experiment::READY_TIMEOUT;
use kvraft_config::ClusterConfig;
use kvraft_control::ClusterStatus;
use kvraft_kube_apiserver::ApiServer;
use kvraft_supervisor::engine::EngineSettings;
use kvraft_supervisor::launch::{self, Until};

/// Interval between looks at the machine's load, and the number in a row that must find room.
const LOAD_INTERVAL: Duration = Duration::from_millis(100);
const IDLE_SAMPLES: u32 = 3;

pub struct ControlPlanes {
    launcher: Rc<Launcher>,
    /// Names of the clients that get a kubeconfig.
    clients: Rc<[String]>,
    next: RefCell<Option<ControlPlane>>,
}

/// Cluster whose nodes and server may still be starting.
struct ControlPlane {
    /// Position of the given scenario whose kind of cluster this is.
    given: usize,
    cluster: TemporaryCluster,
    /// Ends the wait for an idle core.
    is_needed: Rc<Notify>,
    start: JoinHandle<Result<(ClusterStatus, ApiServer), Failure>>,
}

impl ControlPlanes {
    pub fn new(clients: &[&str]) -> Result<ControlPlanes, Failure> {
        Ok(ControlPlanes {
            launcher: Rc::new(Launcher::new()?),
            clients: clients.iter().map(ToString::to_string).collect(),
            next: RefCell::new(None),
        })
    }

    /// Does `work` with a cluster and a server that nothing has used, and removes them afterwards.
    pub async fn on_new<T>(
        &self,
        given: usize,
        config: &ClusterConfig,
        engine: &EngineSettings,
        interrupt: &mut Interrupt,
        work: impl AsyncFnOnce(
            &TemporaryCluster,
            ClusterStatus,
            ApiServer,
            &mut Interrupt,
        ) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let next = self.next.borrow_mut().take_if(|next| next.given == given);
        let mut plane = match next {
            Some(next) => next,
            None => {
                self.stop().await?;
                self.start(given, config, engine)?
            }
        };
        plane.is_needed.notify_one();
        let started = tokio::select! {
            started = &mut plane.start => started,
            () = interrupt.wait() => {
                plane.stop().await?;
                return Err(Failure::new(Exit::Interrupted, "interrupted"));
            }
        };
        let outcome = async {
            let (status, server) =
                started.map_err(|panic| Failure::failed(panic.to_string()))??;
            if self.next.borrow().is_none() {
                self.next.replace(Some(self.start(given, config, engine)?));
            }
            work(&plane.cluster, status, server, interrupt).await
        };
        let outcome = outcome.await;
        plane.cluster.tear_down(outcome).await
    }

    /// Removes the cluster that was started for a further run.
    pub async fn stop(&self) -> Result<(), Failure> {
        let Some(next) = self.next.take() else { return Ok(()) };
        next.stop().await
    }

    fn start(
        &self,
        given: usize,
        config: &ClusterConfig,
        engine: &EngineSettings,
    ) -> Result<ControlPlane, Failure> {
        let cluster = TemporaryCluster::new(config, engine)?;
        let directory = cluster.directory.clone();
        let launcher = self.launcher.clone();
        let clients = self.clients.clone();
        let is_needed = Rc::new(Notify::new());
        let need = is_needed.clone();
        let start = spawn_local(async move {
            tokio::select! {
                () = need.notified() => {}
                () = until_a_core_is_idle() => {}
            }
            let supervisor = launch::start(&directory, &TemporaryCluster::start_options()).await?;
            let status = launch::wait(&supervisor, Until::Ready, READY_TIMEOUT, |_| {}).await?;
            let server = launcher.start(&directory, &status, &clients).await?;
            Ok((status, server))
        });
        Ok(ControlPlane { given, cluster, is_needed, start })
    }
}

impl ControlPlane {
    async fn stop(self) -> Result<(), Failure> {
        self.start.abort();
        if let Ok(Ok((_, server))) = self.start.await {
            server.stop().await;
        }
        self.cluster.tear_down(Ok(())).await
    }
}

/// A start on a busy machine would gain nothing, and could make the running test miss a deadline.
async fn until_a_core_is_idle() {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let mut idle_samples = 0;
    while idle_samples < IDLE_SAMPLES {
        sleep(LOAD_INTERVAL).await;
        // The running threads include this one.
        let is_idle = LoadAverage::current().is_ok_and(|load| load.cur as usize <= cores);
        idle_samples = if is_idle { idle_samples + 1 } else { 0 };
    }
}
