//! Delivery of answers over HTTP/2 to clients that may not read them.
//!
//! # The problem
//! The library takes a frame from the body of an answer and keeps it until the client has room for
//! one byte. Then it queues the whole frame, however large, asks for the end, and drops the body.
//! The answer is still in memory, but the server does not know it. Nor does a client that makes no
//! room block the socket, where the server could notice it.
//!
//! # The rule
//! The bytes themselves therefore hold the resources of their call. They release them when the
//! library has written the last byte to the socket, or discards the bytes because the client reset
//! the stream. They also record when some of them were taken. If a client takes nothing of an
//! answer for too long, its connection ends. A stream may stall for as long as its client likes,
//! unless the memory budget is tight.

use std::cell::Cell;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Buf;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use hyper::body::{Body, Frame, SizeHint};

use super::admission::CallPermit;
use kvraft_net::connection_limit::RequestGuard;
use kvraft_net::memory_budget::MemoryBudget;
use kvraft_net::stall_timer::TIGHT_TIMEOUT;

/// Progress of one connection's client in reading its answers.
#[derive(Default)]
pub struct StallDetector {
    unary: Rc<Periods>,
    /// Unary answers and the messages of streams.
    all: Rc<Periods>,
}

impl StallDetector {
    /// Completes when a unary answer has made no progress for `stall`, or any answer for
    /// [`TIGHT_TIMEOUT`] while the budget is tight. It may take twice that time.
    pub async fn stalled(&self, stall: Duration, budget: &MemoryBudget) {
        let in_any_case = async { while !self.unary.has_stalled_after(stall).await {} };
        let under_pressure = async {
            loop {
                budget.until_tight().await;
                if self.all.has_stalled_after(TIGHT_TIMEOUT).await && budget.is_tight() {
                    return;
                }
            }
        };
        // Each is then polled only after its own wake-up, and not with every call.
        let mut limits = FuturesUnordered::new();
        limits.extend([in_any_case.left_future(), under_pressure.right_future()]);
        limits.next().await;
    }
}

/// Waiting answers, counted by whether they have moved in the current period.
#[derive(Default)]
struct Periods {
    current: Cell<u64>,
    waiting: Cell<usize>,
    moved: Cell<usize>,
}

impl Periods {
    /// Begins a period of this length. Returns true if an answer has waited through all of it.
    async fn has_stalled_after(&self, period: Duration) -> bool {
        self.current.update(|period| period + 1);
        self.moved.set(0);
        tokio::time::sleep(period).await;
        self.moved.get() < self.waiting.get()
    }
}

/// Answer that waits for its client.
struct UnreadResponse {
    periods: Rc<Periods>,
    last_progress: u64,
}

impl UnreadResponse {
    fn begin(periods: &Rc<Periods>) -> UnreadResponse {
        periods.waiting.update(|count| count + 1);
        periods.moved.update(|count| count + 1);
        UnreadResponse { periods: Rc::clone(periods), last_progress: periods.current.get() }
    }

    fn record_progress(&mut self) {
        let current = self.periods.current.get();
        if std::mem::replace(&mut self.last_progress, current) != current {
            self.periods.moved.update(|count| count + 1);
        }
    }
}

impl Drop for UnreadResponse {
    fn drop(&mut self) {
        self.record_progress();
        self.periods.moved.update(|count| count - 1);
        self.periods.waiting.update(|count| count - 1);
    }
}

/// Response body whose bytes hold the resources of their call.
pub struct TrackedBody<B> {
    body: B,
    /// `None` for a refusal, which has only a head, and for a call through the gateway, which
    /// tracks its permit itself.
    permit: Option<Arc<CallPermit>>,
    detector: Rc<StallDetector>,
    guard: Rc<RequestGuard>,
}

impl<B: Body> TrackedBody<B> {
    pub fn new(
        body: B,
        permit: Option<Arc<CallPermit>>,
        detector: &Rc<StallDetector>,
        guard: RequestGuard,
    ) -> Self {
        TrackedBody { body, permit, detector: Rc::clone(detector), guard: Rc::new(guard) }
    }

    fn track(&self, bytes: B::Data) -> TrackedChunk<B::Data> {
        let is_whole = self.permit.as_ref().is_some_and(|permit| permit.is_unary());
        let unary = is_whole.then(|| UnreadResponse::begin(&self.detector.unary));
        let waiting = [unary, Some(UnreadResponse::begin(&self.detector.all))];
        let (_permit, _guard) = (self.permit.clone(), Rc::clone(&self.guard));
        TrackedChunk { bytes, waiting, _permit, _guard }
    }
}

impl<B: Body + Unpin> Body for TrackedBody<B> {
    type Data = TrackedChunk<B::Data>;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Self::Data>, B::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        let piece = |frame: Frame<B::Data>| frame.map_data(|bytes| self.track(bytes));
        Poll::Ready(frame.map(|frame| frame.map(piece)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// Bytes of an answer that the client has not taken yet.
pub struct TrackedChunk<D> {
    bytes: D,
    waiting: [Option<UnreadResponse>; 2],
    _permit: Option<Arc<CallPermit>>,
    _guard: Rc<RequestGuard>,
}

impl<D: Buf> Buf for TrackedChunk<D> {
    fn remaining(&self) -> usize {
        self.bytes.remaining()
    }

    fn chunk(&self) -> &[u8] {
        self.bytes.chunk()
    }

    fn advance(&mut self, count: usize) {
        self.bytes.advance(count);
        self.waiting.iter_mut().flatten().for_each(UnreadResponse::record_progress);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_types::limits::ledger::Class;

    const STALL: Duration = Duration::from_secs(60);

    #[tokio::test(start_paused = true)]
    async fn a_response_may_be_slow_but_must_not_stall() {
        let detector = Rc::new(StallDetector::default());
        let budget = MemoryBudget::new(1 << 20);
        let mut stalls = Box::pin(detector.stalled(STALL, &budget));
        let mut answers = [0; 2].map(|_| UnreadResponse::begin(&detector.unary));
        for _ in 0..100 {
            tokio::time::advance(STALL * 9 / 10).await;
            assert!((&mut stalls).now_or_never().is_none());
            answers.iter_mut().for_each(UnreadResponse::record_progress);
        }
        let [mut moving, stalled] = answers;
        for _ in 0..3 {
            tokio::time::advance(STALL * 9 / 10).await;
            if (&mut stalls).now_or_never().is_some() {
                return;
            }
            moving.record_progress();
        }
        drop(stalled);
        panic!("the stalled response was not detected");
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_may_stall_until_the_budget_is_tight() {
        let detector = StallDetector::default();
        let budget = MemoryBudget::new(1 << 20);
        let _unread = UnreadResponse::begin(&detector.all);
        let mut stalls = Box::pin(detector.stalled(STALL, &budget));
        assert!(tokio::time::timeout(10 * STALL, &mut stalls).await.is_err());
        let _held = [0; 2].map(|_| budget.try_hold(Class::Large, 400 << 10).unwrap());
        assert!(tokio::time::timeout(2 * TIGHT_TIMEOUT, stalls).await.is_ok());
    }
}
