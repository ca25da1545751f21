//! Copy of a key for a tree's node: inside the node, if it is short.
//!
//! It serves where no version holds the key: as a separator, as a common prefix, and in the lists
//! of leased keys. A short one needs no allocation, and is read without a cache miss.

use std::cmp::Ordering;
use std::fmt::{self, Debug, Formatter};

use bytes::Bytes;

/// As many bytes as fit beside the tag and the length into the size of a handle and one word.
const INLINE_CAPACITY: usize = 38;

/// Bytes that are stored inline if they are few.
#[derive(Clone)]
pub struct InlineKey(Repr);

#[derive(Clone)]
enum Repr {
    Inline { length: u8, bytes: [u8; INLINE_CAPACITY] },
    Heap(Bytes),
}

impl From<&[u8]> for InlineKey {
    fn from(key: &[u8]) -> InlineKey {
        let mut bytes = [0; INLINE_CAPACITY];
        match bytes.get_mut(..key.len()) {
            Some(prefix) => {
                prefix.copy_from_slice(key);
                InlineKey(Repr::Inline { length: key.len() as u8, bytes })
            }
            None => InlineKey(Repr::Heap(Bytes::copy_from_slice(key))),
        }
    }
}

impl InlineKey {
    pub fn as_bytes(&self) -> &[u8] {
        match &self.0 {
            Repr::Inline { length, bytes } => &bytes[..usize::from(*length)],
            Repr::Heap(bytes) => bytes,
        }
    }
}

impl PartialEq for InlineKey {
    fn eq(&self, other: &InlineKey) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for InlineKey {}

impl PartialOrd for InlineKey {
    fn partial_cmp(&self, other: &InlineKey) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for InlineKey {
    fn cmp(&self, other: &InlineKey) -> Ordering {
        self.as_bytes().cmp(other.as_bytes())
    }
}

impl Debug for InlineKey {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "b\"{}\"", self.as_bytes().escape_ascii())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn inline_keys_sort_like_their_bytes(
            one in prop::collection::vec(0..3_u8, 0..80),
            other in prop::collection::vec(0..3_u8, 0..80),
        ) {
            let (here, there) = (InlineKey::from(&one[..]), InlineKey::from(&other[..]));
            prop_assert_eq!(here.as_bytes(), &one[..]);
            prop_assert_eq!(here.cmp(&there), one.cmp(&other));
            prop_assert_eq!(here == there, one == other);
        }
    }

    #[test]
    fn an_inline_key_is_one_word_larger_than_bytes() {
        assert_eq!(size_of::<InlineKey>(), size_of::<Bytes>() + size_of::<usize>());
    }
}
