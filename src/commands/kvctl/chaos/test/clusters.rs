//! The clusters of a search. They start before a run needs them, and stop during the next one.
//!
//! A cluster needs longer to start than many tests need to run, and both mostly wait. Runs could
//! also share one, but it would carry data, users and the history of its watches from one run to
//! the next.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use procfs::{Current, LoadAverage};
use tokio::sync::Notify;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::sleep;

use crate::experiment::READY_TIMEOUT;
use kvraft_cli::cluster::kubernetes::Launcher;
use kvraft_cli::common::interrupt::Interrupt;
use kvraft_cli::common::temporary_cluster::TemporaryCluster;
use kvraft_cli::failure::{Exit, Failure};
use kvraft_config::ClusterConfig;
use kvraft_control::ClusterStatus;
use kvraft_supervisor::engine::EngineSettings;
use kvraft_supervisor::kube_apiserver::ApiServer;
use kvraft_supervisor::launch::{self, Until};
use kvraft_trial::search::add_operator;

/// Interval between looks at the machine's load, and the number in a row that must find room.
const LOAD_INTERVAL: Duration = Duration::from_millis(100);
const IDLE_SAMPLES: u32 = 3;

/// Number of clusters without an API server that start ahead. A start mostly waits for an election.
const SPARES: usize = 3;

/// Nobody needs the data of a used cluster, but the next run may wait for its ports.
const GRACE: Duration = Duration::from_millis(1);

/// Number of clusters that may be stopping.
const MAX_REMOVALS: usize = 16;

pub struct Clusters {
    kubernetes: Option<Rc<Kubernetes>>,
    /// True if a cluster must be gone before the next run, which needs its ports.
    has_fixed_ports: bool,
    spares: RefCell<VecDeque<Spare>>,
    removals: RefCell<VecDeque<JoinHandle<Result<(), Failure>>>>,
}

struct Kubernetes {
    launcher: Launcher,
    /// Names of the clients that get a kubeconfig.
    clients: Vec<String>,
}

/// Cluster that has started.
pub struct Started {
    pub status: ClusterStatus,
    pub server: Option<ApiServer>,
}

/// Cluster whose nodes and server may still be starting.
struct Spare {
    /// Position of the given scenario whose kind of cluster this is.
    given: usize,
    cluster: TemporaryCluster,
    /// Ends the wait for an idle core.
    is_needed: Rc<Notify>,
    start: JoinHandle<Result<Started, Failure>>,
}

/// Kind of cluster that a run needs.
#[derive(Clone, Copy)]
pub struct Wanted<'a> {
    pub given: usize,
    pub config: &'a ClusterConfig,
    pub engine: &'a EngineSettings,
    /// False if the next run may well need another kind.
    pub recurs: bool,
}

impl Clusters {
    /// With `api_clients`, each cluster gets an API server.
    pub fn new(api_clients: Option<&[&str]>, has_fixed_ports: bool) -> Result<Clusters, Failure> {
        let kubernetes = match api_clients {
            Some(clients) => {
                let clients = clients.iter().map(ToString::to_string).collect();
                Some(Rc::new(Kubernetes { launcher: Launcher::new()?, clients }))
            }
            None => None,
        };
        let (spares, removals) = Default::default();
        Ok(Clusters { kubernetes, has_fixed_ports, spares, removals })
    }

    /// Does `work` with a cluster that nothing has used, and then begins to remove it.
    pub async fn on_new<T>(
        &self,
        wanted: Wanted<'_>,
        interrupt: &mut Interrupt,
        work: impl AsyncFnOnce(&TemporaryCluster, Started, &mut Interrupt) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        if self.spares.borrow().iter().any(|spare| spare.given != wanted.given) {
            self.remove_spares();
        }
        self.await_removals(if self.has_fixed_ports { 0 } else { MAX_REMOVALS }).await?;
        let spare = self.spares.borrow_mut().pop_front();
        let mut spare = spare.map_or_else(|| self.start(wanted), Ok)?;
        spare.is_needed.notify_one();
        let started = tokio::select! {
            started = &mut spare.start => started,
            () = interrupt.wait() => {
                spare.stop().await?;
                return Err(Failure::new(Exit::Interrupted, "interrupted"));
            }
        };
        let outcome = async {
            let started = started.map_err(|panic| Failure::failed(panic.to_string()))??;
            self.start_spares(wanted)?;
            work(&spare.cluster, started, interrupt).await
        };
        let outcome = outcome.await;
        self.removals
            .borrow_mut()
            .push_back(spawn_local(spare.cluster.tear_down_within(Some(GRACE), Ok(()))));
        outcome
    }

    /// Removes all clusters that are left.
    pub async fn stop(&self) -> Result<(), Failure> {
        self.remove_spares();
        self.await_removals(0).await
    }

    fn remove_spares(&self) {
        let removals = self.spares.take().into_iter().map(|spare| spawn_local(spare.stop()));
        self.removals.borrow_mut().extend(removals);
    }

    /// Waits until at most `limit` clusters are still being removed.
    async fn await_removals(&self, limit: usize) -> Result<(), Failure> {
        let count = self.removals.borrow().len().saturating_sub(limit);
        let oldest = Vec::from_iter(self.removals.borrow_mut().drain(..count));
        let mut result = Ok(());
        for removal in oldest {
            let removed = removal.await.map_err(|panic| Failure::failed(panic.to_string()));
            result = result.and(removed.flatten());
        }
        result
    }

    fn start_spares(&self, wanted: Wanted<'_>) -> Result<(), Failure> {
        let count = if wanted.recurs && self.kubernetes.is_none() { SPARES } else { 1 };
        while self.spares.borrow().len() < count {
            let spare = self.start(wanted)?;
            self.spares.borrow_mut().push_back(spare);
        }
        Ok(())
    }

    fn start(&self, wanted: Wanted<'_>) -> Result<Spare, Failure> {
        let cluster = TemporaryCluster::new(wanted.config, wanted.engine)?;
        let directory = cluster.directory.clone();
        let kubernetes = self.kubernetes.clone();
        let is_needed = Rc::new(Notify::new());
        let need = is_needed.clone();
        let start = spawn_local(async move {
            if kubernetes.is_some() {
                tokio::select! {
                    () = need.notified() => {}
                    () = until_a_core_is_idle() => {}
                }
            }
            let supervisor = launch::start(&directory, &TemporaryCluster::start_options()).await?;
            let status = launch::wait(&supervisor, Until::Ready, READY_TIMEOUT, |_| {}).await?;
            // An API server has users of its own, and none in the store.
            let server = match kubernetes {
                Some(it) => Some(it.launcher.start(&directory, &status, &it.clients).await?),
                None => add_operator(&supervisor).await.map(|()| None)?,
            };
            Ok(Started { status, server })
        });
        Ok(Spare { given: wanted.given, cluster, is_needed, start })
    }
}

impl Spare {
    async fn stop(self) -> Result<(), Failure> {
        self.start.abort();
        if let Ok(Ok(Started { server: Some(server), .. })) = self.start.await {
            server.stop().await;
        }
        self.cluster.tear_down_within(Some(GRACE), Ok(())).await
    }
}

/// An API server's start on a busy machine would gain nothing, and could make the running test miss
/// a deadline.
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
