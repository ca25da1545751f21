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

use bytes::{Buf, Bytes};
use hyper::body::{Frame, SizeHint};
use tonic::Status;
use tonic::body::Body;

use super::bounds::Claim;
use crate::connections::Underway;

/// Progress of one connection's client in reading its answers.
///
/// Time is divided into periods. If an answer makes no progress for a whole period, the connection
/// ends. Every waiting answer has therefore last moved in this period or in the previous one.
#[derive(Default)]
pub struct Taking {
    /// Current period. Its two values alternate.
    period: Cell<Period>,
    /// Number of waiting answers, by the period in which they last moved.
    waiting: [Cell<usize>; 2],
}

type Period = bool;

impl Taking {
    /// Completes when an answer has made no progress for `stall`, at the latest after twice that
    /// time.
    pub async fn stalls(&self, stall: Duration) {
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
struct Waiting {
    among: Rc<Taking>,
    moved: Period,
}

impl Waiting {
    fn begin(among: &Rc<Taking>) -> Waiting {
        let moved = among.period.get();
        let count = among.in_period(moved);
        count.set(count.get() + 1);
        Waiting { among: Rc::clone(among), moved }
    }

    fn moves(&mut self) {
        if self.moved != self.among.period.get() {
            *self = Waiting::begin(&self.among);
        }
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        let count = self.among.in_period(self.moved);
        count.set(count.get() - 1);
    }
}

/// Response body whose bytes hold the resources of their call.
pub struct Answer {
    body: Body,
    /// `None` for a refusal, which has only a head, and for a call through the gateway, which
    /// tracks its permit itself.
    claim: Option<Arc<Claim>>,
    taking: Rc<Taking>,
    underway: Rc<Underway>,
}

impl Answer {
    pub fn new(
        body: Body,
        claim: Option<Arc<Claim>>,
        taking: &Rc<Taking>,
        underway: Underway,
    ) -> Answer {
        Answer { body, claim, taking: Rc::clone(taking), underway: Rc::new(underway) }
    }

    fn piece(&self, bytes: Bytes) -> Piece {
        let is_whole = self.claim.as_ref().is_some_and(|claim| claim.is_of_one_answer());
        let waiting = is_whole.then(|| Waiting::begin(&self.taking));
        let (_claim, _underway) = (self.claim.clone(), Rc::clone(&self.underway));
        Piece { bytes, waiting, _claim, _underway }
    }
}

impl hyper::body::Body for Answer {
    type Data = Piece;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Piece>, Status>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        let piece = |frame: Frame<Bytes>| frame.map_data(|bytes| self.piece(bytes));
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
pub struct Piece {
    bytes: Bytes,
    waiting: Option<Waiting>,
    _claim: Option<Arc<Claim>>,
    _underway: Rc<Underway>,
}

impl Buf for Piece {
    fn remaining(&self) -> usize {
        self.bytes.remaining()
    }

    fn chunk(&self) -> &[u8] {
        self.bytes.chunk()
    }

    fn advance(&mut self, count: usize) {
        self.bytes.advance(count);
        if let Some(waiting) = &mut self.waiting {
            waiting.moves();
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
        let taking = Rc::new(Taking::default());
        let mut stalls = Box::pin(taking.stalls(STALL));
        let mut answers = [Waiting::begin(&taking), Waiting::begin(&taking)];
        for _ in 0..100 {
            tokio::time::advance(STALL * 9 / 10).await;
            assert!((&mut stalls).now_or_never().is_none());
            answers.iter_mut().for_each(Waiting::moves);
        }
        let [mut moving, standing] = answers;
        for _ in 0..3 {
            tokio::time::advance(STALL * 9 / 10).await;
            if (&mut stalls).now_or_never().is_some() {
                return;
            }
            moving.moves();
        }
        drop(standing);
        panic!("the stalled response was not detected");
    }
}
