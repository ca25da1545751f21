//! Operators' requests with nodes in the place of roles, as a back end carries them out.

use std::time::Duration;

use kvraft_config::Region;
use kvraft_types::NodeId;

/// The variants that an [`AdminStep`](crate::scenario::action::AdminStep) also has are described
/// there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminAction {
    Kill(Vec<NodeId>),
    Restart(Vec<NodeId>),
    Stop(Vec<NodeId>),
    Start(Vec<NodeId>),
    /// Without `to`, any leader other than `from` completes it.
    Transfer {
        from: Option<NodeId>,
        to: Option<NodeId>,
    },
    Add {
        learner: bool,
        region: Option<Region>,
    },
    Replace {
        node: NodeId,
        region: Option<Region>,
    },
    Promote(NodeId),
    Remove(NodeId),
    Snapshot,
    /// Discards the history except for the `keep` revisions before this node's last.
    Compact {
        node: NodeId,
        keep: u64,
    },
    Defragment(Vec<NodeId>),
    Configure(Vec<String>),
    RestartCluster,
    Backup(Option<String>),
    Run(String),
    /// Makes all nodes take a snapshot and discard the entries that it covers.
    DiscardLogs,
    /// Sends many writes to a node at once.
    Burst(NodeId),
    /// Adds a voter, gives it the leadership if it `leads`, and removes it again.
    ExtraVoter {
        leads: bool,
        stays: Duration,
    },
}

impl AdminAction {
    /// Returns true if it may end a process, or change the members or the leader.
    pub fn acts_on_members(&self) -> bool {
        use AdminAction::{Burst, Compact, Defragment, DiscardLogs, Snapshot};
        !matches!(self, Snapshot | Compact { .. } | Defragment(_) | DiscardLogs | Burst(_))
    }
}
