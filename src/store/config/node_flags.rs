//! Flags and variables of `kvnode run` that replace settings in its file.

use crate::gateway_errors::GatewayErrors;
use crate::{LoweredLimits, NodeConfig, TimeoutMode};
use kvraft_types::limits::Limits;

pub const TIMEOUTS_VARIABLE: &str = "KVRAFT_TIMEOUTS";
pub const GATEWAY_ERRORS_VARIABLE: &str = "KVRAFT_GATEWAY_ERRORS";
pub const MAX_TXN_OPS_VARIABLE: &str = "KVRAFT_MAX_TXN_OPS";
pub const MAX_REQUEST_BYTES_VARIABLE: &str = "KVRAFT_MAX_REQUEST_BYTES";
pub const LIMITS_VARIABLE: &str = "KVRAFT_LIMITS";
pub const CLIENT_THREADS_VARIABLE: &str = "KVRAFT_CLIENT_THREADS";

/// Variables that the nodes of a local cluster do not inherit from their supervisor.
pub const STANDALONE_VARIABLES: [&str; 4] =
    [TIMEOUTS_VARIABLE, GATEWAY_ERRORS_VARIABLE, MAX_TXN_OPS_VARIABLE, MAX_REQUEST_BYTES_VARIABLE];

/// `None` keeps the value of the file.
#[derive(Clone, Copy, Debug, Default)]
pub struct NodeFlags {
    pub timeouts: Option<TimeoutMode>,
    pub gateway_errors: Option<GatewayErrors>,
    pub max_txn_ops: Option<usize>,
    pub max_request_bytes: Option<usize>,
    pub limits: Option<Limits>,
    pub client_threads: Option<u16>,
}

impl NodeFlags {
    /// Fails if a value is out of range.
    pub fn apply_to(self, config: &mut NodeConfig) -> Result<(), String> {
        let NodeConfig { timeouts, lowered_limits, clients, requests, .. } = config;
        *timeouts = self.timeouts.unwrap_or(*timeouts);
        *lowered_limits = self.limits.map(LoweredLimits).or(*lowered_limits);
        clients.gateway_errors = self.gateway_errors.unwrap_or(clients.gateway_errors);
        clients.threads = self.client_threads.or(clients.threads);
        requests.max_txn_ops = self.max_txn_ops.unwrap_or(requests.max_txn_ops);
        requests.max_request_bytes = self.max_request_bytes.unwrap_or(requests.max_request_bytes);
        clients.validate()?;
        requests.validate(config.consensus)
    }
}
