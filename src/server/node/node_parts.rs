//! The parts that all servers of a node share.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use tokio::task::AbortHandle;

use super::admin_requests::InFlightAdminRequests;
use super::audit_files::AuditFiles;
use super::faults::Faults;
use super::hosting::NodeHandle;
use super::in_flight::InFlightRequests;
use super::inbox::Inbox;
use super::metrics::NodeMetrics;
use super::peer_server::PeerServer;
use super::peers::Peers;
use super::shutdown::Shutdown;
use super::status::NodeView;
use super::tls::NodeSecurity;
use crate::peer::WireFormat;
use kvraft_config::NodeConfig;
use kvraft_grpc::CallMetrics;
use kvraft_grpc::access::AccessControl;
use kvraft_grpc::replica_copy::{CopyPublisher, CopyReader};
use kvraft_host::observe::{MetricsToken, Registry};
use kvraft_storage::Disk;

/// Time for which an occupied address is retried, because its previous owner may be exiting.
pub const LISTEN_TIMEOUT: Duration = Duration::from_secs(5);

/// Components that the parts of a node share.
pub struct NodeParts<C: WireFormat, D: Disk> {
    pub config: NodeConfig,
    /// URL of etcd's API, as clients should use it.
    pub client_url: String,
    pub security: NodeSecurity,
    pub view: Rc<NodeView<C, D>>,
    pub inbox: Rc<Inbox<C>>,
    pub in_flight: Rc<InFlightRequests>,
    pub operators: Rc<InFlightAdminRequests>,
    pub peers: Rc<RefCell<Peers<C>>>,
    pub peer_server: Rc<PeerServer<C>>,
    pub faults: Rc<Faults>,
    pub stop: Rc<Shutdown>,
    pub registry: Rc<Registry>,
    pub metrics: Rc<NodeMetrics>,
    pub calls: Rc<CallMetrics>,
    pub publisher: Rc<CopyPublisher>,
    /// Copy for the clients on the replica's thread.
    pub reader: CopyReader,
    pub access: Arc<AccessControl>,
    pub audit: Arc<AuditFiles>,
    pub metrics_token: MetricsToken,
}

impl<C: WireFormat, D: Disk + 'static> NodeParts<C, D> {
    pub fn handle(&self) -> NodeHandle {
        let view = self.view.clone();
        NodeHandle {
            state: Box::new(move || view.state()),
            operators: self.operators.clone(),
            in_flight: self.in_flight.clone(),
            stop: self.stop.clone(),
        }
    }
}

/// Task that is aborted when this value is dropped.
pub struct AbortOnDrop(AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

pub fn spawn(server: impl Future<Output = ()> + 'static) -> AbortOnDrop {
    AbortOnDrop(spawn_detached(server))
}

/// Starts a task that lives long. Without the box, tokio's code for a task would be compiled again
/// for each caller.
pub fn spawn_detached(task: impl Future<Output = ()> + 'static) -> AbortHandle {
    tokio::task::spawn_local(task.boxed_local()).abort_handle()
}
