//! Watches, and the queue that the watches of a feed share.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;

use tokio::sync::Notify;

use super::event::EventList;
use super::range::{EventFilter, KeyRange};
use kvraft_kv::store::Position;
use kvraft_types::Revision;
use kvraft_types::limits::Limits;

/// Source of a watch's changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncState {
    /// The hub, as the changes happen.
    Synced,
    /// The history, until the watch has caught up.
    Behind,
    /// None, because the watch has ended.
    Removed,
}

/// A single watch.
pub struct Watcher {
    /// Unique number. Unlike a client's ID, the node never uses it again.
    pub number: u64,
    pub range: KeyRange,
    pub event_filter: EventFilter,
    pub queue: Rc<FeedQueue>,
    pub sync_state: Cell<SyncState>,
    /// Position of the first change that was neither sent nor queued.
    pub next: Cell<Position>,
    /// Number of this watch's batches in the queue.
    pub queued: Cell<usize>,
}

/// Changes of one revision for one watch.
pub struct Batch {
    pub watch: Rc<Watcher>,
    pub events: Arc<EventList>,
    /// Bytes that the queue counts for this batch.
    bytes: usize,
}

/// Queue of changes for one client, or for one service inside the node.
#[derive(Default)]
pub struct FeedQueue {
    queue: RefCell<VecDeque<Batch>>,
    bytes: Cell<usize>,
    newest: Cell<Revision>,
    pub watches: Cell<usize>,
    /// Watches that have to catch up, in the order of their turns.
    pub behind: RefCell<VecDeque<Rc<Watcher>>>,
    /// Notified when new changes wait.
    pub wakeup: Notify,
}

/// Each watch adds this fraction of its queue's capacity. If many watches have the same key, each
/// of them thus has room for its changes.
const WATCH_DIVISOR: usize = 32;

impl FeedQueue {
    pub fn is_empty(&self) -> bool {
        self.queue.borrow().is_empty()
    }

    /// Adds changes to the queue. Returns false if it is full. `bytes` is the size of all changes
    /// of this revision that concern any watch: a value counts once, however many those are.
    pub fn push(
        &self,
        watch: &Rc<Watcher>,
        revision: Revision,
        events: Arc<EventList>,
        bytes: usize,
        limits: &Limits,
    ) -> bool {
        let mut queue = self.queue.borrow_mut();
        let is_counted = !queue.is_empty() && self.newest.get() == revision;
        let bytes = if is_counted { 0 } else { bytes };
        let batches = limits.watch_queue_batches;
        let capacity = batches + batches.div_ceil(WATCH_DIVISOR) * self.watches.get();
        let is_too_much = !is_counted && self.bytes.get() >= limits.watch_queue_bytes;
        if queue.len() >= capacity || is_too_much {
            return false;
        }
        self.newest.set(revision);
        self.bytes.set(self.bytes.get() + bytes);
        watch.queued.set(watch.queued.get() + 1);
        queue.push_back(Batch { watch: Rc::clone(watch), events, bytes });
        self.wakeup.notify_one();
        true
    }

    /// Removes and returns the oldest batch.
    pub fn pop(&self) -> Option<Batch> {
        let batch = self.queue.borrow_mut().pop_front()?;
        self.bytes.set(self.bytes.get() - batch.bytes);
        assert!(!self.is_empty() || self.bytes.get() == 0, "an empty queue counts no bytes");
        batch.watch.queued.set(batch.watch.queued.get() - 1);
        Some(batch)
    }

    /// Discards everything that waits.
    pub fn clear(&self) {
        self.queue.take();
        self.behind.take();
    }
}
