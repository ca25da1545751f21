//! One version of one key, or its deletion.
//!
//! # Cost
//! A store holds millions of versions, and many are smaller than two [`Bytes`] handles and their
//! reference counts. So a version is a single allocation, and its handle a single pointer:
//!
//! ```text
//!   references · hash · numbers · long value, if any · length · key's length · key · short value
//! ```
//!
//! A long value keeps its own allocation. It then needs no second copy, and a value of 4 KiB does
//! not slip into the allocator's next size class, which is a quarter larger.

use std::iter::repeat_n;

use bytes::{BufMut, Bytes};
use triomphe::{Arc, ThinArc};

use crate::key_value_ref::KeyValueRef;
use crate::{KeyValue, hash};
use kvraft_types::{LeaseId, Revision};

/// Maximum length of a value that is stored together with its key.
const MAX_SHORT_VALUE_BYTES: usize = 512;

/// Bytes of the key's length. As a field of the header, it would be padded to twice as many.
const LENGTH_BYTES: usize = size_of::<u32>();

/// Version of a key. It never changes, so the map of current keys, the old versions and the log of
/// changes share it: a clone is one more reference.
///
/// A deletion is a version, too: number zero, without a value, as in etcd's events.
#[derive(Clone, Debug)]
pub struct KeyVersion(ThinArc<Header, u8>);

#[derive(Debug)]
struct Header {
    /// Bytes, because the alignment of a `u128` would pad the allocation.
    hash: [u8; 16],
    create_revision: Revision,
    mod_revision: Revision,
    version: u64,
    lease: LeaseId,
    long_value: Option<Box<Bytes>>,
}

/// Key and short value of a version, as the owner of an answer's bytes.
struct SharedBytes(KeyVersion);

impl AsRef<[u8]> for SharedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.0.0.slice[LENGTH_BYTES..]
    }
}

impl KeyVersion {
    pub fn new(item: KeyValue) -> KeyVersion {
        let hash = hash::of_item(&item);
        KeyVersion::with_hash(item, hash)
    }

    /// Same as [`KeyVersion::new`], for an item whose hash is known.
    pub fn with_hash(item: KeyValue, hash: u128) -> KeyVersion {
        if item.value.len() <= MAX_SHORT_VALUE_BYTES {
            return KeyVersion::allocate((&item).into(), hash, None);
        }
        let KeyValue { ref key, value, create_revision, mod_revision, version, lease } = item;
        let rest = KeyValueRef { key, value: &[], create_revision, mod_revision, version, lease };
        KeyVersion::allocate(rest, hash, Some(Box::new(value)))
    }

    /// Same as [`KeyVersion::new`], for borrowed bytes.
    pub(crate) fn copy_of(item: KeyValueRef<'_>) -> KeyVersion {
        let hash = hash::of_item_ref(item);
        if item.value.len() <= MAX_SHORT_VALUE_BYTES {
            return KeyVersion::allocate(item, hash, None);
        }
        let value = Box::new(Bytes::copy_from_slice(item.value));
        KeyVersion::allocate(KeyValueRef { value: &[], ..item }, hash, Some(value))
    }

    /// Returns the deletion of `key` at `revision`.
    pub fn tombstone(key: &[u8], revision: Revision) -> KeyVersion {
        KeyVersion::copy_of(KeyValueRef::tombstone(key, revision))
    }

    fn allocate(item: KeyValueRef<'_>, hash: u128, long_value: Option<Box<Bytes>>) -> KeyVersion {
        let KeyValueRef { key, value, create_revision, mod_revision, version, lease } = item;
        let hash = hash.to_ne_bytes();
        let header = Header { hash, create_revision, mod_revision, version, lease, long_value };
        let zeros = repeat_n(0, LENGTH_BYTES + key.len() + value.len());
        let mut stored = ThinArc::from_header_and_iter(header, zeros);
        stored.with_arc_mut(|stored| {
            let mut bytes = Arc::get_mut(stored).expect("nothing shares it yet").slice_mut();
            bytes.put_u32_ne(u32::try_from(key.len()).expect("no request has four gigabytes"));
            bytes.put_slice(key);
            bytes.put_slice(value);
        });
        KeyVersion(stored)
    }

    fn header(&self) -> &Header {
        &self.0.header.header
    }

    fn key_and_short_value(&self) -> (&[u8], &[u8]) {
        let (length, bytes) = self.0.slice.split_first_chunk().expect("it begins with a length");
        bytes.split_at(u32::from_ne_bytes(*length) as usize)
    }

    pub fn key(&self) -> &[u8] {
        self.key_and_short_value().0
    }

    pub fn value(&self) -> &[u8] {
        self.fields().value
    }

    pub fn create_revision(&self) -> Revision {
        self.header().create_revision
    }

    pub fn mod_revision(&self) -> Revision {
        self.header().mod_revision
    }

    pub fn version(&self) -> u64 {
        self.header().version
    }

    pub fn lease(&self) -> LeaseId {
        self.header().lease
    }

    /// Returns the stored hash. Replacing a version takes its hash out of several sums, which
    /// should not read a long value again each time.
    pub fn hash(&self) -> u128 {
        u128::from_ne_bytes(self.header().hash)
    }

    pub fn is_tombstone(&self) -> bool {
        self.version() == 0
    }

    /// Returns the bytes of key and value.
    pub fn bytes(&self) -> u64 {
        let long_value = self.header().long_value.as_ref().map_or(0, |value| value.len());
        (self.0.slice.len() - LENGTH_BYTES + long_value) as u64
    }

    pub(crate) fn fields(&self) -> KeyValueRef<'_> {
        let Header { create_revision, mod_revision, version, lease, .. } = *self.header();
        let (key, short_value) = self.key_and_short_value();
        let value = self.header().long_value.as_ref().map_or(short_value, |value| value);
        KeyValueRef { key, value, create_revision, mod_revision, version, lease }
    }

    /// Returns the item for an answer. It shares the stored value, and keeps no bytes in memory
    /// that it does not show: a session accounts only for those.
    pub fn show(&self, with_value: bool) -> KeyValue {
        let Header { create_revision, mod_revision, version, lease, .. } = *self.header();
        let (key, value) = match &self.header().long_value {
            _ if !with_value => (Bytes::copy_from_slice(self.key()), Bytes::new()),
            Some(value) => (Bytes::copy_from_slice(self.key()), Bytes::clone(value)),
            None => {
                let mut bytes = Bytes::from_owner(SharedBytes(self.clone()));
                (bytes.split_to(self.key().len()), bytes)
            }
        };
        KeyValue { key, value, create_revision, mod_revision, version, lease }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_version_returns_what_it_was_given(
            key in prop::collection::vec(any::<u8>(), 0..300),
            value_bytes in prop_oneof![0..3_usize, 510..515_usize, 0..2000_usize],
            numbers in any::<[u64; 4]>(),
        ) {
            let item = KeyValue {
                key: key.into(),
                value: (0..value_bytes).map(|at| at as u8).collect(),
                create_revision: Revision(numbers[0]),
                mod_revision: Revision(numbers[1]),
                version: numbers[2],
                lease: LeaseId(numbers[3]),
            };
            let without_value = KeyValue { value: Bytes::new(), ..item.clone() };
            for stored in [KeyVersion::new(item.clone()), KeyVersion::copy_of((&item).into())] {
                prop_assert_eq!(stored.fields(), (&item).into());
                prop_assert_eq!(stored.hash(), hash::of_item(&item));
                prop_assert_eq!(stored.bytes(), (item.key.len() + value_bytes) as u64);
                prop_assert_eq!(&stored.show(false), &without_value);
                let shown = stored.show(true);
                prop_assert!(value_bytes == 0 || shown.value.as_ptr() == stored.value().as_ptr());
                drop(stored);
                prop_assert_eq!(&shown, &item);
            }
        }
    }

    #[test]
    fn the_handle_is_one_word_and_the_header_has_no_padding() {
        assert_eq!(size_of::<KeyVersion>(), size_of::<usize>());
        assert_eq!(size_of::<Header>(), 16 + 4 * 8 + size_of::<usize>());
    }
}
