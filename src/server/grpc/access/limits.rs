//! Limits of each user on one node: requests and bytes per second, and open watches.
//!
//! A rate is a token bucket that holds one second's worth. The size of an answer is known only
//! afterwards, so the bucket of bytes may go into debt, and the user's next request waits for that
//! to be paid off.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::Instant;

use kvraft_config::{LimitSettings, UserLimits};
use kvraft_net::rate_limit::TokenBucket;
use kvraft_net::sync::lock;

/// Number of meters from which those without a call are dropped. It exceeds the number of users,
/// but certificates may have any names.
const MAX_METERS: usize = 32_768;

/// Limit that a user has reached on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("too many requests: the user's limit is {limit} {unit}")]
pub struct LimitExceeded {
    pub limit: u32,
    pub unit: &'static str,
    /// Time after which a request may succeed.
    pub retry_after: Duration,
}

/// Meters of all users that have limits.
#[derive(Default)]
pub(super) struct Meters {
    settings: LimitSettings,
    by_user: Mutex<HashMap<String, Arc<Meter>>>,
}

impl Meters {
    pub fn new(settings: LimitSettings) -> Meters {
        Meters { settings, by_user: Mutex::default() }
    }

    pub fn of(&self, user: &str) -> Option<Arc<Meter>> {
        let limits = self.settings.of(user)?;
        let mut by_user = lock(&self.by_user);
        if let Some(meter) = by_user.get(user) {
            return Some(Arc::clone(meter));
        }
        if by_user.len() >= MAX_METERS {
            by_user.retain(|_, meter| Arc::strong_count(meter) > 1);
        }
        Some(Arc::clone(by_user.entry(user.to_owned()).or_insert(Arc::new(Meter::new(limits)))))
    }
}

/// Usage of one user, over all connections.
#[derive(Debug)]
pub struct Meter {
    requests: Option<Rate>,
    bytes: Option<Rate>,
    max_watches: Option<u32>,
    watches: AtomicU32,
}

impl Meter {
    fn new(limits: UserLimits) -> Meter {
        let bucket = |rate, unit| Rate {
            rate,
            unit,
            bucket: TokenBucket::full(Duration::from_secs(1)).into(),
        };
        Meter {
            requests: limits.requests_per_second.map(|it| bucket(it, "requests per second")),
            bytes: limits.bytes_per_second.map(|it| bucket(it, "bytes per second")),
            max_watches: limits.watches,
            watches: AtomicU32::new(0),
        }
    }

    /// Counts a request if both rates allow one.
    pub fn admit(&self) -> Result<(), LimitExceeded> {
        self.requests.iter().chain(&self.bytes).try_for_each(Rate::check)?;
        self.requests.iter().for_each(|bucket| bucket.take(1));
        Ok(())
    }

    /// Counts a message that arrived on a stream, as soon as the rates allow it. A refusal would
    /// end the whole stream, with its watches or leases.
    pub async fn wait_for_admission(&self) {
        while let Err(exceeded) = self.admit() {
            tokio::time::sleep(exceeded.retry_after).await;
        }
    }

    /// Waits until the user may receive more bytes.
    pub async fn wait_for_bytes(&self) {
        while let Err(exceeded) = self.bytes.iter().try_for_each(Rate::check) {
            tokio::time::sleep(exceeded.retry_after).await;
        }
    }

    pub fn count_bytes(&self, bytes: usize) {
        self.bytes.iter().for_each(|bucket| bucket.take(bytes));
    }

    pub(super) fn open_watch(self: &Arc<Meter>) -> Result<WatchPermit, LimitExceeded> {
        let limit = self.max_watches.unwrap_or(u32::MAX);
        let others = self.watches.fetch_add(1, Ordering::Relaxed);
        let permit = WatchPermit(Arc::clone(self));
        if others >= limit {
            return Err(LimitExceeded { limit, unit: "watches", retry_after: Duration::ZERO });
        }
        Ok(permit)
    }
}

/// Counts a watch of a user until it is dropped.
#[derive(Debug)]
pub struct WatchPermit(Arc<Meter>);

impl Drop for WatchPermit {
    fn drop(&mut self) {
        self.0.watches.fetch_sub(1, Ordering::Relaxed);
    }
}

#[derive(Debug)]
struct Rate {
    rate: u32,
    unit: &'static str,
    bucket: Mutex<TokenBucket>,
}

impl Rate {
    /// Checks that the bucket has at least one unit.
    fn check(&self) -> Result<(), LimitExceeded> {
        match lock(&self.bucket).time_until(Instant::now().into_std(), self.time_for(1)) {
            Duration::ZERO => Ok(()),
            retry_after => Err(LimitExceeded { limit: self.rate, unit: self.unit, retry_after }),
        }
    }

    fn take(&self, units: usize) {
        lock(&self.bucket).take(Instant::now().into_std(), self.time_for(units));
    }

    fn time_for(&self, units: usize) -> Duration {
        Duration::from_secs(units as u64) / self.rate.max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn meters(default: UserLimits) -> Meters {
        let users = [("free".to_owned(), UserLimits::default())].into();
        Meters::new(LimitSettings { default, users })
    }

    #[tokio::test(start_paused = true)]
    async fn a_user_gets_one_seconds_worth_at_once_and_then_the_rate() {
        let meters = meters(UserLimits { requests_per_second: Some(10), ..UserLimits::default() });
        let admitted = |user| (0..100).filter(|_| meters.of(user).unwrap().admit().is_ok()).count();
        assert_eq!((admitted("alice"), admitted("bob")), (10, 10));
        let exceeded = meters.of("alice").unwrap().admit().unwrap_err();
        assert_eq!(exceeded.retry_after, Duration::from_millis(100));
        tokio::time::advance(Duration::from_millis(300)).await;
        assert_eq!(admitted("alice"), 3);
        tokio::time::advance(Duration::from_secs(3600)).await;
        assert_eq!(admitted("alice"), 10, "idle time is not saved up");
        assert!(meters.of("root").is_none() && meters.of("free").is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_large_answer_delays_the_next_request() {
        let meters = meters(UserLimits { bytes_per_second: Some(1000), ..UserLimits::default() });
        let (meter, began) = (meters.of("alice").unwrap(), Instant::now());
        meter.count_bytes(5000);
        assert_eq!(meter.admit().unwrap_err().unit, "bytes per second");
        meter.wait_for_admission().await;
        assert_eq!(began.elapsed().as_secs(), 4);
    }

    #[tokio::test]
    async fn a_closed_watch_makes_room_for_another() {
        let meter =
            meters(UserLimits { watches: Some(1), ..UserLimits::default() }).of("a").unwrap();
        let first = meter.open_watch().unwrap();
        assert_eq!(meter.open_watch().unwrap_err().limit, 1);
        drop(first);
        assert!(meter.open_watch().is_ok());
    }
}
