//! SHA-256 digests, which identify blocks, requests and snapshots.

use std::fmt;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

/// SHA-256 digest. A liar cannot find two inputs with the same one.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Digest(pub [u8; 32]);

impl Digest {
    /// Returns the digest of `parts`. `purpose` keeps digests of different things apart, and the
    /// length of each part keeps "ab", "c" apart from "a", "bc".
    pub fn of<'a>(purpose: &'a str, parts: impl IntoIterator<Item = &'a [u8]>) -> Digest {
        let mut hasher = Sha256::new();
        for part in std::iter::once(purpose.as_bytes()).chain(parts) {
            hasher.update((part.len() as u64).to_le_bytes());
            hasher.update(part);
        }
        Digest(hasher.finalize().into())
    }
}

/// Shows the first four bytes, which is enough to tell blocks apart in a trace.
impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0[..4].iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_purpose_and_the_boundaries_of_parts_count() {
        let of = |purpose, parts: [&'static str; 2]| Digest::of(purpose, parts.map(str::as_bytes));
        assert_eq!(of("block", ["ab", "c"]), of("block", ["ab", "c"]));
        assert_ne!(of("block", ["ab", "c"]), of("block", ["a", "bc"]));
        assert_ne!(of("block", ["ab", "c"]), of("command", ["ab", "c"]));
    }
}
