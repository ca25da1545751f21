//! Conventions that the client and the server of etcd's API share.

use crate::KeyValue;
use crate::auth::{Permission, PermissionKind};
use kvraft_schema::pb::authpb::permission::Type;
use kvraft_schema::pb::{authpb, mvccpb};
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

pub fn key_value(item: KeyValue) -> mvccpb::KeyValue {
    mvccpb::KeyValue {
        key: item.key,
        create_revision: signed(item.create_revision.0),
        mod_revision: signed(item.mod_revision.0),
        version: signed(item.version),
        value: item.value,
        lease: item.lease.0 as i64,
    }
}

/// Converts a permission. Returns `None` if its kind is unknown.
pub fn permission(message: authpb::Permission) -> Option<Permission> {
    let authpb::Permission { perm_type, key, range_end } = message;
    let kind = match Type::try_from(perm_type).ok()? {
        Type::Read => PermissionKind::Read,
        Type::Write => PermissionKind::Write,
        Type::Readwrite => PermissionKind::ReadWrite,
    };
    Some(Permission { key, range_end, kind })
}
