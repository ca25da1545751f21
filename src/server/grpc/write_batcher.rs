//! Socket that sends all frames of a connection's turn with one system call.
//!
//! # The problem
//! The HTTP/2 library writes and flushes each frame of a kilobyte or more by itself, and a frame
//! has at most 16 KiB. A list of 40 MB then costs thousands of system calls, and an event costs two
//! for each of its watches.
//!
//! # The rule
//! Writes go to a buffer, and flushing does nothing. The buffer is sent when it is full, and
//! whenever the connection's task has no more work. So no byte waits for a later one.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Size of the buffer. A connection whose socket is full keeps one, outside the memory budget.
const BUFFER_BYTES: usize = 64 << 10;

thread_local! {
    /// Buffer that the connections use in turn. Only one whose socket is full keeps a buffer.
    static SPARE_BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// Socket whose writes leave only while [`WriteBatcher::drive`] runs. Clones share the socket.
pub struct WriteBatcher<S>(Rc<RefCell<BufferedSocket<S>>>);

struct BufferedSocket<S> {
    socket: S,
    buffer: Vec<u8>,
    /// Number of bytes of the buffer that the socket has taken.
    written: usize,
}

impl<S> Clone for WriteBatcher<S> {
    fn clone(&self) -> Self {
        WriteBatcher(Rc::clone(&self.0))
    }
}

impl<S: AsyncWrite + Unpin> WriteBatcher<S> {
    pub fn new(socket: S) -> Self {
        let buffered = BufferedSocket { socket, buffer: Vec::new(), written: 0 };
        WriteBatcher(Rc::new(RefCell::new(buffered)))
    }

    /// Runs a `connection` that writes to this socket, until it ends or a write fails.
    pub async fn drive<T>(&self, connection: impl Future<Output = T>) -> io::Result<T> {
        let mut connection = pin!(connection);
        poll_fn(|cx| {
            let ended = connection.as_mut().poll(cx);
            match self.0.borrow_mut().poll_send(cx) {
                Poll::Ready(Err(error)) => Poll::Ready(Err(error)),
                _ => ended.map(Ok),
            }
        })
        .await
    }
}

impl<S: AsyncWrite + Unpin> BufferedSocket<S> {
    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.buffer.is_empty() {
            return Poll::Ready(Ok(()));
        }
        let mut socket = Pin::new(&mut self.socket);
        while self.written < self.buffer.len() {
            match ready!(socket.as_mut().poll_write(cx, &self.buffer[self.written..]))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => self.written += count,
            }
        }
        ready!(socket.poll_flush(cx))?;
        self.written = 0;
        self.buffer.clear();
        SPARE_BUFFER.set(std::mem::take(&mut self.buffer));
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for WriteBatcher<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.borrow_mut().socket).poll_read(cx, into)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for WriteBatcher<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let mut this = self.0.borrow_mut();
        if this.buffer.len() == BUFFER_BYTES {
            // The turn ends here, or a quick client would keep its thread for a whole list.
            ready!(this.poll_send(cx))?;
            ready!(pin!(tokio::task::yield_now()).poll(cx));
        }
        if this.buffer.is_empty() {
            this.buffer = SPARE_BUFFER.take();
            this.buffer.reserve_exact(BUFFER_BYTES);
        }
        let count = bytes.len().min(BUFFER_BYTES - this.buffer.len());
        this.buffer.extend_from_slice(&bytes[..count]);
        Poll::Ready(Ok(count))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut this = self.0.borrow_mut();
        ready!(this.poll_send(cx))?;
        Pin::new(&mut this.socket).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use futures::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    #[tokio::test]
    async fn the_writes_of_a_turn_leave_together_at_its_end() {
        let (socket, mut client) = duplex(100);
        let batcher = WriteBatcher::new(socket);
        let connection = async {
            for frame in [b"ab", b"cd"] {
                batcher.clone().write_all(frame).await.unwrap();
                batcher.clone().flush().await.unwrap();
                assert!(client.read_u8().now_or_never().is_none());
            }
            pending::<()>().await;
        };
        assert!(batcher.drive(connection).now_or_never().is_none());
        assert_eq!(&client.read_u32().now_or_never().unwrap().unwrap().to_be_bytes(), b"abcd");
    }

    #[tokio::test]
    async fn slow_clients_hold_their_connections_back_and_get_only_their_own_bytes() {
        let transfer = async |modulus: usize| {
            let bytes = Vec::from_iter((0..2 * BUFFER_BYTES + 7).map(|at| (at % modulus) as u8));
            let (socket, mut client) = duplex(5_000);
            let batcher = WriteBatcher::new(socket);
            let mut sent = pin!(batcher.drive(async {
                batcher.clone().write_all(&bytes).await?;
                batcher.clone().shutdown().await
            }));
            assert!(futures::poll!(&mut sent).is_pending());
            assert_eq!(batcher.0.borrow().buffer.len(), BUFFER_BYTES);
            let mut received = Vec::new();
            tokio::try_join!(sent, client.read_to_end(&mut received)).unwrap().0.unwrap();
            assert!(received == bytes);
        };
        tokio::join!(transfer(251), transfer(13));
    }

    #[tokio::test]
    async fn a_failed_write_ends_the_connection() {
        let batcher = WriteBatcher::new(duplex(100).0);
        batcher.clone().write_all(b"lost").await.unwrap();
        assert!(batcher.drive(pending::<()>()).await.is_err());
    }
}
