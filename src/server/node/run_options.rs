//! Options of one run of a node.

/// Options of `kvnode run` that are not part of a node's configuration.
#[derive(Clone, Copy, Debug, Default)]
pub struct RunOptions {
    /// Version above which the cluster's state machine must not rise.
    pub max_version: Option<u16>,
    /// Budget in bytes for all clients. By default it follows the memory limit.
    pub client_memory: Option<usize>,
}
