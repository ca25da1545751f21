//! Changes of the members and the leader of a test's cluster.

use super::{Cluster, TIMEOUT, TestError};
use kvraft_control::{LeaderTransfer, SnapshotResult};
use kvraft_types::NodeId;

impl Cluster {
    /// Adds a node and waits until it votes. Returns its ID.
    pub fn add_voter(&self) -> Result<NodeId, TestError> {
        self.block_on(async {
            Ok(self.supervisor().await?.member_add(None, false, TIMEOUT).await?)
        })
    }

    /// Adds a learner and waits until it has caught up. Returns its ID.
    pub fn add_learner(&self) -> Result<NodeId, TestError> {
        self.block_on(async { Ok(self.supervisor().await?.member_add(None, true, TIMEOUT).await?) })
    }

    /// Promotes a learner to a voter.
    pub fn promote(&self, node: NodeId) -> Result<(), TestError> {
        self.block_on(async { Ok(self.supervisor().await?.member_promote(node, TIMEOUT).await?) })
    }

    /// Removes a node, which may be the leader, and ends its process.
    pub fn remove(&self, node: NodeId) -> Result<(), TestError> {
        self.block_on(async {
            Ok(self.supervisor().await?.member_remove(node, false, TIMEOUT).await?)
        })
    }

    /// Transfers the leadership to `to`, or to the follower with the most complete log.
    pub fn transfer(&self, to: Option<NodeId>) -> Result<LeaderTransfer, TestError> {
        self.block_on(async { Ok(self.supervisor().await?.transfer(to, TIMEOUT).await?) })
    }

    /// Takes a snapshot on `node`, or on every running node.
    pub fn take_snapshot(&self, node: Option<NodeId>) -> Result<Vec<SnapshotResult>, TestError> {
        self.block_on(async { Ok(self.supervisor().await?.take_snapshot(node, TIMEOUT).await?) })
    }
}
