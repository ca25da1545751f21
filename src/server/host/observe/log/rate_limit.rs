//! Rate limit for each log statement.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use tracing::callsite::Identifier;

use kvraft_net::rate_limit::{LogThrottle, allow_at, throttle_with_burst};

/// Number of lines that a log statement may write at once.
pub const BURST: u32 = 20;

/// Time after which a log statement may write one more line.
pub const REFILL: Duration = Duration::from_millis(200);

/// Throttles, one per log statement. The map is bounded by the number of log statements in the
/// program.
#[derive(Debug, Default)]
pub struct RateLimit {
    throttles: Mutex<HashMap<Identifier, LogThrottle>>,
}

impl RateLimit {
    /// Takes a token for `site`. Returns the number of lines dropped since its last one, or `None`
    /// if this line must be dropped too.
    pub fn acquire(&self, site: Identifier, now: Instant) -> Option<u64> {
        let mut throttles = self.throttles.lock().unwrap_or_else(PoisonError::into_inner);
        allow_at(throttles.entry(site).or_insert(throttle_with_burst(BURST, REFILL)), now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_site_logs_a_burst_and_then_one_line_per_refill() {
        let limit = RateLimit::default();
        let (one, other) = (call_sites()[0].clone(), call_sites()[1].clone());
        let start = Instant::now();
        let logged = (0..100).filter(|_| limit.acquire(one.clone(), start).is_some()).count();
        assert_eq!(logged, BURST as usize);
        assert_eq!(limit.acquire(one.clone(), start + REFILL), Some(80));
        assert_eq!(limit.acquire(one.clone(), start + REFILL), None);
        assert_eq!(limit.acquire(other, start), Some(0), "each call site has its own bucket");
        let later = start + REFILL * 1000;
        assert_eq!(limit.acquire(one.clone(), later), Some(1));
        let logged = (0..100).filter(|_| limit.acquire(one.clone(), later).is_some()).count();
        assert_eq!(logged, BURST as usize - 1, "idle time earns at most one burst");
    }

    /// Returns two distinct log statements.
    fn call_sites() -> [Identifier; 2] {
        use tracing::callsite::Callsite;
        struct Nowhere(u8);
        impl Callsite for Nowhere {
            fn set_interest(&self, _: tracing::subscriber::Interest) {}
            fn metadata(&self) -> &tracing::Metadata<'_> {
                unreachable!("the metadata of call site {} is never read", self.0)
            }
        }
        static PLACES: [Nowhere; 2] = [Nowhere(1), Nowhere(2)];
        [Identifier(&PLACES[0]), Identifier(&PLACES[1])]
    }
}
