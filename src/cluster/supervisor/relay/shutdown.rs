//! The end of a node's connection, which the relay repeats on the client's.
//!
//! A server that stops in an orderly way loses no call (RFC 9113, section 6.8):
//!
//! 1. It sends GOAWAY and a ping, and still accepts the calls that are on their way.
//! 2. The client makes no more calls on the connection, and answers the ping.
//! 3. The server closes the connection when its calls have ended.
//!
//! The HTTP/2 library would take step 2 for the relay at once, without telling it, and then refuse
//! the client's calls that are on their way. So the relay keeps the node's GOAWAY from the library
//! until the client has taken step 2 itself.

use std::cell::Cell;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures::FutureExt;
use futures::future::LocalBoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{sleep, timeout};

use kvraft_host::process::Notifier;

/// Time for the relay's tasks to pass on what has already arrived.
pub const SETTLE_TIME: Duration = Duration::from_millis(20);

/// Time limit for the client's answer to the ping.
const ACKNOWLEDGE_TIMEOUT: Duration = Duration::from_secs(5);

const CLIENT_PREFACE_BYTES: usize = 24;

/// A frame begins with three bytes of length, its type, its flags, and the number of its stream.
const LEADING_BYTES: usize = 5;
const STREAM_ID_BYTES: usize = 4;

const PING: u8 = 6;
const GOAWAY: u8 = 7;
const ACK: u8 = 1;

#[derive(Clone, Copy)]
pub enum Event {
    /// The node has sent GOAWAY.
    Announced,
    /// The client has answered the relay's only ping, which follows its GOAWAY.
    Acknowledged,
    /// The connection to the node has ended.
    Closed,
    /// That has left a call without its end.
    CallBroken,
}

/// Events that have happened to one pair of connections.
#[derive(Default)]
pub struct Shutdown {
    happened: [Cell<bool>; 4],
    changes: Notifier,
}

impl Shutdown {
    pub fn report(&self, event: Event) {
        self.happened[event as usize].set(true);
        self.changes.notify();
    }

    pub fn has(&self, event: Event) -> bool {
        self.happened[event as usize].get()
    }

    pub async fn until(&self, event: Event) {
        self.changes.wait_for(|| self.has(event)).await;
    }

    /// Wraps the frames that come from the node.
    pub fn of_node<R>(self: &Rc<Self>, reader: R) -> Gate<R> {
        let shutdown = self.clone();
        let action = async move {
            shutdown.report(Event::Announced);
            let _ = timeout(ACKNOWLEDGE_TIMEOUT, shutdown.until(Event::Acknowledged)).await;
            sleep(SETTLE_TIME).await;
        };
        let mut gate = Gate::new(reader, |kind, _| kind == GOAWAY, action.boxed_local());
        gate.closes = Some(self.clone());
        gate
    }

    /// Wraps the frames that come from the client.
    pub fn of_client<R>(self: &Rc<Self>, reader: R) -> Gate<R> {
        let shutdown = self.clone();
        let action = async move { shutdown.report(Event::Acknowledged) };
        let is_answer = |kind, flags| kind == PING && flags & ACK != 0;
        let mut gate = Gate::new(reader, is_answer, action.boxed_local());
        gate.scanner.skip = CLIENT_PREFACE_BYTES;
        gate
    }
}

/// Reader of HTTP/2 that completes an action before it lets the first frame of some kind pass.
pub struct Gate<R> {
    reader: R,
    scanner: FrameScanner,
    /// `None` once it is complete.
    action: Option<LocalBoxFuture<'static, ()>>,
    /// Bytes that wait for the action.
    held: Bytes,
    /// Learns when the library drops the connection.
    closes: Option<Rc<Shutdown>>,
}

impl<R> Gate<R> {
    fn new(reader: R, selects: fn(u8, u8) -> bool, action: LocalBoxFuture<'static, ()>) -> Self {
        let scanner = FrameScanner { selects, skip: 0, leading: Vec::new() };
        Gate { reader, scanner, action: Some(action), held: Bytes::new(), closes: None }
    }
}

impl<R: AsyncRead + Unpin> AsyncRead for Gate<R> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let gate = self.get_mut();
        if gate.held.is_empty() {
            let before = into.filled().len();
            ready!(Pin::new(&mut gate.reader).poll_read(cx, into))?;
            let bytes = &into.filled()[before..];
            let found = gate.action.as_ref().and_then(|_| gate.scanner.find(bytes));
            let Some(offset) = found else { return Poll::Ready(Ok(())) };
            gate.held = Bytes::copy_from_slice(&bytes[offset..]);
            into.set_filled(before + offset);
            if offset > 0 {
                return Poll::Ready(Ok(()));
            }
        }
        if let Some(action) = &mut gate.action {
            ready!(action.poll_unpin(cx));
            gate.action = None;
        }
        let count = gate.held.len().min(into.remaining());
        into.put_slice(&gate.held.split_to(count));
        Poll::Ready(Ok(()))
    }
}

impl<R> Drop for Gate<R> {
    fn drop(&mut self) {
        if let Some(shutdown) = &self.closes {
            shutdown.report(Event::Closed);
        }
    }
}

/// Writer that discards what a closed connection no longer takes.
///
/// A node may respond and close before it has read the whole request, such as one that is too
/// large. The HTTP library would give up at the failed write, and never read that response.
pub struct LenientWriter<W>(pub W);

impl<W: AsyncWrite + Unpin> AsyncWrite for LenientWriter<W> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes).map(|it| it.or(Ok(bytes.len())))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx).map(|_| Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

struct FrameScanner {
    /// Takes the type and the flags of a frame.
    selects: fn(u8, u8) -> bool,
    /// Number of bytes until the next frame.
    skip: usize,
    /// First bytes of a frame, as far as they have arrived.
    leading: Vec<u8>,
}

impl FrameScanner {
    /// Continues with `bytes`, and returns an offset within the header of the selected frame.
    fn find(&mut self, bytes: &[u8]) -> Option<usize> {
        let mut offset = 0;
        loop {
            let skipped = self.skip.min(bytes.len() - offset);
            self.skip -= skipped;
            offset += skipped;
            self.leading.push(*bytes.get(offset)?);
            if self.leading.len() == LEADING_BYTES {
                if (self.selects)(self.leading[3], self.leading[4]) {
                    return Some(offset);
                }
                self.skip = STREAM_ID_BYTES + self.leading.as_slice().get_uint(3) as usize;
                self.leading.clear();
            }
            offset += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_is_found_wherever_the_network_splits_the_bytes() {
        let mut bytes = vec![0, 0, 9, 0, 0, 0, 0, 0, 1];
        bytes.extend([GOAWAY; 9]);
        bytes.extend([0, 0, 0, GOAWAY, 0, 0, 0, 0, 0]);
        for size in 1..=bytes.len() {
            let selects = |kind, _| kind == GOAWAY;
            let mut scanner = FrameScanner { selects, skip: 0, leading: Vec::new() };
            let mut chunks = bytes.chunks(size).enumerate();
            let found = chunks.find_map(|(index, it)| Some(index * size + scanner.find(it)?));
            assert_eq!(found, Some(22), "in pieces of {size}");
        }
    }
}
