//! Injected faults of all nodes.
//!
//! A connection carries bytes in both directions, so the sidecar also needs the tables of the other
//! nodes. The supervisor writes every node's file before it notifies any node.

use std::collections::BTreeMap;
use std::rc::Rc;

use tokio::sync::watch;

use crate::peers::Peers;
use kvraft_chaos::FaultTable;
use kvraft_config::steady_clock::steady_millis;
use kvraft_node::faults::{FaultsError, read_table};
use kvraft_types::NodeId;

/// Current table of each node. The sidecar's own node always has one.
pub type Tables = watch::Receiver<BTreeMap<NodeId, FaultTable>>;

pub struct Faults {
    node: NodeId,
    peers: Rc<Peers>,
    tables: watch::Sender<BTreeMap<NodeId, FaultTable>>,
}

impl Faults {
    pub fn new(node: NodeId, peers: Rc<Peers>) -> Result<Faults, FaultsError> {
        let own = read_table(peers.directory.node(node).path())?;
        let faults = Faults { node, peers, tables: watch::Sender::default() };
        faults.set(own).map(|()| faults)
    }

    /// Replaces the node's own table unless it is newer, and reads the others again.
    pub fn set(&self, own: FaultTable) -> Result<(), FaultsError> {
        if self.tables.borrow().get(&self.node).is_none_or(|it| it.version <= own.version) {
            let read = |node| Ok((node, read_table(self.peers.directory.node(node).path())?));
            let mut tables = self.peers.nodes().map(read).collect::<Result<BTreeMap<_, _>, _>>()?;
            tables.insert(self.node, own);
            self.tables.send_replace(tables);
        }
        Ok(())
    }

    pub fn subscribe(&self) -> Tables {
        self.tables.subscribe()
    }

    /// Returns the time that injected faults add to each sync.
    pub fn disk_delay_millis(&self) -> u64 {
        self.tables.borrow()[&self.node].disk_faults(steady_millis()).delay_millis
    }

    /// Returns the number of the node's active faults, and the version of its table.
    pub fn summary(&self) -> (u32, u64) {
        let own = &self.tables.borrow()[&self.node];
        (own.active_count(steady_millis()) as u32, own.version)
    }
}
