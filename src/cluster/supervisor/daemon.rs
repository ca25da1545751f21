//! The parts of a supervisor, and the requests that need several of them.
//!
//! All parts run as local tasks on one thread. Each uses only parts in the rows below its own:
//!
//! ```text
//!   Poller   Launcher   RemotePoller          start `kvnode`, and ask for its status
//!   Membership   Faults                       carry out an operator's requests
//!   AdminClient   FaultDistributor            talk to the nodes
//!   NamedClients                              talks to the relay
//!   Leadership   ProcessFaults                who leads; pauses, kills and limits
//!   Nodes   ClusterTls   Monitoring           processes, whatever program they run
//!   Cluster                                   settings, supervisor.json, history
//! ```
//!
//! No task borrows state across an `await`. A task changes it, and wakes the others through a
//! notifier: `Nodes::changes` (the state of a node) or `Cluster::updates` (any visible change).

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::sync::mpsc::UnboundedSender;

use super::admin_client::AdminClient;
use super::chaos::Faults;
use super::cluster::{Cluster, Phase};
use super::fault_distribution::FaultDistributor;
use super::launcher::clean_up;
use super::leadership::Leadership;
use super::membership::Membership;
use super::named_clients::NamedClients;
use super::nodes::{Nodes, Start};
use super::process_faults::ProcessFaults;
use super::refusal::Refusal;
use super::state::Mode;
use super::throughput::ThroughputHistory;
use super::tls::ClusterTls;
use crate::console::Traffic;
use crate::monitoring::Monitoring;
use kvraft_control::named_clients::ClientsRequest;
use kvraft_control::{Action, EventKind, Stopped};
use kvraft_net::tls::{Acceptor, Protocol};
use kvraft_text::unix_millis;
use kvraft_types::NodeId;

pub struct Supervisor {
    pub cluster: Rc<Cluster>,
    pub nodes: Rc<Nodes>,
    pub tls: Rc<ClusterTls>,
    pub leadership: Rc<Leadership>,
    pub admin: Rc<AdminClient>,
    pub faults: Rc<Faults>,
    pub membership: Rc<Membership>,
    pub monitoring: Rc<Monitoring>,
    pub throughput: Rc<RefCell<ThroughputHistory>>,
    pub traffic: Traffic,
    pub foreground: bool,
    pub since_millis: u64,
}

impl Supervisor {
    pub fn new(cluster: Cluster, starts: UnboundedSender<Start>, foreground: bool) -> Rc<Self> {
        let cluster = Rc::new(cluster);
        let nodes = Rc::new(Nodes::new(cluster.clone(), starts));
        let (leader, term, pending_faults, ended, lock, throughput) = Default::default();
        let (settings, acceptor) =
            (cluster.config().tls.into(), Acceptor::new(Protocol::Http1, None).into());
        let copy = RefCell::default();
        let tls = Rc::new(ClusterTls { cluster: cluster.clone(), settings, acceptor, copy });
        let leadership =
            Rc::new(Leadership { cluster: cluster.clone(), nodes: nodes.clone(), leader, term });
        let admin = Rc::new(AdminClient {
            cluster: cluster.clone(),
            nodes: nodes.clone(),
            leadership: leadership.clone(),
        });
        let distributor =
            Rc::new(FaultDistributor { cluster: cluster.clone(), nodes: nodes.clone() });
        let effects = Rc::new(ProcessFaults {
            cluster: cluster.clone(),
            nodes: nodes.clone(),
            pending_faults,
            unrepaired: Default::default(),
        });
        let (token, exchange) = Default::default();
        let clients = Rc::new(NamedClients {
            cluster: cluster.clone(),
            nodes: nodes.clone(),
            tls: tls.clone(),
            token,
            exchange,
        });
        let faults = Rc::new(Faults {
            cluster: cluster.clone(),
            nodes: nodes.clone(),
            leadership: leadership.clone(),
            admin: admin.clone(),
            distributor: distributor.clone(),
            effects: effects.clone(),
            clients,
            ended,
        });
        let membership = Rc::new(Membership {
            cluster: cluster.clone(),
            nodes: nodes.clone(),
            tls: tls.clone(),
            leadership: leadership.clone(),
            admin: admin.clone(),
            lock,
            committed: RefCell::default(),
        });
        let monitoring = Monitoring::new(cluster.clone(), &cluster.directory, &cluster.updates);
        Rc::new(Supervisor {
            cluster,
            nodes,
            tls,
            leadership,
            admin,
            faults,
            membership,
            monitoring,
            throughput,
            traffic: Traffic::default(),
            foreground,
            since_millis: unix_millis(),
        })
    }

    /// Performs `action` on `node`, or on the leader. `yes` allows it even if a protected cluster
    /// loses its quorum.
    pub async fn act_for_operator(
        &self,
        node: Option<NodeId>,
        action: Action,
        yes: bool,
    ) -> Result<NodeId, Refusal> {
        if self.cluster.remote.is_some() {
            return Err(Refusal::RemoteProcesses);
        }
        let node = match node {
            Some(node) => node,
            None => self.leadership.known_leader().await?,
        };
        self.faults.prepare_action(node, action, yes)?;
        self.nodes.act(node, action).await?;
        Ok(node)
    }

    /// Answers a request about named clients.
    pub async fn handle_clients(&self, request: ClientsRequest) -> Result<Value, Refusal> {
        let clients = &self.faults.clients;
        Ok(match request {
            ClientsRequest::Status => json!(clients.status().await?),
            _ if self.cluster.remote.is_some() => {
                return Err(Refusal::RemoteClients);
            }
            _ if let Err(why) = self.cluster.check_up() => return Err(why),
            ClientsRequest::Add(name) => json!(clients.add(&name).await?),
            ClientsRequest::AddAt { name, first_port } => {
                json!(clients.add_at(&name, first_port).await?)
            }
            ClientsRequest::Place { name, region } => json!(clients.place(&name, region).await?),
            ClientsRequest::RelayApiServer(address) => {
                json!(clients.relay_api_server(address).await?)
            }
            ClientsRequest::AddToApiServer(name) => json!(clients.add_to_api_server(&name).await?),
            ClientsRequest::Record(recording) => {
                self.cluster.state_mut().clients.recording = recording;
                json!(clients.sync().await.map(drop)?)
            }
            ClientsRequest::Inject { injection, yes, token } => {
                clients.token.replace(token);
                json!(self.faults.inject_into_clients(injection, yes).await?)
            }
        })
    }

    /// Stops every node and returns when all have exited. Followers stop first: no election starts
    /// in between, and the leader has nobody to hand over to.
    pub async fn down(self: &Rc<Self>, grace: Option<Duration>) -> Vec<Stopped> {
        if self.cluster.check_up().is_err() {
            return self.wait_until_down().await;
        }
        let grace = grace.unwrap_or(self.cluster.config().supervisor.stop_grace());
        self.cluster.phase.replace(Phase::GoingDown);
        self.cluster.state_mut().mode = Mode::Down;
        for record in self.cluster.state_mut().nodes.values_mut() {
            (record.stay_down, record.given_up) = (false, None);
        }
        self.traffic.close().await;
        let leader = self.leadership.current();
        self.cluster.record(None, EventKind::ClusterGoingDown, format!("grace {grace:?}"));
        // A start in progress either has its process by now or gives up.
        let ids = self.nodes.ids();
        let (last, first): (Vec<_>, Vec<_>) = ids.into_iter().partition(|id| Some(*id) == leader);
        let mut stopped = Vec::new();
        for group in [first, last] {
            stopped.extend(self.nodes.stop_all(&group, grace).await);
        }
        self.nodes.wait_for_pending_starts().await;
        self.monitoring.stop().await;
        self.faults.clients.stop().await;
        stopped.sort_by_key(|stopped| stopped.node);
        if self.cluster.has_directory() {
            clean_up(&self.nodes);
        }
        self.faults.clear_faults();
        self.cluster.record(None, EventKind::ClusterDown, "all nodes have exited");
        self.cluster.wait_until_saved().await;
        self.cluster.phase.replace(Phase::Down(stopped.clone()));
        self.cluster.updates.notify();
        stopped
    }

    pub async fn wait_until_down(&self) -> Vec<Stopped> {
        let stopped = || match &*self.cluster.phase.borrow() {
            Phase::Down(stopped) => Some(stopped.clone()),
            _ => None,
        };
        self.cluster.updates.wait_for(|| stopped().is_some()).await;
        stopped().unwrap_or_default()
    }
}
