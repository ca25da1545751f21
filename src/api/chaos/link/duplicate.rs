//! Duplicate: a message arrives twice.
//!
//! The copy continues like any other message. It uses up its share of the rate, has its own delay,
//! and follows the original unless one of them is reordered. It is not duplicated again.
//!
//! Receivers must recognize messages that must not take effect twice. Consensus messages carry
//! terms and indexes, and are idempotent by design. Relayed requests must be recognized by their
//! request ids.

use super::Policy;
use kvraft_types::Random;

/// Random choice of the messages that arrive twice.
#[derive(Clone, Debug)]
pub struct Duplicate {
    random: Random,
}

impl Duplicate {
    pub fn new(random: Random) -> Duplicate {
        Duplicate { random }
    }

    /// Returns true if the next message arrives twice.
    pub fn doubles(&mut self, policy: &Policy) -> bool {
        self.random.chance(policy.duplicate)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_duplicate_rate_matches_the_probability() {
        let doubled = |duplicate| {
            let mut fault = Duplicate::new(Random::from_seed(2));
            let policy = Policy { duplicate, ..Policy::default() };
            (0..10_000).filter(|_| fault.doubles(&policy)).count()
        };
        assert_eq!(doubled(0.0), 0);
        assert_eq!(doubled(1.0), 10_000);
        assert!((400..=600).contains(&doubled(0.05)), "{}", doubled(0.05));
    }
}
