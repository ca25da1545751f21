//! Issuing and recognising tokens.
//!
//! A *simple* token is random, and the log holds its hash and expiry. It must last for its time to
//! live after each use, but a log entry for each use would turn every read into a write. So it gets
//! half as much again, and a node extends it only when that margin is used up.
//!
//! A *JWT* is signed, needs no log entry, and expires at a fixed time. Nodes accept simple tokens
//! even if they issue JWTs, so a cluster can switch node by node.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use sha2::{Digest, Sha256};

use super::jwt::{Claims, JwtKey};
use kvraft_kv::auth::{AuthOperation, AuthStore, Caller, Token};
use kvraft_net::sync::lock;
use kvraft_types::ClusterId;

/// Length of a simple token: 32 bytes in Base64.
const SIMPLE_TOKEN_BYTES: usize = 43;

/// Maximum number of cached tokens. A full cache is emptied.
const MAX_CACHED: usize = 16_384;

pub(super) struct Tokens {
    cluster: String,
    ttl_seconds: u64,
    key: Option<JwtKey>,
    /// Callers by token, each with the time from which the token must be examined again. The state
    /// machine checks each caller anyway, so a changed password takes effect at once.
    cache: Mutex<HashMap<Box<[u8]>, CachedCaller>>,
}

type CachedCaller = (Arc<Caller>, u64);

/// Result of examining a token.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Lookup {
    /// The token names this caller. The operation, if any, extends the token's life.
    Valid(Arc<Caller>, Option<AuthOperation>),
    /// The token may have been issued or extended by an entry that this node has not applied.
    Unknown,
    Invalid,
}

impl Tokens {
    pub fn new(cluster: ClusterId, ttl_seconds: u64, key: Option<JwtKey>) -> Tokens {
        Tokens { cluster: cluster.0.to_string(), ttl_seconds, key, cache: Mutex::default() }
    }

    /// Creates a token for a user whose password was checked at `revision`. It is valid once the
    /// returned operation, if any, is applied.
    pub fn issue(
        &self,
        user: String,
        revision: u64,
        now: u64,
    ) -> Option<(String, Option<AuthOperation>)> {
        let Some(key) = &self.key else {
            let token = BASE64.encode(rand::random::<[u8; 32]>());
            let operation = self.put_token(token.as_bytes(), user, revision, now);
            return Some((token, Some(operation)));
        };
        let (exp, aud) = (now + self.ttl_seconds + 1, self.cluster.clone());
        Some((key.sign(&Claims { username: user, revision, exp, aud })?, None))
    }

    fn put_token(&self, token: &[u8], user: String, revision: u64, now: u64) -> AuthOperation {
        let expires = now + self.ttl_seconds + self.ttl_seconds.div_ceil(2) + 1;
        let hash = self.hash(token);
        AuthOperation::PutToken { hash, token: Token { user, revision, expires }, now }
    }

    /// Includes the cluster, so that the tokens in a backup are worthless in a restored copy.
    fn hash(&self, token: &[u8]) -> [u8; 32] {
        Sha256::new().chain_update(token).chain_update(&self.cluster).finalize().into()
    }

    pub fn cached(&self, token: &[u8], now: u64) -> Option<Arc<Caller>> {
        let cache = lock(&self.cache);
        cache.get(token).filter(|(_, until)| now < *until).map(|(caller, _)| Arc::clone(caller))
    }

    pub fn look_up(&self, token: &[u8], auth: &AuthStore, now: u64) -> Lookup {
        if token.len() == SIMPLE_TOKEN_BYTES {
            return self.look_up_simple(token, auth, now);
        }
        let claims = self.key.as_ref().and_then(|key| key.verify(token));
        match claims.filter(|claims| claims.aud == self.cluster && now < claims.exp) {
            None => Lookup::Invalid,
            Some(claims) if claims.revision > auth.revision() => Lookup::Unknown,
            Some(Claims { username: user, revision, exp, .. }) => {
                Lookup::Valid(self.remember(token, Caller::Token { user, revision }, exp), None)
            }
        }
    }

    fn look_up_simple(&self, token: &[u8], auth: &AuthStore, now: u64) -> Lookup {
        let found = auth.token(&self.hash(token)).filter(|it| now < it.expires);
        let Some(Token { user, revision, expires }) = found.cloned() else {
            return Lookup::Unknown;
        };
        if auth.logged_in(&user, revision).is_none() {
            return Lookup::Invalid;
        }
        let extend_at = expires.saturating_sub(self.ttl_seconds);
        let extension =
            (now >= extend_at).then(|| self.put_token(token, user.clone(), revision, now));
        // While an extension is in flight or fails, the next one follows a second later.
        let until = extend_at.max(now + 1);
        Lookup::Valid(self.remember(token, Caller::Token { user, revision }, until), extension)
    }

    fn remember(&self, token: &[u8], caller: Caller, until: u64) -> Arc<Caller> {
        let mut cache = lock(&self.cache);
        let caller = Arc::new(caller);
        if cache.len() >= MAX_CACHED {
            cache.clear();
        }
        cache.insert(token.into(), (Arc::clone(&caller), until));
        caller
    }
}

#[cfg(test)]
mod tests;
