//! Choice of the consensus core that a node runs. The rest of this crate is generic over the core.

use super::{NodeError, run};
use kvraft_api::observe::log::LogContext;
use kvraft_consensus::raft::Raft;
use kvraft_engine::config::NodeConfig;

/// Runs the node with its cluster's core.
pub async fn run_node(config: NodeConfig, context: LogContext) -> Result<(), NodeError> {
    run::run_node::<Raft>(config, context).await
}
