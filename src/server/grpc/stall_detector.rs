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
//! because its queue is bounded.

use std::cell::Cell;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Buf;
use hyper::body::{Body, Frame, SizeHint};

use super::admission::CallPermit;
use kvraft_net::connection_limit::RequestGuard;

/// Progress of one connection's client in reading its answers.
///
/// Time is divided into periods. If an answer makes no progress for a whole period, the connection
/// ends. Every waiting answer has therefore last moved in this period or in the previous one.
#[derive(Default)]
pub struct StallDetector {
    /// Current period. Its two values alternate.
    period: Cell<Period>,
    /// Number of waiting answers, by the period in which they last moved.
    waiting: [Cell<usize>; 2],
}

type Period = bool;

impl StallDetector {
    /// Completes when an answer has made no progress for `stall`, at the latest after twice that
    /// time.
    pub async fn stalled(&self, stall: Duration) {
        loop {
            tokio::time::sleep(stall).await;
            let before = !self.period.get();
            if self.in_period(before).get() > 0 {
                return;
            }
            self.period.set(before);
        }
    }

    fn in_period(&self, period: Period) -> &Cell<usize> {
        let [even, odd] = &self.waiting;
        if period { odd } else { even }
    }
}

/// Answer that waits for its client.
struct UnreadResponse {
    detector: Rc<StallDetector>,
    last_progress: Period,
}

impl UnreadResponse {
    fn begin(detector: &Rc<StallDetector>) -> UnreadResponse {
        let last_progress = detector.period.get();
        let count = detector.in_period(last_progress);
        count.set(count.get() + 1);
        UnreadResponse { detector: Rc::clone(detector), last_progress }
    }

    fn record_progress(&mut self) {
        if self.last_progress != self.detector.period.get() {
            *self = UnreadResponse::begin(&self.detector);
        }
    }
}

impl Drop for UnreadResponse {
    fn drop(&mut self) {
        let count = self.detector.in_period(self.last_progress);
        count.set(count.get() - 1);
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
        let waiting = is_whole.then(|| UnreadResponse::begin(&self.detector));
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
    waiting: Option<UnreadResponse>,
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
        if let Some(waiting) = &mut self.waiting {
            waiting.record_progress();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    const STALL: Duration = Duration::from_secs(60);

    #[tokio::test(start_paused = true)]
    async fn a_response_may_be_slow_but_must_not_stall() {
        let detector = Rc::new(StallDetector::default());
        let mut stalls = Box::pin(detector.stalled(STALL));
        let mut answers = [UnreadResponse::begin(&detector), UnreadResponse::begin(&detector)];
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
}
