//! Rate limit for each log statement.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use tracing::callsite::Identifier;

/// Number of lines that a log statement may write at once.
pub const BURST: u32 = 20;

/// Time after which a log statement may write one more line.
pub const REFILL: Duration = Duration::from_millis(200);

/// Token buckets, one per log statement. The map is bounded by the number of log statements in the
/// program.
#[derive(Debug, Default)]
pub struct Limit {
    places: Mutex<HashMap<Identifier, Place>>,
}

#[derive(Debug)]
struct Place {
    /// Time at which the bucket will be full again.
    full_at: Instant,
    held_back: u64,
}

impl Limit {
    /// Takes a token for `place`. Returns the number of lines dropped since its last one, or `None`
    /// if this line must be dropped too.
    pub fn speak(&self, place: Identifier, now: Instant) -> Option<u64> {
        let mut places = self.places.lock().unwrap_or_else(PoisonError::into_inner);
        let place = places.entry(place).or_insert(Place { full_at: now, held_back: 0 });
        let full_at = place.full_at.max(now) + REFILL;
        if full_at > now + REFILL * BURST {
            place.held_back += 1;
            return None;
        }
        place.full_at = full_at;
        Some(std::mem::take(&mut place.held_back))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_site_logs_a_burst_and_then_one_line_per_refill() {
        let limit = Limit::default();
        let (one, other) = (places()[0].clone(), places()[1].clone());
        let start = Instant::now();
        let said = (0..100).filter(|_| limit.speak(one.clone(), start).is_some()).count();
        assert_eq!(said, BURST as usize);
        assert_eq!(limit.speak(one.clone(), start + REFILL), Some(80));
        assert_eq!(limit.speak(one.clone(), start + REFILL), None);
        assert_eq!(limit.speak(other, start), Some(0), "each call site has its own bucket");
        let later = start + REFILL * 1000;
        assert_eq!(limit.speak(one.clone(), later), Some(1));
        let said = (0..100).filter(|_| limit.speak(one.clone(), later).is_some()).count();
        assert_eq!(said, BURST as usize - 1, "silence saves no more than a burst");
    }

    /// Returns two distinct log statements.
    fn places() -> [Identifier; 2] {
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
