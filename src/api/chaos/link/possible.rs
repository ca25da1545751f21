//! Parameters that are valid one by one, but that no link can have together.
//!
//! Commands refuse them. A [`Link`](super::Link) accepts them, because an older supervisor or a
//! program may send them, and comes as close as it can.

use std::time::Duration;

use super::bursts::shortest_burst;
use super::{Distribution, Policy};

/// Error for a fault that would not have the requested effect.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum ImpossibleFault {
    #[error("a burst has at least one message: use `--burst 1` for independent losses")]
    EmptyBurst,
    #[error(
        "bursts of {burst} lose at most {most_percent}%, because a message passes after each: \
         use `--burst {shortest}`, or `loss {most_percent}%`"
    )]
    ShortBursts { burst: f64, shortest: f64, most_percent: f64 },
    #[error(
        "a jitter of {jitter:?} exceeds the delay of {delay:?}, and no message arrives before it \
         is sent: use a delay of {jitter:?}, a smaller jitter, or `--distribution long-tail`"
    )]
    NegativeDelay { delay: Duration, jitter: Duration },
}

/// Rounding error up to which a limit counts as met.
const TOLERANCE: f64 = 1e-6;

/// Checks that a link can do what a valid `policy` says.
pub fn check_possible(policy: &Policy) -> Result<(), ImpossibleFault> {
    let Policy { loss, loss_burst: burst, delay, jitter, distribution, .. } = *policy;
    if burst > 0.0 && burst < 1.0 {
        return Err(ImpossibleFault::EmptyBurst);
    }
    if burst > 1.0 && loss < 1.0 && burst < shortest_burst(loss) - TOLERANCE {
        let shortest = ((shortest_burst(loss) - TOLERANCE) * 10.0).ceil() / 10.0;
        let most_percent = (burst / (burst + 1.0) * 1000.0).floor() / 10.0;
        return Err(ImpossibleFault::ShortBursts { burst, shortest, most_percent });
    }
    if jitter > delay && distribution != Distribution::LongTail {
        return Err(ImpossibleFault::NegativeDelay { delay, jitter });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bursts(loss: f64, loss_burst: f64) -> Result<(), ImpossibleFault> {
        check_possible(&Policy { loss, loss_burst, ..Policy::default() })
    }

    #[test]
    fn both_suggestions_for_short_bursts_are_possible() {
        let expected = "bursts of 2 lose at most 66.6%, because a message passes after each: use \
                        `--burst 9`, or `loss 66.6%`";
        assert_eq!(bursts(0.9, 2.0).unwrap_err().to_string(), expected);
        for percent in 1..=100 {
            let loss = f64::from(percent) / 100.0;
            assert_eq!(bursts(loss, 1.0), Ok(()));
            for burst in [1.1, 2.0, 3.0, 50.0] {
                if let Err(ImpossibleFault::ShortBursts { shortest, most_percent, .. }) =
                    bursts(loss, burst)
                {
                    assert_eq!(bursts(loss, shortest), Ok(()));
                    assert_eq!(bursts(most_percent / 100.0, burst), Ok(()));
                }
            }
        }
        assert_eq!(bursts(0.1, 0.5), Err(ImpossibleFault::EmptyBurst));
    }

    #[test]
    fn only_a_long_tail_may_exceed_its_delay() {
        let check = |jitter, distribution| {
            let delay = Duration::from_millis(10);
            let jitter = Duration::from_millis(jitter);
            check_possible(&Policy { delay, jitter, distribution, ..Policy::default() }).is_ok()
        };
        assert!(check(10, Distribution::Uniform) && check(11, Distribution::LongTail));
        assert!(!check(11, Distribution::Uniform) && !check(11, Distribution::Normal));
    }
}
