//! The console's interface to a supervisor.

use std::net::SocketAddr;

use futures::future::LocalBoxFuture;
use tokio::sync::watch;

use super::traffic_state::Traffic;
use kvraft_chaos::client::ClientFault;
use kvraft_chaos::{Fault, FaultId, Injection};
use kvraft_config::{ClusterConfig, PeerEndpoint};
use kvraft_control::{
    Action, ClusterStatus, ControlRefusal, EndedFault, Event, HealResult, InjectionResult,
    Throughput,
};
use kvraft_net::tls::Credentials;
use kvraft_types::NodeId;

pub type Reply<'a, T> = LocalBoxFuture<'a, Result<T, ControlRefusal>>;

/// Place at which one node serves clients.
pub enum ClientPort {
    /// The native API.
    Native { place: PeerEndpoint, tls: Option<Credentials> },
    /// etcd's API, for a node that has no other.
    Grpc(SocketAddr),
}

pub trait Backend {
    fn config(&self) -> std::rc::Rc<ClusterConfig>;
    fn status(&self) -> ClusterStatus;
    /// Returns the name and version of the store that the nodes run, unless it is kvraft.
    fn foreign_engine(&self, status: &ClusterStatus) -> Option<String>;
    fn client_port(&self, node: NodeId) -> Result<ClientPort, ControlRefusal>;
    /// Returns the active faults, and those that ended recently.
    fn faults(&self) -> (Vec<Fault>, Vec<EndedFault>);
    /// Returns the active faults of named clients.
    fn client_faults(&self) -> Vec<ClientFault>;
    fn throughput(&self) -> Vec<Throughput>;
    fn traffic(&self) -> &Traffic;
    fn events_before(&self, sequence: u64, limit: usize) -> Vec<Event>;
    fn events_after(&self, sequence: u64, limit: usize) -> Vec<Event>;
    /// Returns a receiver that is notified of every visible change.
    fn updates(&self) -> watch::Receiver<()>;
    fn act(&self, node: NodeId, action: Action, yes: bool) -> Reply<'_, NodeId>;
    fn inject(&self, injection: Injection, yes: bool) -> Reply<'_, InjectionResult>;
    fn heal(&self, faults: Vec<FaultId>) -> Reply<'_, HealResult>;
}
