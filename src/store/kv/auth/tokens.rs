//! Simple tokens. They are replicated, so a token is valid at every member, even a new one.

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

/// SHA-256 of a token. A reader of the log or a backup cannot log in with it.
pub type TokenHash = [u8; 32];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    pub user: String,
    /// Revision of the store when the password was checked.
    pub revision: u64,
    /// Unix time, in seconds, from which nodes refuse the token.
    pub expires: u64,
}

/// Table of tokens. A clone costs O(1).
#[derive(Clone, Debug, Default)]
pub(super) struct Tokens {
    by_hash: OrdMap<TokenHash, Token>,
    by_expiry: OrdSet<(u64, TokenHash)>,
    by_user: OrdMap<String, OrdSet<(u64, TokenHash)>>,
}

impl Tokens {
    pub fn count(&self) -> usize {
        self.by_hash.len()
    }

    pub fn get(&self, hash: &TokenHash) -> Option<&Token> {
        self.by_hash.get(hash)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&TokenHash, &Token)> {
        self.by_hash.iter()
    }

    /// Returns a token that has expired at `now`.
    pub fn expired(&self, now: u64) -> Option<TokenHash> {
        self.by_expiry.get_min().filter(|(expires, _)| *expires <= now).map(|(_, hash)| *hash)
    }

    /// Returns the token of `user` that expires first, if the user has `limit` tokens.
    pub fn oldest_at_limit(&self, user: &str, limit: usize) -> Option<TokenHash> {
        let own = self.by_user.get(user).filter(|own| own.len() >= limit)?;
        own.get_min().map(|(_, hash)| *hash)
    }

    /// Adds a token that the table does not have.
    pub fn insert(&mut self, hash: TokenHash, token: Token) {
        self.by_expiry.insert((token.expires, hash));
        self.by_user.entry(token.user.clone()).or_default().insert((token.expires, hash));
        self.by_hash.insert(hash, token);
    }

    pub fn remove(&mut self, hash: &TokenHash) -> Option<Token> {
        let token = self.by_hash.remove(hash)?;
        self.by_expiry.remove(&(token.expires, *hash));
        let own = self.by_user.get_mut(&token.user)?;
        own.remove(&(token.expires, *hash));
        if own.is_empty() {
            self.by_user.remove(&token.user);
        }
        Some(token)
    }
}
