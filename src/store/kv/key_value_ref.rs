//! Borrowed form of a [`KeyValue`], for code that only reads it.

use bytes::Bytes;

use crate::KeyValue;
use kvraft_types::{LeaseId, Revision};

/// Fields of a [`KeyValue`], wherever its bytes are: in an answer, the store or a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeyValueRef<'a> {
    pub key: &'a [u8],
    pub value: &'a [u8],
    pub create_revision: Revision,
    pub mod_revision: Revision,
    pub version: u64,
    pub lease: LeaseId,
}

impl<'a> From<&'a KeyValue> for KeyValueRef<'a> {
    fn from(item: &'a KeyValue) -> KeyValueRef<'a> {
        let KeyValue { ref key, ref value, create_revision, mod_revision, version, lease } = *item;
        KeyValueRef { key, value, create_revision, mod_revision, version, lease }
    }
}

impl KeyValueRef<'_> {
    /// Copies the key and the value.
    pub fn to_key_value(self) -> KeyValue {
        let KeyValueRef { key, value, create_revision, mod_revision, version, lease } = self;
        let key = Bytes::copy_from_slice(key);
        let value = Bytes::copy_from_slice(value);
        KeyValue { key, value, create_revision, mod_revision, version, lease }
    }
}

impl<'a> KeyValueRef<'a> {
    /// Returns the deletion of `key` at `revision`.
    pub fn tombstone(key: &'a [u8], revision: Revision) -> KeyValueRef<'a> {
        KeyValueRef { key, mod_revision: revision, ..KeyValueRef::default() }
    }
}
