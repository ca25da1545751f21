//! Distribution of the [faults](super::chaos) to the nodes.

use std::rc::Rc;
use std::time::Duration;

use futures::future::join_all;

use crate::cluster::Cluster;
use crate::nodes::Nodes;
use kvraft_chaos::Fault;
use kvraft_config::replace_file;
use kvraft_control::{NodeClient, State};
use kvraft_types::NodeId;

/// Timeout for a node to confirm its list of faults.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);

/// Maximum time that a notification waits in the socket of a paused node. After that, the node gets
/// its list when it reports its status.
const PAUSED_NODE_TIMEOUT: Duration = Duration::from_secs(600);

pub struct FaultDistributor {
    pub cluster: Rc<Cluster>,
    pub nodes: Rc<Nodes>,
}

impl FaultDistributor {
    /// Sends every node its part of the faults. Returns the nodes that have a part in the `changed`
    /// ones, and have not confirmed it.
    pub async fn broadcast_faults(self: &Rc<Self>, changed: &[Fault]) -> Vec<NodeId> {
        let ids = self.nodes.ids();
        ids.iter().filter(|_| self.cluster.remote.is_none()).for_each(|id| self.write_faults(*id));
        let has_part = |id| !Fault::table(0, changed, id).faults.is_empty();
        let send = async |id| (!self.send_faults(id).await && has_part(id)).then_some(id);
        join_all(ids.into_iter().map(send)).await.into_iter().flatten().collect()
    }

    /// Sends `id` its part of the faults. Returns false if the node is alive but has not confirmed
    /// it.
    async fn send_faults(self: &Rc<Self>, id: NodeId) -> bool {
        if let Some(cluster) = self.cluster.remote.as_ref() {
            return self.save_faults_on(cluster, id).await;
        }
        let state = self.nodes.state_of(id);
        let Some(state) = state.filter(|state| state.is_alive()) else { return true };
        let (this, table) = (self.clone(), self.cluster.state().chaos.table_of(id).to_json());
        let sent = tokio::task::spawn_local(async move {
            let client = NodeClient::connect(id, &this.cluster.control_address(id)).await?;
            client.set_faults(&table, PAUSED_NODE_TIMEOUT).await
        });
        match state {
            // The node reads the file before it opens its sockets.
            State::Starting => true,
            // The message waits in the node's socket.
            State::Paused => false,
            _ => matches!(tokio::time::timeout(CONFIRM_TIMEOUT, sent).await, Ok(Ok(Ok(())))),
        }
    }

    /// Keeps the normal delays in step with the settings and the members.
    pub fn follow_network(self: &Rc<Self>, have_members_changed: bool) {
        let config = self.cluster.config();
        let mut network = self.cluster.state().chaos.network.clone();
        network.regions.clone_from(&config.regions);
        network.round_trips = config.round_trips.clone().unwrap_or_default();
        network.follow_members(&self.nodes.ids());
        let chaos = &mut self.cluster.state_mut().chaos;
        if network != chaos.network || (have_members_changed && !network.is_unused()) {
            chaos.network = network;
            chaos.version += 1;
            self.cluster.mark_dirty();
            self.broadcast_in_background();
        }
    }

    pub fn broadcast_in_background(self: &Rc<Self>) {
        let this = self.clone();
        tokio::task::spawn_local(async move { this.broadcast_faults(&[]).await });
    }

    /// Sends `id` its list again if its status reports an older version.
    pub fn resend_faults_if_stale(self: &Rc<Self>, id: NodeId) {
        let version = self.cluster.state().chaos.version;
        if self.nodes.report(id).is_some_and(|report| report.faults_version < version) {
            let this = self.clone();
            tokio::task::spawn_local(async move { this.send_faults(id).await });
        }
    }

    /// Writes the file that `id` reads at its start.
    pub fn write_faults(&self, id: NodeId) {
        if !self.cluster.has_directory() {
            return;
        }
        let path = self.cluster.directory.node(id).faults_file();
        let table = self.cluster.state().chaos.table_of(id);
        let written = match table.faults.is_empty() {
            true if !path.exists() => Ok(()),
            true => std::fs::remove_file(&path),
            false => replace_file(&path, table.to_json().as_bytes()),
        };
        if let Err(error) = written {
            tracing::error!(node = %id, %error, "cannot write {}", path.display());
        }
    }
}
