//! HTTP/2 as etcd's clients speak it, adapted to the HTTP/2 library.
//!
//! # The problem
//! The HTTP/2 library ends a call or a connection over two things that etcd's server accepts:
//!
//! - Clients send any text as `:authority`. `etcdctl` 3.4 sends a URL, gRPC's C core the list of
//!   its endpoints, and Go's client 3.5.0 `#initially=[…]`. The library resets the stream unless
//!   the text is the authority of a URI.
//! - The library reads everything from the socket before any call runs. If clients gave up on a
//!   paused node, it then finds many streams that were reset before they were accepted. It takes
//!   this for an attack and closes the connection.
//!
//! # The rule
//! This reader parses the frames as they pass, and removes the authority: the library does not
//! require one, and nothing reads it. After [`FRAMES_PER_YIELD`] frames, it lets the calls run.

mod authority;
mod parser;

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use parser::FrameParser;

/// Number of frames after which the calls get a turn. The last read may exceed it.
const FRAMES_PER_YIELD: usize = 1024;

/// Reads frames from a socket, as the documentation of its module describes.
pub struct FrameFilter<S> {
    socket: S,
    parser: FrameParser,
    /// Bytes that the library has not read yet: at most one read and one header block.
    output: Vec<u8>,
    /// Frames read since the calls last had a turn.
    passed: usize,
}

impl<S> FrameFilter<S> {
    /// Creates a reader. `socket` must begin with the client's preface.
    pub fn new(socket: S) -> FrameFilter<S> {
        FrameFilter { socket, parser: FrameParser::default(), output: Vec::new(), passed: 0 }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for FrameFilter<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let filter = self.get_mut();
        while filter.output.is_empty() {
            if filter.passed >= FRAMES_PER_YIELD {
                filter.passed = 0;
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            let before = into.filled().len();
            let read = Pin::new(&mut filter.socket).poll_read(cx, into);
            if read.is_pending() {
                filter.passed = 0;
            }
            ready!(read)?;
            let bytes = &into.filled()[before..];
            if bytes.is_empty() || filter.parser.skip(bytes.len()) {
                return Poll::Ready(Ok(()));
            }
            let parsed = filter.parser.parse(bytes, &mut filter.output);
            into.set_filled(before);
            filter.passed += parsed?;
        }
        let count = filter.output.len().min(into.remaining());
        into.put_slice(&filter.output[..count]);
        filter.output.drain(..count);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for FrameFilter<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests;
