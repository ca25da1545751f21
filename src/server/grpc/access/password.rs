//! Hashes of passwords. Each takes tens of milliseconds, so other threads compute them.
//!
//! In a long queue, the newest waiter goes first. Otherwise an overloaded node finishes no login:
//!
//! 1. The queue grows until its oldest waiter is about to give up.
//! 2. That waiter's hash begins, and its caller leaves before the hash is done.
//!
//! A caller that leaves or runs out of time drops its future, and with it its place in the queue.

use std::sync::Arc;
use std::time::Duration;

use argon2::{Algorithm, Argon2, Params, Version};
use sha2::{Digest, Sha256};
use tokio::sync::{Notify, Semaphore};

use super::connection::invalid;
use super::{AccessError, bcrypt_hash};
use kvraft_kv::auth::PasswordHash;
use kvraft_kv::protocol::{RefusalReason, Response};
use kvraft_types::limits::max_wait;

/// Cost of a new hash: the minimum that OWASP recommends for Argon2id.
const MEMORY_KIB: u32 = 19 << 10;
const PASSES: u32 = 2;

/// Number of hashes that are computed at the same time. A flood of logins thus cannot take more
/// than two cores.
const MAX_CONCURRENT: usize = 2;

/// Number of unfinished hashes up to which they begin in the order of their arrival.
const SHORT_QUEUE: usize = 16;

/// Retry delay for a caller whose turn has not come.
const RETRY_AFTER_MILLIS: u32 = 100;

pub(super) struct PasswordHasher {
    permits: Arc<Semaphore>,
    /// Each unfinished hash holds a clone.
    permit_returned: Arc<Notify>,
}

impl Default for PasswordHasher {
    fn default() -> PasswordHasher {
        let permits = Arc::new(Semaphore::new(MAX_CONCURRENT));
        PasswordHasher { permits, permit_returned: Arc::default() }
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
        let permit_returned = Arc::clone(&self.permit_returned);
        let turn = async {
            loop {
                match Arc::clone(&self.permits).try_acquire_owned() {
                    Ok(permit) => return permit,
                    Err(_) => permit_returned.notified().await,
                }
            }
        };
        let Ok(permit) = tokio::time::timeout(max_wait(timeout), turn).await else {
            let why = RefusalReason::Busy { retry_after_millis: RETRY_AFTER_MILLIS };
            let message = "this node has more logins than it can check".to_owned();
            return Err(AccessError::Replica(Response::Refused { why, message }));
        };
        let hashed = tokio::task::spawn_blocking(move || {
            let hash = work();
            drop(permit);
            match Arc::strong_count(&permit_returned) > SHORT_QUEUE {
                true => permit_returned.notify_last(),
                false => permit_returned.notify_one(),
            }
            hash
        });
        hashed.await.ok().flatten().ok_or_else(|| invalid("the password cannot be hashed"))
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

#[cfg(test)]
mod tests;
