//! Hashes of passwords. Each takes tens of milliseconds, so other threads compute them.

use std::sync::Arc;
use std::time::Duration;

use argon2::{Algorithm, Argon2, Params, Version};
use sha2::{Digest, Sha256};
use tokio::sync::Semaphore;

use super::{AccessError, bcrypt_hash};
use kvraft_kv::auth::PasswordHash;
use kvraft_protocol::{RefusalReason, Response};

/// Cost of a new hash: the minimum that OWASP recommends for Argon2id.
const MEMORY_KIB: u32 = 19 << 10;
const PASSES: u32 = 2;

/// Number of hashes that are computed at the same time. A flood of logins thus cannot take more
/// than two cores.
const MAX_CONCURRENT: usize = 2;

pub(super) struct PasswordHasher {
    permits: Arc<Semaphore>,
}

impl Default for PasswordHasher {
    fn default() -> PasswordHasher {
        PasswordHasher { permits: Arc::new(Semaphore::new(MAX_CONCURRENT)) }
    }
}

impl PasswordHasher {
    pub async fn hash(
        &self,
        password: String,
        timeout: Duration,
    ) -> Result<PasswordHash, AccessError> {
        self.run(timeout, move || hash_like(&password, &unfinished_hash())).await
    }

    /// True if `password` has the hash `stored`. Without a hash it takes as long, so that the delay
    /// does not reveal which users exist. A bcrypt hash takes a different time.
    pub async fn verify(
        &self,
        password: String,
        stored: Option<PasswordHash>,
        timeout: Duration,
    ) -> Result<bool, AccessError> {
        let expected = stored.clone().unwrap_or_else(unfinished_hash);
        let found = self.run(timeout, move || hash_like(&password, &expected)).await?;
        // The duration of the comparison says nothing useful about digests.
        Ok(stored.is_some_and(|it| Sha256::digest(it.hash) == Sha256::digest(found.hash)))
    }

    async fn run(
        &self,
        timeout: Duration,
        work: impl FnOnce() -> Option<PasswordHash> + Send + 'static,
    ) -> Result<PasswordHash, AccessError> {
        let refused = |why, message: &str| {
            AccessError::Replica(Response::Refused { why, message: message.to_owned() })
        };
        let permit = tokio::time::timeout(timeout, Arc::clone(&self.permits).acquire_owned()).await;
        let Ok(Ok(permit)) = permit else {
            return Err(refused(
                RefusalReason::TimedOut,
                "the login timed out behind other logins",
            ));
        };
        let hashed = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            work()
        });
        let hash = hashed.await.ok().flatten();
        hash.ok_or_else(|| refused(RefusalReason::Invalid, "the password cannot be hashed"))
    }
}

/// Returns the parameters and the salt of a new hash.
fn unfinished_hash() -> PasswordHash {
    PasswordHash { memory_kib: MEMORY_KIB, passes: PASSES, salt: rand::random(), hash: [0; 32] }
}

/// Hashes `password` with the parameters and the salt of `other`.
fn hash_like(password: &str, other: &PasswordHash) -> Option<PasswordHash> {
    if bcrypt_hash::is_bcrypt(other) {
        return bcrypt_hash::hash_like(password, other);
    }
    let params = Params::new(other.memory_kib, other.passes, 1, None).ok()?;
    let mut hashed = other.clone();
    let argon2 = Argon2::new(Algorithm::Argon2id, Version::V0x13, params);
    argon2.hash_password_into(password.as_bytes(), &other.salt, &mut hashed.hash).ok()?;
    Some(hashed)
}
