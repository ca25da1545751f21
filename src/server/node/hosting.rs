//! Services that a [standalone](super::standalone) node adds to one that a supervisor runs.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use futures::future::LocalBoxFuture;

use super::admin_requests::InFlightAdminRequests;
use super::in_flight::InFlightRequests;
use super::shutdown::Shutdown;
use kvraft_config::HostPort;
use kvraft_net::tls::Remote;
use kvraft_replica::hosts::NodeState;
use kvraft_schema::peer_capnp::discovery;
use kvraft_types::NodeId;

/// Returns the discovery service for one connection of a peer.
pub(crate) type DiscoveryFactory = Rc<dyn Fn(Remote) -> discovery::Client>;

/// Returns the reason as an error if the node is not ready.
pub(crate) type ReadinessCheck = Rc<dyn Fn() -> Result<(), String>>;

/// Settings and services of a standalone node.
pub(crate) struct Hosting {
    /// Address that peers use.
    pub host: HostPort,
    /// Address that clients should use.
    pub advertised_client: HostPort,
    pub peers: Rc<KnownHosts>,
    /// Creates the services once the replica is open.
    pub start: Box<dyn FnOnce(NodeHandle) -> HostServices>,
}

pub(crate) struct HostServices {
    pub discovery: DiscoveryFactory,
    pub readiness: ReadinessCheck,
    pub known: Rc<KnownHosts>,
    /// Task that begins when all sockets are open, and is dropped when the node stops.
    pub task: LocalBoxFuture<'static, ()>,
}

/// Hosts that may run members of which the log does not know yet.
#[derive(Debug, Default)]
pub(crate) struct KnownHosts {
    /// Hosts that the operator has listed.
    pub listed: RefCell<Vec<HostPort>>,
    /// Nodes that were last found on them.
    pub found: RefCell<BTreeMap<HostPort, NodeId>>,
    /// Number of them that last reported the data of another cluster.
    pub foreign: Cell<usize>,
    /// True if a later generation has stopped this host while it was serving.
    pub was_superseded: Cell<bool>,
}

impl KnownHosts {
    pub fn host_of(&self, node: NodeId) -> Option<HostPort> {
        self.found.borrow().iter().find(|(_, id)| **id == node).map(|(host, _)| host.clone())
    }
}

/// Access to a running node, whatever its core.
pub(crate) struct NodeHandle {
    pub state: Box<dyn Fn() -> NodeState>,
    pub operators: Rc<InFlightAdminRequests>,
    pub in_flight: Rc<InFlightRequests>,
    pub stop: Rc<Shutdown>,
}
