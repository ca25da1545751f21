//! Servers on several threads, which share one port and all limits.
//!
//! One server [accepts](Server::serve_by) the connections, and each is then
//! [served](Server::serve_accepted) on one thread for its whole life. So the calls and events of a
//! connection keep their order.

use std::rc::Rc;

use tokio::net::TcpStream;

use super::{NativeServer, Server};
use crate::backend::Backend;
use crate::call_metrics::CallMetrics;
use crate::gateway::RenderMetrics;
use crate::query_offload::QueryOffloader;
use crate::startup_grace::StartupGrace;
use kvraft_net::connection_limit::{Connection, Connections};

/// Parts of a server through which its thread reaches the node.
pub struct ThreadParts {
    pub backend: Rc<dyn Backend>,
    pub metrics: RenderMetrics,
    pub native: NativeServer,
}

/// Connection that has been admitted, but is not served yet.
pub struct Accepted {
    pub(super) socket: TcpStream,
    pub(super) connection: Connection,
}

impl Server {
    /// Returns a function that creates the server of another thread.
    pub fn for_another_thread(&self) -> impl FnOnce(ThreadParts) -> Server + Send + use<> {
        let Server { limits, gateway_errors, .. } = *self;
        let admission = self.admission.for_another_thread();
        let call_metrics = CallMetrics::clone(&self.call_metrics);
        let acceptor = self.acceptor.for_another_thread();
        let startup_grace = StartupGrace::clone(&self.startup_grace);
        let offloader = QueryOffloader::clone(&self.offloader);
        let connections = Connections::clone(&self.connections);
        let access = self.access.clone();
        let policy = self.policy.clone();
        let metrics_token = self.metrics_token.clone();
        let clients = self.clients.clone();
        move |ThreadParts { backend, metrics, native }| Server {
            limits,
            backend,
            admission,
            metrics,
            call_metrics: Rc::new(call_metrics),
            startup_grace: Rc::new(startup_grace),
            offloader: Rc::new(offloader),
            policy,
            metrics_token,
            acceptor: Rc::new(acceptor),
            access,
            native: Some(native),
            gateway_errors,
            connections: Rc::new(connections),
            clients,
        }
    }

    /// Moves a connection to this thread's runtime, and serves it until it ends.
    pub async fn serve_accepted(self: Rc<Self>, Accepted { socket, connection }: Accepted) {
        match socket.into_std().and_then(TcpStream::from_std) {
            Ok(stream) => self.handle_connection(stream, Rc::new(connection)).await,
            Err(error) => tracing::warn!(%error, "cannot serve a connection"),
        }
    }
}
