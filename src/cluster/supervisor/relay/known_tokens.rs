//! The tokens that a client has received or used, and the faults that have ended them.
//!
//! The relay remembers only keyed hashes, so that it can never reveal a token.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::hash::{BuildHasher, RandomState};

use kvraft_chaos::FaultId;
use kvraft_etcd_client::{AuthError, Reason};

/// Maximum number of tokens that the relay remembers for one client.
const MAX_TOKENS: usize = 10_000;

/// True if another token could avoid `error`. Older versions of etcd deny the permission for a
/// watch whose token is unknown.
pub fn is_denial(error: &str) -> bool {
    use AuthError::{InvalidToken, NoUser, PermissionDenied};
    matches!(Reason::of_text(error), Some(Reason::Auth(InvalidToken | NoUser | PermissionDenied)))
}

#[derive(Default)]
pub struct Tokens {
    /// The fault that has ended each token, by the token's hash.
    ended_by: RefCell<BTreeMap<u64, Option<FaultId>>>,
    /// The same hashes, with the oldest first.
    order: RefCell<VecDeque<u64>>,
    hasher: RandomState,
}

impl Tokens {
    /// Notes the token that a login has returned to the client.
    pub fn issued(&self, token: &str) {
        let hash = self.remember(token.as_bytes());
        self.ended_by.borrow_mut().insert(hash, None);
    }

    /// Adds a token unless it is known, and returns its hash.
    pub fn remember(&self, token: &[u8]) -> u64 {
        let hash = self.hasher.hash_one(token);
        let mut ended_by = self.ended_by.borrow_mut();
        let mut order = self.order.borrow_mut();
        ended_by.entry(hash).or_insert_with(|| {
            order.push_back(hash);
            None
        });
        if order.len() > MAX_TOKENS
            && let Some(oldest) = order.pop_front()
        {
            ended_by.remove(&oldest);
        }
        hash
    }

    pub fn fault_of(&self, hash: u64) -> Option<FaultId> {
        self.ended_by.borrow().get(&hash).copied().flatten()
    }

    pub fn has_valid(&self) -> bool {
        self.ended_by.borrow().values().any(Option::is_none)
    }

    pub fn end_all(&self, fault: FaultId) {
        for ended_by in self.ended_by.borrow_mut().values_mut() {
            ended_by.get_or_insert(fault);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_login_makes_an_ended_token_valid_again() {
        let tokens = Tokens::default();
        let fault_of = |token: &str| tokens.fault_of(tokens.remember(token.as_bytes()));
        tokens.issued("old");
        tokens.end_all(FaultId(1));
        assert!(!tokens.has_valid());
        assert_eq!((fault_of("old"), fault_of("new")), (Some(FaultId(1)), None));
        tokens.end_all(FaultId(2));
        assert_eq!((fault_of("old"), fault_of("new")), (Some(FaultId(1)), Some(FaultId(2))));
        tokens.issued("old");
        assert_eq!((fault_of("old"), fault_of("new")), (None, Some(FaultId(2))));
    }

    #[test]
    fn the_number_of_tokens_is_limited() {
        let tokens = Tokens::default();
        (0..MAX_TOKENS + 5).for_each(|number| tokens.issued(&number.to_string()));
        assert_eq!(tokens.ended_by.borrow().len(), MAX_TOKENS);
    }
}
