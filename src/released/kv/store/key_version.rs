//! Released shape of a key's version.

use std::sync::Arc;

use bytes::Bytes;
use kvraft_kv::{KeyValue, hash, store as current};
use kvraft_types::Revision;

/// Version of a key.
#[derive(Debug)]
pub struct KeyVersion {
    /// A deletion is a version, too: number zero, without a value, as in etcd's events.
    pub kv: KeyValue,
    /// Hash of `kv`.
    pub hash: u128,
}

impl KeyVersion {
    pub fn new(kv: KeyValue) -> Arc<KeyVersion> {
        let hash = hash::of_item(&kv);
        Arc::new(KeyVersion { kv, hash })
    }

    /// Returns the deletion of `key` at `revision`.
    pub fn tombstone(key: Bytes, revision: Revision) -> Arc<KeyVersion> {
        KeyVersion::unpack(&current::KeyVersion::tombstone(&key, revision))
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

    pub(super) fn pack(&self) -> current::KeyVersion {
        current::KeyVersion::with_hash(self.kv.clone(), self.hash)
    }

    pub(super) fn unpack(item: &current::KeyVersion) -> Arc<KeyVersion> {
        Arc::new(KeyVersion { kv: item.show(true), hash: item.hash() })
    }
}
