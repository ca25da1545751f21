//! Clusters on other machines, for `kvctl --endpoints`.
//!
//! No supervisor runs there. So a command runs one in its own process for as long as it lasts, and
//! gets the same status, history, faults and console as on this machine. That supervisor has no
//! processes and keeps no state: it learns the members from the nodes (`poll`), and the nodes
//! keep the faults (`faults`). Its directory is temporary.

mod client_access;
pub(crate) mod cluster;
mod faults;
mod place;
mod poll;
mod quorum_probe;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::rc::Rc;

use futures::future::join_all;
use tempfile::TempDir;
use tokio::task::JoinSet;

use super::cluster::Cluster;
use super::daemon::Supervisor;
use super::events::EventLog;
use super::metrics::Metrics;
use super::server::SupervisorService;
use super::state::StateFile;
use super::status::SupervisorProbe;
use super::throughput::sample_throughput;
use crate::console::{Console, Token};
use crate::failure::{Cause, Failure};
use cluster::RemoteCluster;
use kvraft_config::{
    ClusterConfig, ClusterDirectory, Endpoint, HostPort, Timings, Transport, create_file,
};
use kvraft_control::{ControlError, NodeClient, NodeStatus};
use kvraft_host::observe::{HttpServer, Registry, TlsMetrics};
use kvraft_rpc::{Limits, Server, ServerOptions, listen};
use kvraft_schema::control_capnp::supervisor;
use kvraft_types::NodeId;
use place::{Answer, Place};
use poll::RemotePoller;

pub use client_access::ClientAccess;
pub use place::RemoteOptions;

/// Longest election timeout of a node that does not report it: the default of a host.
const ASSUMED_ELECTION_TIMEOUT_MILLIS: u64 = 2_000;

/// Reason why a cluster cannot be used.
#[derive(Debug)]
pub enum AttachError {
    /// No node has given its status, but a later attempt may succeed.
    Unreachable(Failure),
    Failed(Failure),
}

fn failed(error: impl ToString) -> AttachError {
    AttachError::Failed(Failure::failed(error.to_string()))
}

/// Explains why none of the `places` has given its status.
fn without_status(places: &[Rc<Place>]) -> AttachError {
    let errors = Vec::from_iter(places.iter().filter_map(|place| place.last_error.take()));
    if let Some(error) = errors.iter().find(|error| matches!(error, ControlError::MayLie)) {
        let failure = Failure::no_quorum(error.to_string());
        return AttachError::Failed(failure.caused_by(Cause::NodesMayLie));
    }
    let line = |place: &Rc<Place>| format!("\n       {}", place.problem().unwrap_or_default());
    let lines = String::from_iter(places.iter().map(line));
    let failure = Failure::no_quorum(format!("no node gave its status:{lines}"))
        .denied_by(errors.iter().find_map(ControlError::auth_error))
        .next("a host that waits for the others says why in its log, and at :2381/ready");
    AttachError::Unreachable(failure)
}

/// Returns timings with the nodes' longest election timeout, which random faults must outlast.
fn timings_of(answers: &[Option<Answer>]) -> Timings {
    let timeout = |answer: &Answer| {
        let reported =
            answer.report.condition.as_ref().and_then(|it| it.election_timeout_max_millis);
        reported.unwrap_or(ASSUMED_ELECTION_TIMEOUT_MILLIS)
    };
    let default = Timings::default();
    // A shorter timeout could contradict the other defaults, and would not shorten the faults.
    let shortest = default.election_timeout_max_millis;
    let longest = answers.iter().flatten().map(timeout).fold(shortest, u64::max);
    Timings { election_timeout_max_millis: longest, ..default }
}

/// Supervisor of a cluster on other machines. It must be used and dropped on a `LocalSet`.
pub struct Attachment {
    supervisor: Rc<Supervisor>,
    cluster: Rc<RemoteCluster>,
    _http: HttpServer,
    _tasks: JoinSet<()>,
    _temporary: TempDir,
}

impl std::fmt::Debug for Attachment {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Attachment").field(&self.cluster.options.endpoints).finish()
    }
}

impl Attachment {
    /// Asks each endpoint, and each member that they name, once. Fails if no endpoint answers.
    pub async fn open(options: RemoteOptions) -> Result<Attachment, AttachError> {
        let cluster = Rc::new(RemoteCluster {
            access: ClientAccess::with(options.tls.as_ref()).into(),
            options: Rc::new(options),
            places: RefCell::default(),
            place_of: RefCell::default(),
            hosts: RefCell::default(),
            has_served_read: Cell::default(),
        });
        let given: Vec<_> = cluster.options.endpoints.iter().map(|it| cluster.add(it)).collect();
        let answers = join_all(given.iter().map(|place| place.ask())).await;
        let reports = || given.iter().zip(&answers).filter_map(|(at, it)| Some((at, it.as_ref()?)));
        let Some((first, Answer { report, .. })) = reports().next() else {
            return Err(without_status(&given));
        };
        if let Some((other, _)) = reports().find(|(_, it)| it.report.cluster != report.cluster) {
            let (first, other) = (&first.endpoint, &other.endpoint);
            return Err(failed(format!("{first} and {other} belong to different clusters")));
        }
        let mut attachment = Attachment::serve(cluster.clone(), report, timings_of(&answers))?;
        let Supervisor { nodes, leadership, faults, .. } = &*attachment.supervisor;
        let poller = Rc::new(RemotePoller {
            cluster: nodes.cluster.clone(),
            nodes: nodes.clone(),
            leadership: leadership.clone(),
            distributor: faults.distributor.clone(),
            endpoints: cluster.clone(),
        });
        // The members must be known before the other answers can be assigned to them.
        reports().for_each(|(_, answer)| poller.update_members(answer));
        for (place, answer) in given.iter().zip(answers) {
            poller.handle_answer(place, answer).await;
        }
        let mut others = cluster.needed_places();
        others.retain(|place| !cluster.options.endpoints.contains(&place.endpoint));
        join_all(others.iter().map(|place| poller.poll_place(place))).await;
        quorum_probe::run(&poller).await;
        attachment._tasks.spawn_local(quorum_probe::repeat(poller.clone()));
        attachment._tasks.spawn_local(poller.poll_places());
        Ok(attachment)
    }

    /// Starts a supervisor without nodes for the cluster of `report`.
    fn serve(
        cluster: Rc<RemoteCluster>,
        report: &NodeStatus,
        timings: Timings,
    ) -> Result<Attachment, AttachError> {
        let temporary = tempfile::Builder::new().prefix("kvctl-").tempdir().map_err(failed)?;
        let directory = ClusterDirectory::at(temporary.path().join("remote")).map_err(failed)?;
        directory.create().map_err(failed)?;
        let config = ClusterConfig {
            id: report.cluster,
            transport: Transport::Tcp,
            durability: report.durability,
            timings,
            // Other people may depend on such a cluster.
            protected: true,
            ..ClusterConfig::new("remote".parse().map_err(failed)?, 1)
        };
        create_file(&directory.cluster_toml(), config.to_commented_toml().as_bytes())
            .map_err(failed)?;
        cluster.access.borrow().write(&directory).map_err(failed)?;
        let state = StateFile::new(&ClusterConfig { nodes: 0, ..config.clone() }, &directory);
        let registry = Rc::new(Registry::new("kvsupd").map_err(failed)?);
        let (events, metrics) =
            (EventLog::open(&directory).map_err(failed)?, Metrics::new(&registry).map_err(failed)?);
        let mut shared =
            Cluster::new(directory.clone(), config, state.map_err(failed)?, events, metrics);
        shared.remote = Some(cluster.clone());
        let supervisor = Supervisor::new(shared, tokio::sync::mpsc::unbounded_channel().0, false);
        let token = Token::read_or_make(&directory.console_token()).map_err(failed)?;
        let tls_metrics = TlsMetrics::new(&registry, Vec::new());
        let http = HttpServer::start(
            SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
            crate::console::http_limits(),
            registry,
            Rc::new(SupervisorProbe(supervisor.clone(), tls_metrics)),
            Some(Rc::new(Console::new(supervisor.clone(), token))),
        );
        let http = http.map_err(failed)?;
        supervisor.cluster.state_mut().http = http.address();
        let limits = Limits::default();
        let options = ServerOptions { whom: "operators", max_connections: 64, limits };
        let server = Server::new(listen(&directory.supervisor_address()).map_err(failed)?, options);
        let (mut tasks, served) = (JoinSet::new(), supervisor.clone());
        tasks.spawn_local(server.run(move |_| {
            capnp_rpc::new_client::<supervisor::Client, _>(SupervisorService(served.clone())).client
        }));
        tasks.spawn_local(supervisor.faults.clone().maintain_faults());
        tasks.spawn_local(crate::health_events::record_changes(supervisor.clone()));
        tasks.spawn_local(sample_throughput(
            supervisor.nodes.clone(),
            supervisor.throughput.clone(),
        ));
        Ok(Attachment { supervisor, cluster, _http: http, _tasks: tasks, _temporary: temporary })
    }

    /// Directory in which commands find the supervisor, as they do for a local cluster.
    pub fn directory(&self) -> &ClusterDirectory {
        &self.supervisor.cluster.directory
    }

    /// Returns the address of each member for its peers.
    pub fn member_hosts(&self) -> BTreeMap<NodeId, HostPort> {
        self.cluster.hosts.borrow().clone()
    }

    /// Returns the endpoint of `node` for clients, if it is known.
    pub fn endpoint(&self, node: NodeId) -> Option<Endpoint> {
        Some(self.cluster.place(node).ok()?.endpoint.clone())
    }

    /// True if the connections use TLS.
    pub fn has_tls(&self) -> bool {
        self.cluster.options.tls.is_some()
    }

    /// True if there is a way to the nodes' control sockets, which faults need.
    pub fn can_inject(&self) -> bool {
        self.cluster.options.exec.is_some()
    }

    /// Connects to `node` for admin requests.
    pub async fn admin(&self, node: NodeId) -> Result<Rc<NodeClient>, ControlError> {
        self.cluster.admin(node).await
    }

    /// Returns the problems of the given endpoints that are not those of a member.
    pub fn stray_endpoints(&self) -> Vec<String> {
        let members = self.cluster.place_of.borrow();
        let is_stray = |place: &&Rc<Place>| !members.values().any(|own| Rc::ptr_eq(own, place));
        let places = self.cluster.places.borrow();
        places.values().filter(is_stray).filter_map(|place| place.problem()).collect()
    }

    /// Ends the traffic of the console's pages, and removes its keys.
    pub async fn close_console(&self) {
        self.supervisor.traffic.close().await;
    }
}
