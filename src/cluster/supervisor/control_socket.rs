//! The socket at which commands reach the supervisor.

use std::rc::Rc;
use std::time::Duration;

use tokio::task::JoinSet;

use crate::daemon::Supervisor;
use crate::server::SupervisorService;
use kvraft_process::inode;
use kvraft_rpc::{Limits, Listener, Server, ServerCounters, ServerOptions, TransportError, listen};
use kvraft_schema::control_capnp::supervisor;

const MAX_CONNECTIONS: usize = 64;

/// Maximum wait for the last responses to be sent.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(500);

pub struct ControlSocket {
    supervisor: Rc<Supervisor>,
    inode: Option<(u64, u64)>,
    /// Servers whose file was deleted stay, because they may have a client.
    servers: JoinSet<()>,
    counters: Vec<Rc<ServerCounters>>,
}

impl ControlSocket {
    pub fn new(supervisor: Rc<Supervisor>, listener: Listener) -> ControlSocket {
        let mut socket = ControlSocket {
            supervisor,
            inode: None,
            servers: JoinSet::new(),
            counters: Vec::new(),
        };
        socket.serve(listener);
        socket
    }

    fn inode_at_path(&self) -> Option<(u64, u64)> {
        inode(&self.supervisor.cluster.directory.supervisor_socket())
    }

    fn serve(&mut self, listener: Listener) {
        if self.is_idle() {
            self.servers = JoinSet::new();
            self.counters.clear();
        }
        self.inode = self.inode_at_path();
        let limits = Limits::default();
        let options = ServerOptions { whom: "operators", max_connections: MAX_CONNECTIONS, limits };
        let server = Server::new(listener, options);
        self.counters.push(server.counters());
        let served = self.supervisor.clone();
        self.servers.spawn_local(server.run(move || {
            capnp_rpc::new_client::<supervisor::Client, _>(SupervisorService(served.clone())).client
        }));
    }

    fn is_idle(&self) -> bool {
        self.counters.iter().all(|counters| counters.open.get() == 0)
    }

    /// True if the socket's file was deleted or replaced.
    pub fn is_lost(&self) -> bool {
        self.inode.is_none() || self.inode_at_path() != self.inode
    }

    /// Creates the socket's file again.
    pub fn listen(&mut self) -> Result<(), TransportError> {
        self.serve(listen(&self.supervisor.cluster.directory.supervisor_address())?);
        Ok(())
    }

    /// Lets the clients receive their last responses.
    pub async fn drain(&self) {
        self.supervisor.cluster.updates.wait_until(DRAIN_TIMEOUT, || self.is_idle()).await;
    }

    pub async fn close(&mut self) {
        self.servers.shutdown().await;
    }
}
