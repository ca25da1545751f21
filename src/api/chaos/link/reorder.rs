//! Reorder: a message is held back for a while, so that later messages overtake it.
//!
//! Delay and jitter alone never change the order, because stream sockets do not, either. This fault
//! does, and works without a delay.

use std::time::Duration;

use super::Policy;
use kvraft_types::Random;

/// Random choice of the messages that are held back.
#[derive(Clone, Debug)]
pub struct Reorder {
    random: Random,
}

impl Reorder {
    pub fn new(random: Random) -> Reorder {
        Reorder { random }
    }

    /// Returns the time for which the next message is held back; `None` if it is not.
    pub fn holds_back(&mut self, policy: &Policy) -> Option<Duration> {
        self.random.chance(policy.reorder).then_some(policy.reorder_hold)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reordering_matches_the_probability_and_the_hold_time() {
        let mut fault = Reorder::new(Random::from_seed(4));
        let hold = Duration::from_millis(20);
        let policy = Policy { reorder: 0.25, reorder_hold: hold, ..Policy::default() };
        let held: Vec<_> = (0..10_000).filter_map(|_| fault.holds_back(&policy)).collect();
        assert!((2327..=2673).contains(&held.len()), "{}", held.len());
        assert!(held.iter().all(|held| *held == hold));
    }
}
