//! A command with its client's signature, for a cluster whose members may lie.
//!
//! ```text
//! marker (4 bytes) · public key (32) · signature (64) · the command, byte for byte
//! ```
//!
//! The key belongs to one session, whose id is the first half of the key. So a liar cannot write
//! in another client's session. It can repeat a signed command, which the session then ignores.

use bytes::Bytes;

/// No encoded command begins with these bytes.
const MARKER: &[u8] = &[0xfe, 0xff, 0xff, 0xff];

/// Parts of a signed command. The signature is not checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SignedCommand<'a> {
    /// The client's public key.
    pub key: [u8; 32],
    /// Its signature of the command.
    pub signature: [u8; 64],
    /// The command, as it would be without a signature.
    pub command: &'a [u8],
}

impl<'a> SignedCommand<'a> {
    /// Splits `bytes` into their parts; returns `None` if they have no signature.
    pub fn open(bytes: &'a [u8]) -> Option<SignedCommand<'a>> {
        let (&key, rest) = bytes.strip_prefix(MARKER)?.split_first_chunk()?;
        let (&signature, command) = rest.split_first_chunk()?;
        Some(SignedCommand { key, signature, command })
    }

    /// Returns the command in `bytes`, which need not be signed.
    pub fn strip(bytes: &'a [u8]) -> &'a [u8] {
        SignedCommand::open(bytes).map_or(bytes, |signed| signed.command)
    }

    /// Returns the id of the session that `key` owns.
    pub fn session_of(key: &[u8; 32]) -> u128 {
        u128::from_le_bytes(std::array::from_fn(|at| key[at]))
    }

    /// Joins the parts.
    pub fn encode(&self) -> Bytes {
        [MARKER, &self.key, &self.signature, self.command].concat().into()
    }
}
