//! Queue of records, and the thread that writes them.

use std::collections::VecDeque;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kvraft_host::node_files::ring::Ring;
use kvraft_host::node_files::spool::{Mark, Part, Spool};

/// Maximum number of waiting bytes. A whole file with its checkpoint fits.
const MAX_QUEUED_BYTES: usize = 64 << 20;

/// Number of waiting bytes from which on they are written at once.
const FLUSH_BYTES: usize = 1 << 20;

/// Interval between two writes, unless [`FLUSH_BYTES`] bytes are waiting.
const FLUSH_INTERVAL: Duration = Duration::from_millis(200);

/// Queue between the node's thread and the writing thread.
#[derive(Debug, Default)]
pub struct WriteQueue {
    queue: Mutex<QueueState>,
    /// Signals that many bytes are waiting, or that the queue is closed.
    wakeup: Condvar,
}

#[derive(Debug, Default)]
struct QueueState {
    parts: VecDeque<Part>,
    /// Number of the last part passed to the queue. One element of `parts` may combine several.
    sequence: u64,
    bytes: usize,
    /// Buffer that was written and is reused, because new memory would cost more than the data
    /// copied into it.
    spare: Vec<u8>,
    /// The last write failed, so the queue accepts nothing for a while.
    failed: bool,
    closed: bool,
    /// A file has received its first records. They are written at once, so that a reader finds them
    /// soon.
    begun: bool,
}

/// Parts that the thread takes at once.
struct PartBatch {
    parts: VecDeque<Part>,
    /// Number of the last part passed to the queue, counted from 1.
    sequence: u64,
}

impl WriteQueue {
    fn queue(&self) -> MutexGuard<'_, QueueState> {
        // If a thread panicked while it held the lock, the queue is still consistent, because
        // nothing panics between two parts.
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// True if a new file can begin and has room for further records. Otherwise the file would end
    /// at once.
    pub fn has_room(&self) -> bool {
        let queue = self.queue();
        !queue.failed && queue.bytes <= MAX_QUEUED_BYTES / 2
    }

    /// Adds part `sequence`, which begins a new file with `header`.
    pub fn begin(&self, sequence: u64, header: Vec<u8>) {
        let mut queue = self.queue();
        queue.sequence = sequence;
        queue.parts.push_back(Part::Begin(header));
    }

    /// Adds part `sequence`, which consists of complete records of the current file. Returns false
    /// if the queue cannot accept it. The current file then ends.
    pub fn push(&self, sequence: u64, records: &[u8]) -> bool {
        let mut queue = self.queue();
        if queue.failed || queue.bytes + records.len() > MAX_QUEUED_BYTES {
            return false;
        }
        queue.sequence = sequence;
        let before = queue.bytes;
        queue.bytes += records.len();
        match queue.parts.back_mut() {
            Some(Part::Records(waiting)) => waiting.extend_from_slice(records),
            last => {
                let begins = matches!(last, Some(Part::Begin(_)));
                queue.begun |= begins;
                let mut waiting = std::mem::take(&mut queue.spare);
                waiting.extend_from_slice(records);
                queue.parts.push_back(Part::Records(waiting));
            }
        }
        let should_flush = queue.begun || (before < FLUSH_BYTES && queue.bytes >= FLUSH_BYTES);
        drop(queue);
        if should_flush {
            self.wakeup.notify_one();
        }
        true
    }

    /// Closes the queue, which then gets no further parts.
    pub fn close(&self) {
        self.queue().closed = true;
        self.wakeup.notify_one();
    }

    /// Waits for a short time or for many bytes. Returns `None` after the queue was closed and
    /// emptied.
    fn take(&self) -> Option<PartBatch> {
        let few =
            |queue: &mut QueueState| queue.bytes < FLUSH_BYTES && !queue.closed && !queue.begun;
        loop {
            let waited = self.wakeup.wait_timeout_while(self.queue(), FLUSH_INTERVAL, few);
            let (mut queue, _) = waited.unwrap_or_else(PoisonError::into_inner);
            queue.bytes = 0;
            queue.begun = false;
            let parts = std::mem::take(&mut queue.parts);
            match (parts.is_empty(), queue.closed) {
                (false, _) => return Some(PartBatch { parts, sequence: queue.sequence }),
                (true, true) => return None,
                (true, false) => {}
            }
        }
    }

    /// Keeps a written buffer for reuse.
    fn recycle(&self, mut written: Vec<u8>) {
        if written.capacity() <= 2 * FLUSH_BYTES {
            written.clear();
            self.queue().spare = written;
        }
    }

    /// Discards all waiting parts, and accepts no new ones for the duration of `retry`.
    fn fail(&self, retry: Duration) {
        let mut queue = self.queue();
        queue.failed = true;
        queue.parts.clear();
        queue.bytes = 0;
        let waited = self.wakeup.wait_timeout_while(queue, retry, |queue| !queue.closed);
        let (mut queue, _) = waited.unwrap_or_else(PoisonError::into_inner);
        queue.failed = false;
    }
}

/// Writes the waiting parts to `ring` until the queue is closed. After a failure, it tries again
/// with a delay of `retry`. `spool` is informed how far the recording is complete. Returns true if
/// everything was written.
pub fn write(waiting: &WriteQueue, mut ring: Ring, retry: Duration, spool: Option<&Spool>) -> bool {
    let mut failed = false;
    while let Some(PartBatch { parts, sequence }) = waiting.take() {
        let mut write = |part| match part {
            Part::Begin(header) => ring.begin(&header),
            Part::Records(records) => {
                ring.write(&records)?;
                waiting.recycle(records);
                Ok(())
            }
        };
        let written = parts.into_iter().try_for_each(&mut write);
        if let (Ok(()), Some(spool), Some((file, length))) = (&written, spool, ring.position()) {
            spool.mark(Mark { file, length, sequence });
            spool.prepare();
        }
        match written {
            Ok(()) if failed => {
                failed = false;
                tracing::info!("recording resumed; the new file shows how many steps are missing");
            }
            Ok(()) => {}
            Err(error) => {
                if !failed {
                    tracing::warn!(
                        "recording paused: cannot write {}: {error}; retrying every {retry:?}",
                        ring.directory().display()
                    );
                }
                failed = true;
                ring.give_up();
                waiting.fail(retry);
            }
        }
    }
    !failed
}
