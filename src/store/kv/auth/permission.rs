//! Permissions on ranges of keys, and the roles that hold them.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::after;

/// Permission in etcd's form.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Permission {
    pub key: Bytes,
    /// Exclusive. Empty means only `key`, and a zero byte means all keys from `key` on.
    pub range_end: Bytes,
    pub kind: PermissionKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PermissionKind {
    Read,
    Write,
    ReadWrite,
}

impl Permission {
    /// True if the range has no first key, or ends before it.
    pub(crate) fn is_empty(&self) -> bool {
        let end = self.end();
        self.key.is_empty() || (!end.is_empty() && end <= self.key)
    }

    /// Returns the exclusive end, which is empty if there is none.
    fn end(&self) -> Bytes {
        match &self.range_end[..] {
            [] => after(&self.key),
            [0] => Bytes::new(),
            _ => self.range_end.clone(),
        }
    }
}

/// Role. It is only ever created from its permissions, so its sets of keys cannot be outdated or
/// missing after a restore.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Role {
    permissions: Vec<Permission>,
    pub(super) readable: KeySet,
    pub(super) writable: KeySet,
}

impl Role {
    pub(super) fn new(mut permissions: Vec<Permission>) -> Role {
        permissions.sort_by(|a, b| (&a.key, &a.range_end).cmp(&(&b.key, &b.range_end)));
        let without = |kind| KeySet::of(permissions.iter().filter(|it| it.kind != kind));
        let (readable, writable) = (without(PermissionKind::Write), without(PermissionKind::Read));
        Role { permissions, readable, writable }
    }

    /// Returns the permissions in key order.
    pub fn permissions(&self) -> &[Permission] {
        &self.permissions
    }
}

/// Ascending ranges that neither overlap nor touch. An empty end means no upper bound.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct KeySet(Vec<(Bytes, Bytes)>);

impl KeySet {
    /// Merges permissions that come in key order.
    fn of<'a>(permissions: impl Iterator<Item = &'a Permission>) -> KeySet {
        let mut ranges: Vec<(Bytes, Bytes)> = Vec::new();
        for permission in permissions {
            let end = permission.end();
            match ranges.last_mut() {
                Some((_, last)) if last.is_empty() => break,
                Some((_, last)) if permission.key <= *last => {
                    if end.is_empty() || end > *last {
                        *last = end;
                    }
                }
                _ => ranges.push((permission.key.clone(), end)),
            }
        }
        KeySet(ranges)
    }

    /// Returns the end of the range that contains `key`.
    pub fn end_of_range_with(&self, key: &[u8]) -> Option<&[u8]> {
        let begun = self.0.partition_point(|(start, _)| &start[..] <= key);
        let (_, end) = self.0[..begun].last()?;
        (end.is_empty() || key < &end[..]).then_some(end)
    }
}
