//! Connections: Cap'n Proto over a stream.
//!
//! # Few system calls
//!
//! The library writes and flushes each message separately. If a node answers forty requests in one
//! turn of its event loop, this means forty system calls on a connection where one is enough.
//! Messages therefore go to an *outbox* first, and flushing does nothing. The task that drives the
//! connection empties the outbox at the end of each of its turns, so all messages of a turn leave
//! together.
//!
//! # Limits
//!
//! An outbox holds at most [`Limits::max_outbox_bytes`]; a larger message passes through it in
//! pieces. When it is full, the library queues further messages without a limit. The serving side
//! therefore also stops *reading* from the connection. Its queue can then grow only by the answers
//! to requests that it has already admitted, and the server limits their number. The calling side
//! continues to read, because there would be a deadlock if both sides stopped. Its caller limits
//! the calls in flight.
//!
//! # End of a connection
//!
//! The library fails the calls in flight when it *reads* the end of the stream, and at no other
//! time. If a connection were simply dropped, its callers would wait for ever. Two cases need care:
//!
//! - The other side answers and closes the connection. This side writes one more call and gets
//!   "broken pipe" before it has read the answers. A failed write therefore does not end the
//!   connection: further writes are discarded, and everything that is left to read is read.
//! - The owner drops the [`Connection`] but keeps a clone of the client. Dropping therefore first
//!   makes the library disconnect, which fails the calls in flight.

mod socket_reader;

use std::cell::{Cell, RefCell};
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use capnp::capability::FromClientHook;
use capnp::message::ReaderOptions;
use capnp_rpc::rpc_twoparty_capnp::Side;
use capnp_rpc::twoparty::VatNetwork;
use capnp_rpc::{Disconnector, RpcSystem};
use futures::AsyncWrite;
use futures::future::Either;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use super::Socket;
use super::client_memory::{ConnectionMemory, ReservingReader};
use super::delta::{DeltaReader, DeltaWriter};
use super::until_idle::UntilIdle;
use kvraft_net::connection_limit;
use kvraft_net::stall_timer::StallTimer;
use socket_reader::SocketReader;

/// Time after which a busy connection lets the other tasks run.
const TIME_SLICE: Duration = Duration::from_micros(200);

/// Size from which a message goes to the kernel at once, because a copy costs more than the call.
const DIRECT_WRITE_BYTES: usize = 32 << 10;

/// Capacity that an empty outbox keeps.
const RETAINED_OUTBOX_BYTES: usize = 64 << 10;

/// Limits on the resources of one connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Maximum size of a message. A larger message is rejected before any memory is allocated for
    /// it.
    pub max_message_bytes: usize,
    /// Number of bytes, written but not yet taken by the kernel, at which the connection holds
    /// back.
    pub max_outbox_bytes: usize,
    /// True if small messages may arrive as their differences from earlier ones.
    pub reads_deltas: bool,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits { max_message_bytes: 16 << 20, max_outbox_bytes: 256 << 10, reads_deltas: false }
    }
}

impl Limits {
    fn reader_options(&self) -> ReaderOptions {
        let mut options = ReaderOptions::new();
        options.traversal_limit_in_words(Some(self.max_message_bytes / 8));
        options.nesting_limit(16);
        options
    }
}

/// Outgoing bytes, and the tasks that wait for them.
#[derive(Default)]
struct Outbox {
    bytes: Vec<u8>,
    /// Number of bytes that the kernel has taken.
    written: usize,
    limit: usize,
    /// Error of a failed write. Further writes are discarded, and reading will find the end.
    failed: Option<io::ErrorKind>,
    writer: Option<Waker>,
    reader: Option<Waker>,
    /// True if the other side has sent something since the last check.
    has_received: bool,
    /// Counter of all bytes that the other side has sent.
    received: Rc<Cell<u64>>,
    /// Set if the connection counts against a budget.
    memory: Option<Rc<ConnectionMemory>>,
    stall_timer: Option<StallTimer>,
}

impl Outbox {
    fn is_full(&self) -> bool {
        self.bytes.len() - self.written >= self.limit
    }

    /// Takes as many of `bytes` as there is room for, and returns their number.
    fn push(&mut self, bytes: &[u8]) -> usize {
        let room = self.limit - (self.bytes.len() - self.written);
        let count = bytes.len().min(room);
        if self.written > 0 && self.bytes.len() + count > self.limit {
            self.bytes.drain(..self.written);
            self.written = 0;
        }
        self.bytes.extend_from_slice(&bytes[..count]);
        count
    }

    /// Records that the kernel has taken bytes, from the outbox or directly.
    fn record_sent(&mut self, count: usize) {
        if let (Some(memory), Some(stall_timer)) = (&self.memory, &mut self.stall_timer) {
            memory.record_sent(count);
            stall_timer.record_progress();
        }
    }

    /// Removes bytes that the kernel has taken, and wakes the tasks that wait for room.
    fn advance(&mut self, count: usize) {
        self.written += count;
        if self.written == self.bytes.len() {
            self.bytes.clear();
            self.bytes.shrink_to(RETAINED_OUTBOX_BYTES);
            self.written = 0;
        }
        if !self.is_full() {
            self.wake();
        }
    }

    /// Discards everything, because the other side takes no more bytes.
    fn fail(&mut self, kind: io::ErrorKind) {
        self.failed = Some(kind);
        self.bytes = Vec::new();
        self.written = 0;
        self.wake();
    }

    fn wake(&mut self) {
        self.writer.take().into_iter().chain(self.reader.take()).for_each(Waker::wake);
    }
}

struct Writer {
    stream: Rc<Socket>,
    outbox: Rc<RefCell<Outbox>>,
}

impl AsyncWrite for Writer {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let mut outbox = self.outbox.borrow_mut();
        if bytes.len() >= DIRECT_WRITE_BYTES && outbox.failed.is_none() {
            let waiting = outbox.bytes.len() - outbox.written;
            let parts = [&outbox.bytes[outbox.written..], bytes].map(io::IoSlice::new);
            // After an error, the bytes go to the outbox, whose next write fails too.
            let count = self.stream.try_write_plain(&parts).unwrap_or(0);
            if count > 0 {
                outbox.record_sent(count);
            }
            outbox.advance(count.min(waiting));
            if count > waiting {
                return Poll::Ready(Ok(count - waiting));
            }
        }
        if outbox.is_full() {
            outbox.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let taken = if outbox.failed.is_none() { outbox.push(bytes) } else { bytes.len() };
        Poll::Ready(Ok(taken))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// Running connection: a future that drives the connection and completes when it ends.
#[must_use = "a connection makes no progress unless it is polled"]
pub struct ConnectionDriver {
    system: UntilIdle<RpcSystem<Side>>,
    disconnector: Disconnector<Side>,
    /// Ready when the owner has dropped the connection. Only set on the calling side.
    owner: Option<oneshot::Receiver<()>>,
    stream: Rc<Socket>,
    outbox: Rc<RefCell<Outbox>>,
    sends_deltas: Rc<Cell<bool>>,
    /// Slot among the connections of a listener.
    slot: Option<Rc<connection_limit::Connection>>,
}

impl ConnectionDriver {
    fn new(
        stream: Socket,
        side: Side,
        bootstrap: Option<capnp::capability::Client>,
        limits: Limits,
        memory: Option<Rc<ConnectionMemory>>,
    ) -> ConnectionDriver {
        let stream = Rc::new(stream);
        let outbox = Outbox {
            limit: limits.max_outbox_bytes,
            stall_timer: memory.as_ref().map(|memory| memory.stall_timer()),
            memory: memory.clone(),
            ..Outbox::default()
        };
        let outbox = Rc::new(RefCell::new(outbox));
        let reader = SocketReader::new(stream.clone(), outbox.clone(), side);
        let reader = match memory {
            Some(memory) => {
                Either::Left(ReservingReader::new(reader, memory, limits.max_message_bytes))
            }
            None => Either::Right(reader),
        };
        let writer = Writer { stream: stream.clone(), outbox: outbox.clone() };
        let sends_deltas = Rc::<Cell<bool>>::default();
        let has_read_delta =
            if side == Side::Server { sends_deltas.clone() } else { Rc::default() };
        let (reader, writer) = match limits.reads_deltas {
            true => (
                Either::Left(DeltaReader::new(reader, has_read_delta)),
                Either::Left(DeltaWriter::new(writer, sends_deltas.clone())),
            ),
            false => (Either::Right(reader), Either::Right(writer)),
        };
        let network = VatNetwork::new(reader, writer, side, limits.reader_options());
        let system = RpcSystem::new(Box::new(network), bootstrap);
        let disconnector = system.get_disconnector();
        let system = UntilIdle::new(system, TIME_SLICE);
        ConnectionDriver {
            system,
            disconnector,
            owner: None,
            stream,
            outbox,
            sends_deltas,
            slot: None,
        }
    }

    /// Notifies `slot` whenever the other side sends something.
    pub fn with_slot(self, slot: Rc<connection_limit::Connection>) -> ConnectionDriver {
        ConnectionDriver { slot: Some(slot), ..self }
    }

    /// Writes as many bytes as the kernel takes.
    fn flush_outbox(&self, cx: &mut Context<'_>) {
        let mut outbox = self.outbox.borrow_mut();
        while !outbox.bytes.is_empty() {
            match self.stream.poll_write(cx, &outbox.bytes[outbox.written..]) {
                Poll::Pending => {
                    let timer = outbox.stall_timer.as_mut();
                    if timer.is_none_or(|timer| timer.poll_stalled(cx).is_pending()) {
                        return;
                    }
                    outbox.fail(io::ErrorKind::TimedOut);
                }
                Poll::Ready(Ok(0)) => outbox.fail(io::ErrorKind::WriteZero),
                Poll::Ready(Ok(count)) => {
                    outbox.record_sent(count);
                    outbox.advance(count);
                }
                Poll::Ready(Err(error)) => outbox.fail(error.kind()),
            }
        }
        if outbox.failed.is_none()
            && let Poll::Ready(Err(error)) = self.stream.poll_flush(cx)
        {
            outbox.fail(error.kind());
        }
    }

    /// True if the owner has dropped the connection.
    fn is_abandoned(&mut self, cx: &mut Context<'_>) -> bool {
        self.owner.as_mut().is_some_and(|owner| Pin::new(owner).poll(cx).is_ready())
    }
}

impl Future for ConnectionDriver {
    type Output = Result<(), capnp::Error>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.get_mut();
        let mut ended = Poll::Pending;
        if this.is_abandoned(cx) {
            // The first poll fails all calls in flight. Nothing waits for the rest.
            let _ = Pin::new(&mut this.disconnector).poll(cx);
            ended = Poll::Ready(Ok(()));
        }
        if let Poll::Ready(result) = Pin::new(&mut this.system).poll(cx) {
            ended = Poll::Ready(result);
        }
        // Last attempt to send the message with the reason for the end. Nothing waits for it.
        this.flush_outbox(cx);
        let has_received = std::mem::take(&mut this.outbox.borrow_mut().has_received);
        if let Some(slot) = this.slot.as_ref().filter(|_| has_received) {
            slot.record_activity();
        }
        ended
    }
}

/// Serves `bootstrap` over `stream`, and counts the connection's messages in `memory`. The future
/// drives the connection and completes when it ends, with an error if the other side sent invalid
/// Cap'n Proto. Answers in progress are dropped with the future.
pub fn serve(
    stream: Socket,
    bootstrap: capnp::capability::Client,
    limits: Limits,
    memory: Option<Rc<ConnectionMemory>>,
) -> ConnectionDriver {
    ConnectionDriver::new(stream, Side::Server, Some(bootstrap), limits, memory)
}

/// Calling side of a connection. Dropping it ends the connection and fails the calls in flight.
#[derive(Debug)]
pub struct Connection {
    task: JoinHandle<Result<(), capnp::Error>>,
    sends_deltas: Rc<Cell<bool>>,
    /// Dropped with the connection, which notifies the task.
    _owner: oneshot::Sender<()>,
}

impl Connection {
    /// Returns the capability that the other side of `stream` offers, as a client of type `C`. Must
    /// run on a `LocalSet`.
    pub fn open<C: FromClientHook>(stream: impl Into<Socket>, limits: Limits) -> (C, Connection) {
        open_counting(stream.into(), limits, Rc::default())
    }

    /// Waits for the end of the connection, and returns the reason.
    pub async fn closed(&mut self) -> String {
        match (&mut self.task).await {
            Ok(Ok(())) => "the other side closed the connection".to_owned(),
            Ok(Err(error)) => error.to_string(),
            Err(error) => format!("the connection task failed: {error}"),
        }
    }

    /// Turns deltas on or off for all messages that have not been written yet. Both sides must
    /// [read them](Limits::reads_deltas).
    pub fn send_deltas(&self, is_on: bool) {
        self.sends_deltas.set(is_on);
    }

    /// True if the connection has ended.
    pub fn is_closed(&self) -> bool {
        self.task.is_finished()
    }
}

/// Like [`open`](Connection::open), and adds the number of bytes that arrive to `received`.
pub fn open_counting<C: FromClientHook>(
    stream: Socket,
    limits: Limits,
    received: Rc<Cell<u64>>,
) -> (C, Connection) {
    let mut driver = ConnectionDriver::new(stream, Side::Client, None, limits, None);
    driver.outbox.borrow_mut().received = received;
    let client = driver.system.inner_mut().bootstrap(Side::Server);
    let (owner, gone) = oneshot::channel();
    driver.owner = Some(gone);
    let sends_deltas = driver.sends_deltas.clone();
    (client, Connection { task: tokio::task::spawn_local(driver), sends_deltas, _owner: owner })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn large_writes_go_to_the_kernel_at_once_and_in_order() {
        let (own, mut other) = tokio::net::UnixStream::pair().unwrap();
        own.writable().await.unwrap();
        let outbox = Rc::new(RefCell::new(Outbox { limit: 8 << 20, ..Outbox::default() }));
        let stream = Rc::new(crate::Stream::Unix(own).into());
        let mut writer = Writer { stream, outbox: outbox.clone() };
        let sent = Vec::from_iter((0..4 << 20).map(|at: u32| (at % 251) as u8));
        for part in sent.chunks(50_000).flat_map(|message| [&message[..8], &message[8..]]) {
            futures::AsyncWriteExt::write_all(&mut writer, part).await.unwrap();
        }
        drop(writer);
        let mut received = Vec::new();
        tokio::io::AsyncReadExt::read_to_end(&mut other, &mut received).await.unwrap();
        let Outbox { bytes, written, .. } = outbox.take();
        assert!(!received.is_empty() && [&received, &bytes[written..]].concat() == sent);
    }

    #[test]
    fn an_outbox_stays_within_its_limit_and_preserves_order() {
        let mut outbox = Outbox { limit: 1000, ..Outbox::default() };
        let message: Vec<u8> = (0..10_000).map(|i: u32| (i % 251) as u8).collect();
        let (mut given, mut left) = (0, Vec::new());
        let mut step = 1;
        while left.len() < message.len() {
            given += outbox.push(&message[given..]);
            assert!(outbox.bytes.len() <= 1000, "{}", outbox.bytes.len());
            let waiting = outbox.bytes.len() - outbox.written;
            assert_eq!(outbox.is_full(), given < message.len(), "{waiting} bytes are queued");
            step = step * 7 % 503;
            let count = waiting.min(step);
            left.extend_from_slice(&outbox.bytes[outbox.written..outbox.written + count]);
            outbox.advance(count);
        }
        assert!(left == message);
    }
}
