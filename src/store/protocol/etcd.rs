//! Conventions that the client and the server of etcd's API share.

use kvraft_types::Revision;

/// Metadata in which a caller may name its cluster, by the id in decimal.
pub const CLUSTER_METADATA: &str = "kvraft-cluster-id";

/// Refusal of a caller that names another cluster. etcd has no such error.
pub const ANOTHER_CLUSTER: &str = "kvraft: this node belongs to another cluster";

/// Converts a number. Negative values become zero.
pub fn unsigned(number: i64) -> u64 {
    u64::try_from(number).unwrap_or(0)
}

/// Converts a number of the state machine, all of which are far below the maximum.
pub fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// Converts a revision. Negative values become zero.
pub fn revision(number: i64) -> Revision {
    Revision(unsigned(number))
}
