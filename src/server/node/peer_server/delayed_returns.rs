//! Returns of `deliver` calls, several at a time.
//!
//! A return only opens the sender's window, but it costs as much as a message: a system call on
//! each side, and a wake-up of the sender. So a connection delays its returns, as TCP delays
//! its acknowledgements. The messages themselves never wait.

use std::cell::Cell;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// Time between two groups of returns. A call after a longer pause returns at once.
const INTERVAL: Duration = Duration::from_millis(20);

/// Limits of the calls that wait: half of what makes a sender hold back, or use its second
/// connection.
const MAX_CALLS: usize = 16;
const MAX_BYTES: usize = 16 << 10;

/// Delayed returns of one connection.
#[derive(Debug, Default)]
pub(super) struct DelayedReturns {
    due: Cell<Option<Instant>>,
    /// Number and bytes of the calls that wait.
    waiting: Cell<(usize, usize)>,
    released: Notify,
}

impl DelayedReturns {
    /// Waits until a call of `bytes` may return.
    pub(super) async fn wait(&self, bytes: usize) {
        let (calls, before) = self.waiting.get();
        let (calls, bytes) = (calls + 1, before + bytes);
        self.waiting.set((calls, bytes));
        let has_room = calls < MAX_CALLS && bytes < MAX_BYTES;
        if let Some(due) = self.due.get().filter(|due| has_room && *due > Instant::now())
            && timeout_at(due, self.released.notified()).await.is_ok()
        {
            return;
        }
        self.due.set(Some(Instant::now() + INTERVAL));
        self.waiting.take();
        self.released.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_few_small_calls_wait_and_not_for_long() {
        let returns = DelayedReturns::default();
        let delay = async |sizes: &[usize]| {
            let began = Instant::now();
            join_all(sizes.iter().map(|bytes| returns.wait(*bytes))).await;
            began.elapsed()
        };
        assert_eq!(delay(&[100]).await, Duration::ZERO);
        assert_eq!(delay(&[100; 3]).await, INTERVAL);
        assert_eq!(delay(&[100; MAX_CALLS]).await, Duration::ZERO);
        assert_eq!(delay(&[100, MAX_BYTES]).await, Duration::ZERO);
    }
}
