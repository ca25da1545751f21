//! Signatures of clients on their commands.

use std::fmt;

use bytes::Bytes;
use chacha20::ChaCha12Rng;
use chacha20::rand_core::SeedableRng;
use ed25519_zebra::{Signature, SigningKey, VerificationKeyBytes, batch};
use kvraft_core_api::SignedCommand;

use crate::Digest;

/// Secret key of one session.
pub struct ClientKey(SigningKey);

impl ClientKey {
    /// Returns the key for `secret`, which is any 32 random bytes.
    pub fn new(secret: [u8; 32]) -> ClientKey {
        ClientKey(SigningKey::from(secret))
    }

    /// Returns the id of the only session in which this key can write.
    pub fn session(&self) -> u128 {
        SignedCommand::session_of(&self.public())
    }

    /// Returns the encoded [`SignedCommand`].
    pub fn sign(&self, command: &[u8]) -> Bytes {
        let signature = self.0.sign(&signed_digest(command).0).to_bytes();
        SignedCommand { key: self.public(), signature, command }.encode()
    }

    fn public(&self) -> [u8; 32] {
        VerificationKeyBytes::from(&self.0).into()
    }
}

/// Omits the secret key.
impl fmt::Debug for ClientKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ClientKey({:032x})", self.session())
    }
}

fn signed_digest(command: &[u8]) -> Digest {
    Digest::of("client command", [command])
}

/// Checks all signatures with one equation.
pub(super) fn verify_all(commands: &[SignedCommand<'_>]) -> bool {
    let (mut verifier, mut transcript) = (batch::Verifier::new(), Vec::new());
    for SignedCommand { key, signature, command } in commands {
        let digest = signed_digest(command);
        verifier.queue((VerificationKeyBytes::from(*key), Signature::from(signature), &digest.0));
        transcript.extend(key.iter().chain(signature).chain(&digest.0));
    }
    // Invalid signatures can cancel out if their author knows the equation's weights in advance.
    // These weights depend on all that it has chosen.
    let weights = ChaCha12Rng::from_seed(Digest::of("weights", [&transcript[..]]).0);
    verifier.verify(weights).is_ok()
}
