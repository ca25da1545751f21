//! Real clusters for tests: real processes, sockets and disks, in a temporary directory.
//!
//! ```no_run
#![doc = include_str!("examples/test_cluster.rs")]
//! ```
//!
//! # What can go wrong
//!
//! A test may panic, may be killed after a timeout, or may be interrupted by its author. In each
//! case, nothing of its cluster may be left:
//!
//! - Dropping a [`Cluster`] takes it down, and kills what does not end by itself.
//! - If nothing is dropped (`abort`, SIGKILL), the supervisor notices that the process that owns
//!   the cluster has ended. It then takes the nodes down and removes the directory.
//!
//! All functions are synchronous, so that a plain `#[test]` can call them. The cluster has its own
//! runtime. [`Cluster::block_on`] runs other futures on that runtime, such as those of the native
//! [`Client`], which cannot leave its thread. Inside another runtime, use [`AsyncCluster`].
//!
//! The programs `kvnode` and `kvsupd` must have been built. They are taken from `$KVRAFT_BIN_DIR`,
//! otherwise from the directory of the test's own executable (or the one above), otherwise from
//! `PATH`.

mod async_cluster;
mod clients;
mod faults;
mod members;

use std::future::Future;
use std::io;
use std::path::Path;
use std::time::Duration;

use tempfile::TempDir;
use tokio::runtime::Runtime;
use tokio::task::LocalSet;
use tokio::time::Instant;

use kvraft_client::{Consistency, Options};
use kvraft_config::{Home, PeerEndpoint, TlsMode};
use kvraft_host::process::{Identity, Process, Signal};
use kvraft_net::tls::{cluster_credentials, cluster_mode};
use kvraft_supervisor::launch::{self, RequestedSettings, StartOptions, Until};
use kvraft_supervisor::{leak_check, poll_interval};

pub use async_cluster::AsyncCluster;
pub use bytes::Bytes;
pub use clients::NamedClient;
pub use kvraft_chaos::catalog::{Corruption, CrashLoop, Damage, Liar, LogFile, Memory, SlowCpu};
pub use kvraft_chaos::client::{
    CallSelector, ClientFault, ClientFaultKind, ClientFaultSpec, Direction, Method, TransientError,
};
pub use kvraft_chaos::link::{Distribution, Policy};
pub use kvraft_chaos::{
    ClockFault, ClusterProgress, DirectedLink, Fault, FaultId, FaultSpec, Flap, Healed, Injection,
    LinkSelector, Links, NodeFault, NodeSelector,
};
pub use kvraft_client::{Client, ClientError};
pub use kvraft_config::{
    Address, ClusterConfig, ClusterDirectory, ClusterName, DiskFaultPolicy, Durability, SlowMotion,
    Transport,
};
pub use kvraft_control::{
    Action, Cause, ClusterStatus, ControlError, ControlRefusal, Event, EventKind, HealResult,
    Health, HealthReport, InjectionResult, LeaderTransfer, LinkTraffic, MembershipIntent,
    NodeState, NodeStatus, PeerStatus, Problem, ProblemKind, RefusalKind, Retired, Role,
    ServedRequests, SnapshotResult, State, Stopped, SupervisorClient,
};
pub use kvraft_core_api::Lie;
pub use kvraft_net::tls::Credentials;
pub use kvraft_supervisor::launch::{LaunchError, ShutdownReport};
pub use kvraft_supervisor::leak_check::LeakReport;
pub use kvraft_types::{ClusterId, LogIndex, NodeId, Revision, Term};

/// Default time limit for a cluster to become ready, or for a condition to become true.
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// Time for the nodes to stop when a cluster is dropped.
const DROP_GRACE: Duration = Duration::from_secs(2);

/// Failure of an operation on a test's cluster.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TestError {
    /// The cluster could not be created, started or stopped.
    #[error(transparent)]
    Launch(#[from] LaunchError),
    /// A request to the supervisor failed.
    #[error(transparent)]
    Control(#[from] ControlError),
    /// A read or a write failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// An operation on a file, a thread or a process failed.
    #[error("cannot {what}: {source}")]
    Io {
        /// The operation.
        what: &'static str,
        /// Its error.
        source: io::Error,
    },
    /// A condition did not become true within [`TIMEOUT`].
    #[error("timed out after {TIMEOUT:?} waiting for {what}: {status:#?}")]
    InVain {
        /// The condition.
        what: String,
        /// The last status.
        status: Box<ClusterStatus>,
    },
    /// Something was left after the cluster was taken down.
    #[error("the cluster leaked resources: {0:?}")]
    Left(LeakReport),
}

/// Configuration of a cluster that is to be started.
#[derive(Clone, Debug)]
pub struct Builder {
    config: ClusterConfig,
}

impl Builder {
    /// Sets the transport between nodes and to clients.
    pub fn transport(mut self, transport: Transport) -> Builder {
        self.config.transport = transport;
        self
    }

    /// Sets the condition under which a write counts as durable.
    pub fn durability(mut self, durability: Durability) -> Builder {
        self.config.durability = durability;
        self
    }

    /// Requires TLS and client certificates on every TCP port: see [`Cluster::credentials`].
    pub fn tls(mut self) -> Builder {
        self.config.tls.mode = TlsMode::Require;
        self
    }

    /// Sets the cluster's name. The default is `default`.
    pub fn name(mut self, name: ClusterName) -> Builder {
        self.config.name = name;
        self
    }

    /// Changes any other setting of `cluster.toml`.
    pub fn configure(mut self, change: impl FnOnce(&mut ClusterConfig)) -> Builder {
        change(&mut self.config);
        self
    }

    /// Starts the cluster and waits until it is ready.
    pub fn start(self) -> Result<Cluster, TestError> {
        let cluster = self.start_without_waiting()?;
        cluster.wait_ready()?;
        Ok(cluster)
    }

    /// Starts the cluster. Nodes may still be starting, and there may be no leader yet.
    pub fn start_without_waiting(self) -> Result<Cluster, TestError> {
        let io = |what| move |source| TestError::Io { what, source };
        let temporary = tempfile::Builder::new()
            .prefix("kvraft-")
            .tempdir()
            .map_err(io("create a temporary directory"))?;
        let home = Home::at(temporary.path()).map_err(LaunchError::from)?;
        launch::create(&home, &self.config, &RequestedSettings::default())?;
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(io("create a runtime"))?;
        let directory = home.cluster(&self.config.name);
        kvraft_supervisor::consent::set_temporary(&directory, true)
            .map_err(io("mark the cluster as temporary"))?;
        // From here on, an error drops the cluster, which takes it down.
        let cluster = Cluster {
            local: LocalSet::new(),
            runtime,
            directory,
            config: self.config,
            home,
            is_down: false,
            _temporary: temporary,
        };
        cluster.block_on(cluster.supervisor())?;
        Ok(cluster)
    }
}

/// Running cluster. Dropping it takes the cluster down. See the [module](self).
#[derive(Debug)]
pub struct Cluster {
    // Declared before the runtime, so that the tasks in it are dropped first.
    local: LocalSet,
    runtime: Runtime,
    directory: ClusterDirectory,
    config: ClusterConfig,
    home: Home,
    is_down: bool,
    /// Dropped last, which removes the directory and its contents.
    _temporary: TempDir,
}

impl Cluster {
    /// Starts a cluster of `nodes` nodes with the defaults, and waits until it is ready.
    pub fn start(nodes: u32) -> Result<Cluster, TestError> {
        Cluster::builder(nodes).start()
    }

    /// Returns a builder for a cluster of `nodes` nodes.
    pub fn builder(nodes: u32) -> Builder {
        Builder { config: ClusterConfig::new(ClusterName::default(), nodes) }
    }

    /// Runs `future` on this cluster's runtime, where its clients live.
    pub fn block_on<F: Future>(&self, future: F) -> F::Output {
        self.local.block_on(&self.runtime, future)
    }

    /// Connects to the supervisor. If there is none, starts one, which adopts the running nodes.
    pub async fn supervisor(&self) -> Result<SupervisorClient, LaunchError> {
        let owner = Some(std::process::id());
        launch::start(&self.directory, &StartOptions { until_exit_of: owner, throw_away: true })
            .await
    }

    /// Returns the status that the supervisor reports.
    pub fn status(&self) -> Result<ClusterStatus, TestError> {
        self.block_on(async { Ok(self.supervisor().await?.status().await?) })
    }

    /// Returns the newest events, at most a thousand.
    pub fn events(&self) -> Result<Vec<Event>, TestError> {
        self.block_on(async { Ok(self.supervisor().await?.events(0, 1000, Duration::ZERO).await?) })
    }

    /// Performs `action` on `node`, or on the leader. Returns the affected node.
    pub fn act(&self, node: Option<NodeId>, action: Action) -> Result<NodeId, TestError> {
        self.block_on(async { Ok(self.supervisor().await?.act(node, action, true).await?) })
    }

    /// Kills a node (SIGKILL). The supervisor starts it again.
    pub fn kill(&self, node: NodeId) -> Result<(), TestError> {
        self.act(Some(node), Action::Kill).map(drop)
    }

    /// Kills the leader (SIGKILL) and returns its ID.
    pub fn kill_leader(&self) -> Result<NodeId, TestError> {
        self.act(None, Action::Kill)
    }

    /// Pauses a node (SIGSTOP).
    pub fn pause(&self, node: NodeId) -> Result<(), TestError> {
        self.act(Some(node), Action::Pause).map(drop)
    }

    /// Resumes a paused node (SIGCONT).
    pub fn resume(&self, node: NodeId) -> Result<(), TestError> {
        self.act(Some(node), Action::Resume).map(drop)
    }

    /// Stops a node gracefully. It stays down.
    pub fn stop(&self, node: NodeId) -> Result<(), TestError> {
        self.act(Some(node), Action::Stop).map(drop)
    }

    /// Starts a stopped node and waits until it answers.
    pub fn start_node(&self, node: NodeId) -> Result<(), TestError> {
        self.act(Some(node), Action::Start).map(drop)
    }

    /// Stops a node gracefully and starts it again.
    pub fn restart(&self, node: NodeId) -> Result<(), TestError> {
        self.act(Some(node), Action::Restart).map(drop)
    }

    /// Returns the leader. Waits for an election in progress.
    pub fn leader(&self) -> Result<NodeId, TestError> {
        let status = self.wait_until("a leader", |status| status.leader.is_some())?;
        status
            .leader
            .ok_or_else(|| TestError::InVain { what: "a leader".into(), status: Box::new(status) })
    }

    /// Returns the IDs of the nodes with which the cluster was created.
    pub fn nodes(&self) -> Vec<NodeId> {
        self.config.node_ids().collect()
    }

    /// Waits until there is a leader and every node that should run is ready.
    pub fn wait_ready(&self) -> Result<ClusterStatus, TestError> {
        self.block_on(async {
            let supervisor = self.supervisor().await?;
            Ok(launch::wait(&supervisor, Until::Ready, TIMEOUT, |_| {}).await?)
        })
    }

    /// Waits until `test` is true for the status. `what` describes the condition in the error.
    pub fn wait_until(
        &self,
        what: &str,
        test: impl Fn(&ClusterStatus) -> bool,
    ) -> Result<ClusterStatus, TestError> {
        self.block_on(async {
            let supervisor = self.supervisor().await?;
            let end = Instant::now() + TIMEOUT;
            loop {
                let start = Instant::now();
                let status = supervisor.status().await?;
                if test(&status) {
                    return Ok(status);
                }
                if Instant::now() >= end {
                    return Err(TestError::InVain { what: what.into(), status: Box::new(status) });
                }
                tokio::time::sleep(poll_interval::after(start.elapsed())).await;
            }
        })
    }

    /// Returns each node's address for clients.
    pub fn endpoints(&self) -> Result<Vec<Address>, TestError> {
        Ok(self.status()?.nodes.into_iter().map(|node| node.client).collect())
    }

    /// Returns each node's URL for clients of etcd's API, as `http://127.0.0.1:PORT` or, with TLS,
    /// `https://127.0.0.1:PORT`.
    pub fn etcd_endpoints(&self) -> Result<Vec<String>, TestError> {
        let addresses = self.status()?.nodes.into_iter().filter_map(|node| node.grpc);
        let scheme = cluster_mode(&self.directory).scheme();
        Ok(addresses.map(|address| format!("{scheme}://{address}")).collect())
    }

    /// Returns the credentials with which clients connect, if the cluster uses TLS.
    pub fn credentials(&self) -> Result<Option<Credentials>, TestError> {
        let failed = |error| TestError::Io { what: "use TLS", source: io::Error::other(error) };
        cluster_credentials(&self.directory).map_err(failed)
    }

    /// Returns a native client of all nodes, for use within [`block_on`](Self::block_on).
    pub fn client(&self) -> Result<Client, TestError> {
        let (status, tls) = (self.status()?, self.credentials()?);
        let places = status.nodes.into_iter().map(|node| PeerEndpoint::Address(node.client));
        let (id, places) = (Some(status.cluster), places.collect::<Vec<_>>());
        Ok(self.block_on(Client::connect_to_cluster(id, &places, Options::default(), tls))?)
    }

    /// Writes one key.
    pub fn put(&self, key: &str, value: impl Into<Bytes>) -> Result<(), TestError> {
        let client = self.client()?;
        self.block_on(client.put(key.to_owned(), value.into()))?;
        Ok(())
    }

    /// Reads one key, linearizably.
    pub fn get(&self, key: &str) -> Result<Option<Bytes>, TestError> {
        let client = self.client()?;
        let read = self.block_on(client.get(key.to_owned(), Consistency::Linearizable))?;
        Ok(read.item.map(|item| item.value))
    }

    /// Returns the process ID of the supervisor.
    pub fn supervisor_pid(&self) -> Result<u32, TestError> {
        Ok(self.status()?.supervisor_pid)
    }

    /// Kills the supervisor (SIGKILL) and waits until it is dead. The next call that needs a
    /// supervisor starts another, which adopts the nodes.
    pub fn kill_supervisor(&self) -> Result<(), TestError> {
        let io = |source| TestError::Io { what: "kill the supervisor", source };
        let pid = self.supervisor_pid()?;
        let Some(identity) = Identity::of(pid).map_err(io)? else { return Ok(()) };
        self.block_on(async {
            let Some(process) = Process::of_identity(&identity)? else { return Ok(()) };
            process.send(Signal::Kill)?;
            process.ended().await.map(drop)
        })
        .map_err(io)
    }

    /// Kills all processes at once (SIGKILL) and waits until they are dead. The supervisor is the
    /// first, so that it cannot restart a node. With [`Durability::FsyncDropUnsynced`] this
    /// simulates a power failure: data that was not synced is lost. The next call that needs a
    /// supervisor starts one, which starts the nodes.
    pub fn power_cut(&self) -> Result<(), TestError> {
        let io = |source| TestError::Io { what: "kill every process", source };
        let pids: Vec<u32> = self.status()?.nodes.iter().filter_map(|node| node.pid).collect();
        let identities = pids.into_iter().map(Identity::of).collect::<Result<Vec<_>, _>>();
        let identities = identities.map_err(io)?;
        self.kill_supervisor()?;
        self.block_on(async {
            let mut dying = Vec::new();
            for identity in identities.iter().flatten() {
                dying.extend(Process::of_identity(identity)?);
            }
            dying.iter().try_for_each(|process| process.send(Signal::Kill))?;
            for process in dying {
                process.ended().await?;
            }
            Ok(())
        })
        .map_err(io)
    }

    /// Returns the cluster's directory.
    pub fn directory(&self) -> &ClusterDirectory {
        &self.directory
    }

    /// Returns the value of `KVRAFT_HOME` with which `kvctl` finds this cluster.
    pub fn home(&self) -> &Path {
        self.home.path()
    }

    /// Takes the cluster down. Fails if anything is left of it.
    pub fn down(mut self) -> Result<ShutdownReport, TestError> {
        let receipt = self.block_on(async {
            let supervisor = self.supervisor().await?;
            let stopped = supervisor.down(None).await?;
            drop(supervisor);
            let left = launch::wait_until_clean(&self.directory).await?;
            Ok::<_, TestError>(ShutdownReport { stopped, left })
        })?;
        self.is_down = receipt.left.is_clean();
        match self.is_down {
            true => Ok(receipt),
            false => Err(TestError::Left(receipt.left.clone())),
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if self.is_down {
            return;
        }
        let directory = self.directory.clone();
        // On a thread of its own, because a panic may come from within this runtime or another one.
        let ended = std::thread::spawn(move || force_down(&directory)).join();
        if !std::thread::panicking() {
            assert!(matches!(ended, Ok(Ok(()))), "cannot take the cluster down: {ended:?}");
        }
    }
}

/// Takes the cluster down, by force if necessary.
fn force_down(directory: &ClusterDirectory) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    LocalSet::new().block_on(&runtime, async {
        let asked = launch::down(directory, Some(DROP_GRACE)).await;
        let left = match asked {
            Ok(receipt) => receipt.left,
            Err(_) => leak_check::find_leaks(directory)?,
        };
        for pid in left.processes {
            let Some(identity) = Identity::of(pid)? else { continue };
            if let Some(process) = Process::of_identity(&identity)? {
                process.send(Signal::Kill)?;
                process.ended().await?;
            }
        }
        Ok(())
    })
}
