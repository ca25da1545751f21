//! Rate: a limited number of bytes per second is sent, and later messages wait.
//!
//! The link sends one message after another, and a message is sent when its last byte is.
//! [`Class::Control`] has priority: a control message waits only for earlier control messages, and
//! delays later bulk messages by its own sending time. With a single line for all messages, every
//! slow link would seem dead. A heartbeat would wait behind seconds of entries, and arrive after
//! the follower has started an election, whose winner would have the same slow links.
//!
//! [`Rate`] cannot change the times that it has already given to bulk messages. A
//! [`Link`](super::Link) postpones those itself, so that both classes together keep the rate.

use std::time::Duration;

use super::{Class, Policy};
use kvraft_types::Instant;

/// End of the time for which the link is busy, for each class.
#[derive(Clone, Debug, Default)]
pub struct Rate {
    control_until: Instant,
    bulk_until: Instant,
}

impl Rate {
    /// Returns the time at which the last byte of a message that is handed in now is sent.
    pub fn sent_at(&mut self, policy: &Policy, class: Class, size: usize, now: Instant) -> Instant {
        let Some(rate) = policy.rate else { return now };
        let takes = time_for(size, rate);
        self.bulk_until = self.bulk_until.max(now) + takes;
        match class {
            Class::Bulk => self.bulk_until,
            Class::Control => {
                self.control_until = self.control_until.max(now) + takes;
                self.control_until
            }
        }
    }
}

/// Returns the time that `size` bytes take at `rate` bytes per second, rounded up to the
/// nanosecond.
pub(super) fn time_for(size: usize, rate: u64) -> Duration {
    const SECOND: u128 = 1_000_000_000;
    let nanos = (size as u128 * SECOND).div_ceil(u128::from(rate.max(1)));
    Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    const KILOBYTE_PER_SECOND: Policy = Policy {
        rate: Some(1000),
        cut: false,
        stall: false,
        loss_burst: 0.0,
        loss: 0.0,
        duplicate: 0.0,
        delay: Duration::ZERO,
        jitter: Duration::ZERO,
        distribution: super::super::Distribution::Uniform,
        reorder: 0.0,
        reorder_hold: Duration::ZERO,
    };

    #[test]
    fn messages_wait_for_those_before_them() {
        let mut rate = Rate::default();
        let start = Instant::from_millis(5000);
        let mut sent = |size, after| {
            let now = start + Duration::from_millis(after);
            rate.sent_at(&KILOBYTE_PER_SECOND, Class::Bulk, size, now).since(start).as_millis()
        };
        assert_eq!(sent(100, 0), 100);
        assert_eq!(sent(100, 0), 200);
        assert_eq!(sent(50, 150), 250);
        // Unused capacity is not saved for later.
        assert_eq!(sent(100, 1000), 1100);
    }

    #[test]
    fn control_goes_first_and_takes_its_share() {
        let mut rate = Rate::default();
        let now = Instant::from_millis(5000);
        let mut sent = |class, size| {
            rate.sent_at(&KILOBYTE_PER_SECOND, class, size, now).since(now).as_millis()
        };
        assert_eq!(sent(Class::Bulk, 10_000), 10_000);
        assert_eq!(sent(Class::Control, 10), 10);
        assert_eq!(sent(Class::Control, 10), 20);
        assert_eq!(sent(Class::Bulk, 100), 10_120);
    }

    #[test]
    fn without_a_rate_nothing_waits_and_absurd_ones_do_not_overflow() {
        let now = Instant::from_millis(1);
        let sent = Rate::default().sent_at(&Policy::default(), Class::Bulk, usize::MAX, now);
        assert_eq!(sent, now);
        let slowest = Policy { rate: Some(1), ..Policy::default() };
        let mut rate = Rate::default();
        rate.sent_at(&slowest, Class::Bulk, usize::MAX, now);
        assert!(rate.sent_at(&slowest, Class::Bulk, usize::MAX, now) > now);
    }
}
