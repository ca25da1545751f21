//! Options of one run of a node.

use kvraft_config::TimeoutMode;
use kvraft_config::gateway_errors::GatewayErrors;
use kvraft_limits::Limits;

/// Options of `kvnode run` that are not part of a node's configuration.
#[derive(Clone, Copy, Debug)]
pub struct RunOptions {
    /// Version above which the cluster's state machine must not rise.
    pub max_version: Option<u16>,
    pub timeouts: TimeoutMode,
    /// Budget in bytes for all clients. By default it follows the memory limit.
    pub client_memory: Option<usize>,
    pub gateway_errors: GatewayErrors,
    pub limits: Limits,
    /// By default, their number follows the cores that the node has.
    pub client_threads: Option<usize>,
    /// True if the process runs nothing else, so that a panic in any of its threads stops the node.
    pub owns_process: bool,
}
