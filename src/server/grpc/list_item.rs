//! Encoding of the items of a long list, which copies no large key or value.
//!
//! `prost` copies every byte into one buffer. A thousand watchers would then hold a thousand copies
//! of one value. The tests compare these encoders with `prost`'s.

use std::collections::VecDeque;

use bytes::{Buf, Bytes};
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};

use kvraft_kv::store::{KeyVersion, LoggedChange};
use kvraft_schema::pb::mvccpb;

/// Size from which a key or value is shared. Below it, a copy costs less than a separate chunk.
const SHARED_BYTES: usize = 8 << 10;

/// Encoded bytes that wait to be taken: whole chunks, and then those that are being written.
#[derive(Default)]
pub struct Chunks {
    whole: VecDeque<Bytes>,
    pub last: Vec<u8>,
    /// Number of bytes of `last` that were taken.
    taken: usize,
}

impl Chunks {
    /// Returns the bytes that come next. They are empty only at the end.
    pub fn front(&self) -> &[u8] {
        self.whole.front().map_or(&self.last[self.taken..], |chunk| chunk)
    }

    /// Takes bytes of the [front](Self::front).
    pub fn advance(&mut self, count: usize) {
        if let Some(chunk) = self.whole.front_mut() {
            chunk.advance(count);
            self.whole.pop_front_if(|chunk| chunk.is_empty());
            return;
        }
        self.taken += count;
        if self.taken == self.last.len() {
            self.last.clear();
            self.taken = 0;
        }
    }

    pub fn has_shared(&self) -> bool {
        !self.whole.is_empty()
    }

    /// Writes the key and the length of a field with `length` bytes.
    pub fn begin_field(&mut self, tag: u32, length: usize) {
        encode_key(tag, WireType::LengthDelimited, &mut self.last);
        encode_varint(length as u64, &mut self.last);
    }

    pub fn put_number(&mut self, tag: u32, number: u64) {
        if number != 0 {
            encode_key(tag, WireType::Varint, &mut self.last);
            encode_varint(number, &mut self.last);
        }
    }

    pub fn put_item(&mut self, tag: u32, item: &impl ListItem) {
        self.begin_field(tag, item.encoded_len());
        item.encode(self);
    }

    fn put_bytes(&mut self, tag: u32, bytes: &[u8], share: impl FnOnce() -> Bytes) {
        if bytes.is_empty() {
            return;
        }
        self.begin_field(tag, bytes.len());
        if bytes.len() < SHARED_BYTES {
            return self.last.extend_from_slice(bytes);
        }
        let before = Bytes::copy_from_slice(&self.last[self.taken..]);
        self.whole.extend([before, share()]);
        self.last.clear();
        self.taken = 0;
    }
}

/// Returns the size of a field with `length` bytes. Its tag must be below 16.
pub fn field_len(length: usize) -> usize {
    1 + encoded_len_varint(length as u64) + length
}

/// Message in a repeated field.
pub trait ListItem: Send + 'static {
    fn encoded_len(&self) -> usize;
    fn encode(&self, to: &mut Chunks);
}

impl ListItem for mvccpb::KeyValue {
    fn encoded_len(&self) -> usize {
        prost::Message::encoded_len(self)
    }

    fn encode(&self, to: &mut Chunks) {
        to.put_bytes(1, &self.key, || self.key.clone());
        to.put_number(2, self.create_revision.cast_unsigned());
        to.put_number(3, self.mod_revision.cast_unsigned());
        to.put_number(4, self.version.cast_unsigned());
        to.put_bytes(5, &self.value, || self.value.clone());
        to.put_number(6, self.lease.cast_unsigned());
    }
}

/// Stored version of a key, encoded as a `mvccpb.KeyValue`.
#[derive(Clone, Debug)]
pub struct StoredItem<const WITH_VALUE: bool = true>(pub KeyVersion);

impl<const WITH_VALUE: bool> ListItem for StoredItem<WITH_VALUE> {
    fn encoded_len(&self) -> usize {
        version_len::<WITH_VALUE>(&self.0)
    }

    fn encode(&self, to: &mut Chunks) {
        encode_version::<WITH_VALUE>(&self.0, to);
    }
}

/// A change is encoded as the `mvccpb.KeyValue` that it has made.
impl ListItem for LoggedChange {
    fn encoded_len(&self) -> usize {
        match self.is_deletion() {
            true => field_len(self.key().len()) + 1 + encoded_len_varint(self.at.0.0),
            false => version_len::<true>(&self.stored),
        }
    }

    fn encode(&self, to: &mut Chunks) {
        if !self.is_deletion() {
            return encode_version::<true>(&self.stored, to);
        }
        to.put_bytes(1, self.key(), || Bytes::from_owner(KeyOf(self.stored.clone())));
        to.put_number(3, self.at.0.0);
    }
}

fn version_len<const WITH_VALUE: bool>(stored: &KeyVersion) -> usize {
    let of_bytes = |bytes: &[u8]| if bytes.is_empty() { 0 } else { field_len(bytes.len()) };
    let of_number = |number| if number == 0 { 0 } else { 1 + encoded_len_varint(number) };
    of_bytes(stored.key())
        + of_number(stored.create_revision().0)
        + of_number(stored.mod_revision().0)
        + of_number(stored.version())
        + of_bytes(if WITH_VALUE { stored.value() } else { &[] })
        + of_number(stored.lease().0)
}

fn encode_version<const WITH_VALUE: bool>(stored: &KeyVersion, to: &mut Chunks) {
    to.put_bytes(1, stored.key(), || Bytes::from_owner(KeyOf(stored.clone())));
    to.put_number(2, stored.create_revision().0);
    to.put_number(3, stored.mod_revision().0);
    to.put_number(4, stored.version());
    if WITH_VALUE {
        to.put_bytes(5, stored.value(), || Bytes::from_owner(ValueOf(stored.clone())));
    }
    to.put_number(6, stored.lease().0);
}

struct KeyOf(KeyVersion);

impl AsRef<[u8]> for KeyOf {
    fn as_ref(&self) -> &[u8] {
        self.0.key()
    }
}

struct ValueOf(KeyVersion);

impl AsRef<[u8]> for ValueOf {
    fn as_ref(&self) -> &[u8] {
        self.0.value()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::convert::key_value;
    use kvraft_kv::KeyValue;
    use kvraft_types::{LeaseId, Revision};

    fn encoded(item: &impl ListItem) -> Vec<u8> {
        let mut chunks = Chunks::default();
        item.encode(&mut chunks);
        let mut bytes = Vec::new();
        while !chunks.front().is_empty() {
            bytes.extend_from_slice(chunks.front());
            chunks.advance(chunks.front().len());
        }
        assert_eq!(bytes.len(), item.encoded_len());
        bytes
    }

    proptest! {
        #[test]
        fn items_are_encoded_as_prost_does(
            lengths in prop::array::uniform2(
                prop_oneof![0..3_usize, 500..520_usize, 8190..8195_usize]
            ),
            numbers in prop::array::uniform3(prop_oneof![0..2_u64, 0..1_u64 << 63]),
            lease in prop_oneof![Just(0), any::<u64>()],
        ) {
            let item = KeyValue {
                key: vec![1; lengths[0]].into(),
                value: vec![2; lengths[1]].into(),
                create_revision: Revision(numbers[0]),
                mod_revision: Revision(numbers[1]),
                version: numbers[2],
                lease: LeaseId(lease),
            };
            let stored = KeyVersion::new(item.clone());
            let message = key_value(item);
            let expected = prost::Message::encode_to_vec(&message);
            prop_assert!(encoded(&message) == expected);
            prop_assert!(encoded(&StoredItem::<true>(stored.clone())) == expected);
            let key_only = mvccpb::KeyValue { value: Bytes::new(), ..message };
            let expected = prost::Message::encode_to_vec(&key_only);
            prop_assert!(encoded(&StoredItem::<false>(stored)) == expected);
        }
    }
}
