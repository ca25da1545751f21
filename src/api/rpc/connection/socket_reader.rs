//! Reading half of a connection.

use std::cell::RefCell;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use capnp_rpc::rpc_twoparty_capnp::Side;
use futures::AsyncRead;

use super::Outbox;
use crate::Socket;

/// Bytes read from a stream at once, unless a message needs more.
const READ_BUFFER: usize = 16 << 10;

pub(super) struct SocketReader {
    stream: Rc<Socket>,
    outbox: Rc<RefCell<Outbox>>,
    /// True on the serving side, which does not read while the outbox is full.
    applies_backpressure: bool,
    buffer: Box<[u8]>,
    /// Part of `buffer` that was read and not yet passed on.
    filled: std::ops::Range<usize>,
}

impl SocketReader {
    pub fn new(stream: Rc<Socket>, outbox: Rc<RefCell<Outbox>>, side: Side) -> SocketReader {
        let applies_backpressure = side == Side::Server;
        let buffer = vec![0; READ_BUFFER].into();
        SocketReader { stream, outbox, applies_backpressure, buffer, filled: 0..0 }
    }

    /// Reads the available bytes, or arranges to be woken.
    fn poll_stream(&mut self, cx: &mut Context<'_>, to: ReadTarget<'_>) -> Poll<io::Result<usize>> {
        let to = match to {
            ReadTarget::Caller(to) => to,
            ReadTarget::Buffer => &mut self.buffer,
        };
        let read = self.stream.poll_read(cx, to);
        let mut outbox = self.outbox.borrow_mut();
        match (&read, outbox.failed) {
            (Poll::Ready(Ok(count @ 1..)), _) => {
                outbox.has_received = true;
                outbox.received.set(outbox.received.get() + *count as u64);
            }
            (Poll::Ready(_), _) => {}
            (Poll::Pending, Some(kind)) => return Poll::Ready(Err(kind.into())),
            (Poll::Pending, None) => outbox.reader = Some(cx.waker().clone()),
        }
        read
    }

    /// True if reading must wait until the other side has taken more answers.
    fn waits_for_outbox(&self, cx: &mut Context<'_>) -> bool {
        let mut outbox = self.outbox.borrow_mut();
        let waits = self.applies_backpressure && outbox.is_full();
        if waits {
            outbox.reader = Some(cx.waker().clone());
        }
        waits
    }
}

/// Destination of a read.
enum ReadTarget<'t> {
    Caller(&'t mut [u8]),
    Buffer,
}

impl AsyncRead for SocketReader {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        to: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        if this.filled.is_empty() {
            if this.waits_for_outbox(cx) {
                return Poll::Pending;
            }
            if to.len() >= this.buffer.len() {
                return this.poll_stream(cx, ReadTarget::Caller(to));
            }
            let count = ready!(this.poll_stream(cx, ReadTarget::Buffer))?;
            this.filled = 0..count;
        }
        let count = to.len().min(this.filled.len());
        to[..count].copy_from_slice(&this.buffer[this.filled.start..this.filled.start + count]);
        this.filled.start += count;
        Poll::Ready(Ok(count))
    }
}
