//! Memory that a server holds for one connection, counted against the node's budget.
//!
//! # The problem
//! The library allocates a whole message as soon as it has read its size, and queues answers
//! without a limit. It tells nobody about either.
//!
//! # The rule
//! The reader learns the size of each message first, and passes it on only when there is room.
//! Until then the kernel holds the client back. The server hands the reservation of each answer to
//! the connection, which releases it when as many bytes have been written.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{AsyncRead, FutureExt};

use super::segment_table::{Table, WORD_BYTES, read_table};
use kvraft_net::memory_budget::{MemoryBudget, Reservation, SMALL_BYTES};
use kvraft_net::pacer::Pacer;
use kvraft_net::stall_timer::StallTimer;
use kvraft_types::limits::ledger::Class;

/// A native client may stall for any time while memory is plentiful.
const STALL_TIMEOUT: Duration = Duration::MAX;

/// Time limit for room for a message. Its own timeout cannot be read before.
const ROOM_TIMEOUT: Duration = Duration::from_secs(30);

/// Requests and unsent answers of one connection, counted against a budget.
pub struct ConnectionMemory {
    budget: Arc<MemoryBudget>,
    pacer: Pacer,
    /// Answers that are not written yet, oldest first, each with its number of bytes.
    unsent: RefCell<VecDeque<(usize, Reservation)>>,
}

impl ConnectionMemory {
    pub fn new(budget: Arc<MemoryBudget>, pacer: Pacer) -> Rc<ConnectionMemory> {
        Rc::new(ConnectionMemory { budget, pacer, unsent: RefCell::default() })
    }

    /// Keeps the reservation of an answer that is about to be returned.
    pub fn hold_until_sent(&self, answer: Reservation) {
        self.unsent.borrow_mut().push_back((answer.bytes(), answer));
    }

    pub(super) fn record_sent(&self, mut count: usize) {
        let mut unsent = self.unsent.borrow_mut();
        while let Some((left, _)) = unsent.front_mut() {
            if count < *left {
                *left -= count;
                return;
            }
            count -= *left;
            unsent.pop_front();
        }
    }

    pub(super) fn stall_timer(&self) -> StallTimer {
        StallTimer::new(Arc::clone(&self.budget), STALL_TIMEOUT)
    }
}

/// Reader that reserves room for each large message before the library sees its size.
pub(super) struct ReservingReader<R> {
    stream: R,
    memory: Rc<ConnectionMemory>,
    max_message_bytes: usize,
    /// Table of the current message's segments, and the number of its bytes that were passed on.
    table: Vec<u8>,
    passed: usize,
    /// Number of unread bytes after the table. It is `None` until the table is complete.
    unread: Option<usize>,
    awaited_room: Option<BoxFuture<'static, Option<Reservation>>>,
    room: Option<Reservation>,
    stall_timer: StallTimer,
}

impl<R: AsyncRead + Unpin> ReservingReader<R> {
    pub fn new(stream: R, memory: Rc<ConnectionMemory>, max_message_bytes: usize) -> Self {
        ReservingReader {
            stream,
            stall_timer: memory.stall_timer(),
            memory,
            max_message_bytes,
            table: Vec::new(),
            passed: 0,
            unread: None,
            awaited_room: None,
            room: None,
        }
    }

    /// Reads the table, and returns the size of the segments. Returns zero for a table that is
    /// incomplete at the end of the stream or too long, which the library then rejects.
    fn poll_table(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        loop {
            let missing = match read_table(&self.table) {
                Table::Lacks(bytes) => bytes,
                Table::Whole { message_bytes } => {
                    return Poll::Ready(Ok(message_bytes - self.table.len()));
                }
                Table::TooLong => return Poll::Ready(Ok(0)),
            };
            let mut word = [0; WORD_BYTES];
            let word = &mut word[..missing.min(WORD_BYTES)];
            match ready!(Pin::new(&mut self.stream).poll_read(cx, word))? {
                0 => return Poll::Ready(Ok(0)),
                count => self.table.extend_from_slice(&word[..count]),
            }
        }
    }

    /// Waits until the next message may be read, and returns the size of its segments.
    fn poll_message(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let bytes = ready!(self.poll_table(cx))?;
        if (SMALL_BYTES..=self.max_message_bytes).contains(&bytes) {
            let room = self.awaited_room.get_or_insert_with(|| {
                let nothing = self.memory.budget.nothing(Class::Large);
                let pacer = self.memory.pacer.clone();
                async move {
                    // The server copies the request out of its message.
                    let room = nothing.exchange(2 * bytes, ROOM_TIMEOUT).await;
                    pacer.turn(bytes).await;
                    room
                }
                .boxed()
            });
            self.room = Some(ready!(room.poll_unpin(cx)).ok_or(io::ErrorKind::TimedOut)?);
            self.awaited_room = None;
        }
        Poll::Ready(Ok(bytes))
    }
}

impl<R: AsyncRead + Unpin> AsyncRead for ReservingReader<R> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        to: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        if this.unread == Some(0) && this.passed == this.table.len() {
            this.table.clear();
            this.passed = 0;
            this.unread = None;
            this.room = None;
        }
        let unread = match this.unread {
            Some(unread) => unread,
            None => {
                let bytes = ready!(this.poll_message(cx))?;
                *this.unread.insert(bytes)
            }
        };
        if this.passed < this.table.len() {
            let count = io::Read::read(&mut &this.table[this.passed..], to)?;
            this.passed += count;
            return Poll::Ready(Ok(count));
        }
        if unread == 0 {
            return Poll::Ready(Ok(0));
        }
        let wanted = to.len().min(unread);
        match Pin::new(&mut this.stream).poll_read(cx, &mut to[..wanted])? {
            Poll::Ready(count) => {
                this.unread = Some(unread - count);
                this.stall_timer.record_progress();
                Poll::Ready(Ok(count))
            }
            Poll::Pending if this.room.is_none() => Poll::Pending,
            Poll::Pending => {
                this.stall_timer.poll_stalled(cx).map(|()| Err(io::ErrorKind::TimedOut.into()))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use capnp::message::{Builder, HeapAllocator};
    use futures::AsyncReadExt;

    use super::*;

    /// Returns a serialized message of several segments.
    fn message(bytes: u32) -> Vec<u8> {
        let mut message = Builder::new(HeapAllocator::new().first_segment_words(1));
        message.initn_root::<capnp::data::Builder<'_>>(bytes).fill(7);
        capnp::serialize::write_message_to_words(&message)
    }

    #[tokio::test]
    async fn a_large_message_is_read_only_when_there_is_room() {
        let budget = MemoryBudget::new(1 << 20);
        let other = [0; 2].map(|_| budget.try_hold(Class::Large, 1 << 20).unwrap());
        let memory = ConnectionMemory::new(Arc::clone(&budget), Pacer::default());
        let (small, large) = (message(10), message(200 << 10));
        let sent = [&small[..], &large, &small].concat();
        let mut reader = ReservingReader::new(&sent[..], memory, 4 << 20);
        let mut received = Vec::new();
        assert!(reader.read_to_end(&mut received).now_or_never().is_none());
        assert_eq!(received, small);
        drop(other);
        reader.read_to_end(&mut received).await.unwrap();
        assert!(received == sent);
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn an_answer_is_released_with_its_last_byte() {
        let budget = MemoryBudget::new(1 << 20);
        let memory = ConnectionMemory::new(Arc::clone(&budget), Pacer::default());
        for bytes in [100, 50] {
            memory.hold_until_sent(budget.try_hold(Class::Modest, bytes).unwrap());
        }
        let used = [99, 2, 49].map(|count| {
            memory.record_sent(count);
            budget.used()
        });
        assert_eq!(used, [150, 50, 0]);
    }
}
