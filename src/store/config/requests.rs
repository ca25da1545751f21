//! `[requests]`: etcd's two limits on one request.

use serde::{Deserialize, Serialize};

use kvraft_core_api::Algorithm;
use kvraft_types::limits::{LARGEST_REQUEST_BYTES, Limits};

/// Lowest values. Below them, a node would refuse the transaction with which it takes a lock.
const MIN_OPERATIONS: usize = 3;
const MIN_BYTES: usize = 1 << 10;

/// The section `[requests]` of `cluster.toml` and `node.toml`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct RequestSettings {
    pub max_txn_ops: usize,
    pub max_request_bytes: usize,
}

impl Default for RequestSettings {
    fn default() -> RequestSettings {
        let Limits { max_txn_ops, max_request_bytes, .. } = Limits::DEFAULT;
        RequestSettings { max_txn_ops, max_request_bytes }
    }
}

impl From<RequestSettings> for Limits {
    fn from(RequestSettings { max_txn_ops, max_request_bytes }: RequestSettings) -> Limits {
        Limits { max_txn_ops, max_request_bytes, ..Limits::DEFAULT }
    }
}

impl RequestSettings {
    pub(super) fn validate(self, consensus: Algorithm) -> Result<(), String> {
        let RequestSettings { max_txn_ops, max_request_bytes } = self;
        let default = RequestSettings::default();
        let is_raised =
            max_txn_ops > default.max_txn_ops || max_request_bytes > default.max_request_bytes;
        if max_txn_ops < MIN_OPERATIONS {
            Err(format!("`max_txn_ops` is {max_txn_ops}: it must be at least {MIN_OPERATIONS}"))
        } else if !(MIN_BYTES..=LARGEST_REQUEST_BYTES).contains(&max_request_bytes) {
            Err(format!(
                "`max_request_bytes` is {max_request_bytes}: it must be from 1KiB to 10MiB"
            ))
        } else if is_raised && !consensus.capabilities().upgrades {
            Err(format!("with {consensus}, the limits on requests cannot exceed their defaults"))
        } else {
            Ok(())
        }
    }
}
