//! Loss: each message is lost with a fixed probability, independently or in bursts.
//!
//! Bursts follow Gilbert's model. The link is either good or bad, and all messages are lost while
//! it is bad. The average burst length determines for how many messages it stays bad. The link
//! becomes bad often enough that the total share of lost messages is the same as without bursts.
//! At least one message passes between two bursts, so a high share needs long bursts. If they are
//! too short for it, the share counts.
//!
//! A stream socket never loses single messages. So without this fault, nothing would show whether
//! the protocol above retries when it must. The loss of responses matters as much as the loss of
//! requests, so apply the same policy to the opposite link.

use super::Policy;
use super::bursts::Bursts;
use kvraft_types::Random;

/// Random choice of the messages that are lost.
#[derive(Clone, Debug)]
pub struct Loss {
    random: Random,
    /// Parameters that `is_bad` belongs to.
    bursts: Option<Bursts>,
    /// True during a burst.
    is_bad: bool,
}

impl Loss {
    pub fn new(random: Random) -> Loss {
        Loss { random, bursts: None, is_bad: false }
    }

    /// Returns true if the next message is lost.
    pub fn loses(&mut self, policy: &Policy) -> bool {
        let bursts = policy.bursts();
        // A fault that always began with a good link would lose too little if it is short.
        let is_new = self.bursts.replace(bursts) != Some(bursts);
        self.is_bad = if is_new || bursts.length <= 1.0 || bursts.share >= 1.0 {
            self.random.chance(bursts.share)
        } else if self.is_bad {
            !self.random.chance(bursts.end_chance())
        } else {
            self.random.chance(bursts.start_chance())
        };
        self.is_bad
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lost(loss: f64) -> usize {
        let mut fault = Loss::new(Random::from_seed(1));
        let policy = Policy { loss, ..Policy::default() };
        (0..10_000).filter(|_| fault.loses(&policy)).count()
    }

    #[test]
    fn bursts_match_the_loss_rate_and_the_burst_length() {
        let mut fault = Loss::new(Random::from_seed(1));
        let policy = Policy { loss: 0.2, loss_burst: 10.0, ..Policy::default() };
        let lost: Vec<bool> = (0..100_000).map(|_| fault.loses(&policy)).collect();
        let count = lost.iter().filter(|lost| **lost).count();
        assert!((18_500..=21_500).contains(&count), "{count}");
        let bursts = lost.windows(2).filter(|pair| !pair[0] && pair[1]).count();
        let length = count as f64 / bursts as f64;
        assert!((9.0..=11.0).contains(&length), "{length}");
    }

    #[test]
    fn the_loss_rate_matches_the_probability() {
        assert_eq!(lost(0.0), 0);
        assert_eq!(lost(1.0), 10_000);
        // Mean ± four standard deviations.
        assert!((2826..=3184).contains(&lost(0.3)), "{}", lost(0.3));
    }
}
