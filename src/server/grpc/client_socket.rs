//! Socket of a client that may be very fast, or may stop reading.
//!
//! A connection that moves much data is [paced](kvraft_net::pacer) in each direction. Others never
//! wait behind it. A write that stays blocked for [too long](kvraft_net::stall_timer) fails.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use futures::FutureExt;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;

use super::admission::AdmissionControl;
use super::call_metrics::CallMetrics;
use kvraft_net::pacer::Pacer;
use kvraft_net::stall_timer::StallTimer;

/// A connection needs a turn if it has moved this many bytes in less than [`BULK_TIME`]. It is
/// small, because a thousand connections may all begin in the same turn.
const BULK_BYTES: usize = 12 << 10;
const BULK_TIME: Duration = Duration::from_millis(50);

/// Maximum size of one read. The library of HTTP/1.1 doubles its buffer whenever a read fills it,
/// and keeps it for the life of the connection.
const MAX_READ_BYTES: usize = (16 << 10) - 1;

pub struct ClientSocket<S> {
    socket: S,
    pacer: Pacer,
    reading: Direction,
    writing: Direction,
    stall_timer: StallTimer,
    /// Counts the bytes, if the client uses gRPC.
    metrics: Option<CallMetrics>,
}

struct Direction {
    /// Bytes that have moved since the last turn, and the time of the first of them.
    moved: usize,
    since: Instant,
    turn: Option<oneshot::Receiver<()>>,
}

impl<S> ClientSocket<S> {
    pub fn new(
        socket: S,
        admission: &AdmissionControl,
        stall: Duration,
        metrics: Option<CallMetrics>,
    ) -> ClientSocket<S> {
        let direction = || Direction { moved: 0, since: Instant::now(), turn: None };
        ClientSocket {
            socket,
            pacer: admission.pacer.clone(),
            reading: direction(),
            writing: direction(),
            stall_timer: StallTimer::new(Arc::clone(&admission.budget), stall),
            metrics,
        }
    }

    fn unless_stalled<T>(
        &mut self,
        cx: &mut Context<'_>,
        written: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.stall_timer.record_progress();
            return written;
        }
        self.stall_timer.poll_stalled(cx).map(|()| Err(io::ErrorKind::TimedOut.into()))
    }
}

impl Direction {
    fn record(&mut self, count: usize) {
        if self.moved == 0 {
            self.since = Instant::now();
        }
        self.moved += count;
    }

    fn poll_turn(&mut self, cx: &mut Context<'_>, pacer: &Pacer) -> Poll<()> {
        if self.moved < BULK_BYTES {
            return Poll::Ready(());
        }
        if self.turn.is_none() && self.since.elapsed() < BULK_TIME {
            self.turn = pacer.enqueue(self.moved);
        }
        if let Some(turn) = &mut self.turn {
            let _ = ready!(turn.poll_unpin(cx));
        }
        (self.moved, self.turn) = (0, None);
        Poll::Ready(())
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ClientSocket<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        ready!(this.reading.poll_turn(cx, &this.pacer));
        let before = into.filled().len();
        let mut limited = (&mut this.socket).take(MAX_READ_BYTES as u64);
        ready!(Pin::new(&mut limited).poll_read(cx, into))?;
        let count = into.filled().len() - before;
        this.reading.record(count);
        this.metrics.iter().for_each(|metrics| metrics.count_received(count as u64));
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ClientSocket<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        ready!(this.writing.poll_turn(cx, &this.pacer));
        let written = Pin::new(&mut this.socket).poll_write(cx, bytes);
        let count = ready!(this.unless_stalled(cx, written))?;
        this.writing.record(count);
        this.metrics.iter().for_each(|metrics| metrics.count_sent(count as u64));
        Poll::Ready(Ok(count))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        match Pin::new(&mut this.socket).poll_flush(cx) {
            // A plain socket is always flushed, which says nothing about its client.
            Poll::Ready(flushed) => Poll::Ready(flushed),
            Poll::Pending => this.unless_stalled(cx, Poll::Pending),
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
