//! Time limit for a client that makes no progress while the node holds memory for it.
//!
//! A client may be slow for a long time while memory is plentiful. Once the
//! [budget](crate::memory_budget) is tight, a stalled client keeps out the others, and gets only
//! [`TIGHT_TIMEOUT`].

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::time::{sleep, timeout};

use crate::memory_budget::MemoryBudget;

/// Time limit while the budget is tight. It is less than half of the 6.3 s that a call waits for
/// room, because a stall on HTTP/2 is noticed only in its second period.
pub const TIGHT_TIMEOUT: Duration = Duration::from_secs(3);

/// Completes when [`TIGHT_TIMEOUT`] has passed and the budget is tight.
pub async fn tight_timeout(budget: &MemoryBudget) {
    sleep(TIGHT_TIMEOUT).await;
    budget.until_tight().await;
}

/// Timer that runs while one direction of a connection is blocked.
pub struct StallTimer {
    budget: Arc<MemoryBudget>,
    /// Time limit while the budget is not tight.
    timeout: Duration,
    expiry: Option<BoxFuture<'static, ()>>,
}

impl StallTimer {
    pub fn new(budget: Arc<MemoryBudget>, timeout: Duration) -> StallTimer {
        StallTimer { budget, timeout, expiry: None }
    }

    pub fn record_progress(&mut self) {
        self.expiry = None;
    }

    /// Starts the timer unless it runs. Becomes ready when the client has stalled for too long.
    pub fn poll_stalled(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let expiry = self.expiry.get_or_insert_with(|| {
            let budget = Arc::clone(&self.budget);
            let under_pressure = async move { tight_timeout(&budget).await };
            timeout(self.timeout, under_pressure).map(drop).boxed()
        });
        let stalled = expiry.poll_unpin(cx);
        if stalled.is_ready() {
            self.expiry = None;
        }
        stalled
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use tokio::time::Instant;

    use super::*;
    use kvraft_types::limits::ledger::Class;

    #[tokio::test(start_paused = true)]
    async fn a_tight_budget_shortens_the_time_limit() {
        let budget = MemoryBudget::new(8 << 20);
        let mut timer = StallTimer::new(Arc::clone(&budget), Duration::from_secs(60));
        let mut time_to_stall = async || {
            let began = Instant::now();
            poll_fn(|cx| timer.poll_stalled(cx)).await;
            began.elapsed()
        };
        assert_eq!(time_to_stall().await, Duration::from_secs(60));
        let _held = [0; 2].map(|_| budget.try_hold(Class::Large, 2 << 20).unwrap());
        assert_eq!(time_to_stall().await, TIGHT_TIMEOUT);
    }
}
