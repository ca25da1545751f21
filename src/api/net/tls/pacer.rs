//! Limit on the share of a thread's time that handshakes take.
//!
//! A limit on their number would not do, because the client chooses how expensive a handshake is.

use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use crate::rate_limit::TokenBucket;

/// Paced work takes at most one part in this many.
const PARTS: u32 = 4;

/// Time by which work may be ahead of its share, so that a single handshake never waits.
const BURST: Duration = Duration::from_millis(20);

/// Longest time that counts for one step. A longer step was interrupted, or the process paused.
const MAX_STEP: Duration = Duration::from_millis(20);

/// Runs the steps of many futures one after the other, with pauses for the thread's other work.
#[derive(Debug)]
pub(super) struct Pacer {
    bucket: Mutex<TokenBucket>,
}

impl Pacer {
    pub fn new() -> Pacer {
        Pacer { bucket: Mutex::new(TokenBucket::full(BURST)) }
    }

    /// Runs `future`. While it waits for its client, it does not hold up the others.
    pub async fn run<F: Future>(&self, future: F) -> F::Output {
        let mut future = pin!(future);
        loop {
            let bucket = self.bucket.lock().await;
            let debt = bucket.time_until(Instant::now().into_std(), Duration::ZERO);
            if !debt.is_zero() {
                sleep(debt).await;
            }
            let began = Instant::now();
            let step = futures::poll!(&mut future);
            bucket.take(began.into_std(), began.elapsed().min(MAX_STEP) * PARTS);
            drop(bucket);
            match step {
                Poll::Ready(output) => return output,
                Poll::Pending => futures::pending!(),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;

    use super::*;

    #[tokio::test]
    async fn expensive_steps_get_only_their_share_and_a_waiting_one_blocks_none() {
        const STEP: Duration = Duration::from_millis(2);
        let (pacer, began) = (Pacer::new(), Instant::now());
        let work = async || {
            let end = Instant::now() + STEP;
            while Instant::now() < end {}
        };
        tokio::select! {
            biased;
            () = pacer.run(std::future::pending()) => unreachable!(),
            _ = join_all((0..=20).map(|_| pacer.run(work()))) => {}
        }
        assert!(began.elapsed() >= STEP * 20 * PARTS - BURST);
    }
}
