//! One version of one key, or its deletion.

use std::sync::Arc;

use bytes::Bytes;

use crate::{KeyValue, hash};
use kvraft_types::{LeaseId, Revision};

/// Version of a key. It never changes, so the map of current keys, the old versions and the log of
/// changes share it.
#[derive(Debug)]
pub struct KeyVersion {
    /// A deletion is a version, too: number zero, without a value, as in etcd's events.
    pub kv: KeyValue,
    /// Hash of `kv`. Replacing a version takes its hash out of several sums, which should not read
    /// a long value again each time.
    pub hash: u128,
}

impl KeyVersion {
    pub fn new(kv: KeyValue) -> Arc<KeyVersion> {
        let hash = hash::of_item(&kv);
        Arc::new(KeyVersion { kv, hash })
    }

    /// Returns the deletion of `key` at `revision`.
    pub fn tombstone(key: Bytes, revision: Revision) -> Arc<KeyVersion> {
        KeyVersion::new(KeyValue {
            key,
            value: Bytes::new(),
            create_revision: Revision(0),
            mod_revision: revision,
            version: 0,
            lease: LeaseId(0),
        })
    }

    pub fn is_tombstone(&self) -> bool {
        self.kv.version == 0
    }

    /// Returns the item for an answer. It shares the stored bytes.
    pub fn show(&self, with_value: bool) -> KeyValue {
        if with_value {
            return self.kv.clone();
        }
        KeyValue { key: self.kv.key.clone(), value: Bytes::new(), ..self.kv }
    }

    /// Returns the bytes of key and value.
    pub fn bytes(&self) -> u64 {
        (self.kv.key.len() + self.kv.value.len()) as u64
    }
}
