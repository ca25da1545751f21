//! Digests of values that must be equal in a recording and in its replay.
//!
//! `std`'s `Hash` determines the parts of a value, but hashes a `usize` with the width and a number
//! with the byte order of the machine. Here both are fixed, so that a recording can be replayed on
//! another machine. Every step of a node computes a digest, so it must be cheap. Bytes are hashed
//! in one go by XXH3, and a number is mixed in by a few multiplications, none of which loses
//! information. Deliberate collisions are possible, but need not be prevented.

use std::hash::{Hash, Hasher};

use xxhash_rust::xxh3::xxh3_64;

use kvraft_types::Random;

/// Returns the digest of `value`.
pub fn of(value: &(impl Hash + ?Sized)) -> u64 {
    let mut hasher = PortableHasher(0);
    value.hash(&mut hasher);
    hasher.finish()
}

struct PortableHasher(u64);

impl Hasher for PortableHasher {
    fn write(&mut self, bytes: &[u8]) {
        self.write_u64(xxh3_64(bytes));
    }

    fn write_u8(&mut self, number: u8) {
        self.write_u64(number.into());
    }

    fn write_u16(&mut self, number: u16) {
        self.write_u64(number.into());
    }

    fn write_u32(&mut self, number: u32) {
        self.write_u64(number.into());
    }

    fn write_u64(&mut self, number: u64) {
        self.0 = Random::from_seed(self.0 ^ number).bits();
    }

    fn write_usize(&mut self, number: usize) {
        self.write_u64(number as u64);
    }

    /// Called by `Hash` for the variant of an enum.
    fn write_isize(&mut self, number: isize) {
        self.write_u64(number as i64 as u64);
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digests_are_stable_and_portable() {
        assert_eq!(of(&(1_u64, "x", Some(2_usize))), 0xeea7_6752_c765_480d);
        assert_ne!(of(&(1_u64, 2_u64)), of(&(2_u64, 1_u64)));
    }
}
