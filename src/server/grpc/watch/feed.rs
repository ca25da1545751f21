//! Feeds: the watches of one client's stream, or of one service inside the node.
//!
//! A feed has any number of watches. Changes from the hub wait in one queue of limited size. If the
//! queue has no room for a watch, the watch falls behind. A new watch that begins in the past is
//! behind from the start. A watch that is behind reads the history in pieces, one whenever the
//! owner of the feed asks for more, and only after everything that it has in the queue. It
//! therefore loses, repeats and reorders nothing. When it has read the whole history, it is synced,
//! and the hub delivers its next changes.
//!
//! If the budget has no room for the changes that a watch has read, it drops them, waits for twice
//! as much room, and reads them again. Watches that kept their halves could wait for each other.
//! One that has waited too long goes to the end of the queue, so that it holds up no others. The
//! feed delivers its queue meanwhile, because those changes may have the room that it waits for.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;

use super::event::{Event, EventBuffer, EventList, bytes_of, replaced_by};
use super::hub::{Hub, WatchRefusal};
use super::range::{EventFilter, KeyRange};
use super::watcher::{FeedQueue, SyncState, Watcher};
use crate::call::TIMEOUT;
use kvraft_kv::store::{HistoryIndex, Position};
use kvraft_kv::version::HISTORY_VERSION;
use kvraft_kv::{StateMachine, enabled_bug};
use kvraft_net::memory_budget::Reservation;
use kvraft_net::pacer::ROUND_BYTES;
use kvraft_types::Revision;
use kvraft_types::known_bugs::StoreBug;
use kvraft_types::limits::ledger::Class;

/// Maximum number of revisions in a message to a watch that catches up. Same as in etcd.
const MAX_BATCH_REVISIONS: usize = 1000;
/// Size at which such a message is complete. Even with the replaced versions, and with a last
/// revision of the maximum request size, it is smaller than many gRPC clients accept (4 MiB).
const MAX_BATCH_BYTES: usize = 512 << 10;

/// Watches of one owner. Dropping the feed ends them.
pub struct Feed {
    hub: Rc<Hub>,
    queue: Rc<FeedQueue>,
    watches: BTreeMap<u64, Rc<Watcher>>,
    /// Next message to the first watch that is behind.
    catch_up_batch: CatchUpBatch,
    /// True if the watches that are behind come next.
    prefer_catch_up: bool,
}

#[derive(Default)]
struct CatchUpBatch {
    events: EventBuffer,
    /// Position of the first event.
    start: Option<Position>,
    revisions: usize,
    /// Memory of the changes, and of the versions that they replace.
    bytes: usize,
    previous_bytes: usize,
    memory: Option<Reservation>,
    /// Room for the next attempt, after one has had none.
    awaited_memory: Option<BoxFuture<'static, Option<Reservation>>>,
}

/// Next output of a feed.
pub enum FeedOutput {
    /// Whole revisions for one watch.
    Events { watch: u64, events: Arc<EventList> },
    /// End of the watch, because its next change is compacted.
    Compacted { watch: u64, at: Revision },
    /// Nothing yet, but the next call makes progress. Other tasks should run before it.
    Later,
    /// Nothing until the hub wakes the feed.
    Nothing,
}

/// Result of reading a piece of the history.
enum HistoryRead {
    Compacted(Revision),
    /// The message is full.
    Full,
    /// The history has more changes.
    More,
    /// End of the history, at this revision of the machine.
    End(Revision),
}

impl Feed {
    pub fn new(hub: &Rc<Hub>) -> Feed {
        hub.feed_opened();
        Feed {
            hub: Rc::clone(hub),
            queue: Rc::default(),
            watches: BTreeMap::new(),
            catch_up_batch: CatchUpBatch::default(),
            prefer_catch_up: false,
        }
    }

    /// Watches a range from a revision on, which may be in the future, or from now on if there is
    /// none. Returns the number of the watch and the revision of the machine.
    ///
    /// # Errors
    /// The node has too many watches, or no history to watch.
    pub fn watch(
        &mut self,
        range: KeyRange,
        event_filter: EventFilter,
        from: Option<Revision>,
    ) -> Result<(u64, Revision), WatchRefusal> {
        let look = |machine: &StateMachine| {
            (machine.version(), machine.revision(), machine.watchable_revision())
        };
        let (version, now, published) = self.hub.peek(look).ok_or(WatchRefusal::Repairing)?;
        if version < HISTORY_VERSION {
            return Err(WatchRefusal::NoHistory);
        }
        let from = from.unwrap_or(Revision(now.0 + 1));
        let watch = self.hub.add(&self.queue, range, event_filter, from, published)?;
        let number = watch.number;
        self.watches.insert(number, watch);
        Ok((number, now))
    }

    /// Ends a watch and discards its changes. Returns false if it does not exist.
    pub fn cancel(&mut self, watch: u64) -> bool {
        let Some(watch) = self.watches.remove(&watch) else { return false };
        let is_first = self.queue.behind.borrow().front().map(|it| it.number);
        if is_first == Some(watch.number) {
            self.catch_up_batch = CatchUpBatch::default();
        }
        self.hub.remove(&watch);
        true
    }

    /// Returns the number and range of each watch.
    pub fn ranges(&self) -> impl Iterator<Item = (u64, &KeyRange)> {
        self.watches.iter().map(|(number, watch)| (*number, &watch.range))
    }

    /// Waits until there is something to deliver.
    pub async fn notified(&self) {
        self.queue.wakeup.notified().await;
    }

    /// True if changes are queued or a watch is behind.
    pub fn has_more(&self) -> bool {
        !self.queue.is_empty() || !self.queue.behind.borrow().is_empty()
    }

    /// Returns the watch that reads the history next, or `None` if the queue comes first.
    fn reader(&self) -> Option<Rc<Watcher>> {
        // The first watch that is behind may still have changes in the queue.
        let behind = self.queue.behind.borrow();
        let ready = behind.front().filter(|watch| watch.queued.get() == 0);
        ready.filter(|_| self.prefer_catch_up || self.queue.is_empty()).cloned()
    }

    pub fn reads_history_next(&self) -> bool {
        self.reader().is_some()
    }

    /// Waits until [`Feed::next`] may be called. Reading the history needs a turn, and memory.
    pub async fn wait_for_turn(&mut self) {
        if !self.reads_history_next() {
            return;
        }
        if let Some(memory) = &mut self.catch_up_batch.awaited_memory {
            let queued = async {
                while self.queue.is_empty() {
                    self.queue.wakeup.notified().await;
                }
            };
            self.catch_up_batch.memory = tokio::select! {
                biased;
                granted = memory => granted,
                () = queued => return,
            };
            self.catch_up_batch.awaited_memory = None;
        }
        self.hub.pacer.turn(ROUND_BYTES).await;
    }

    fn lacks_memory(&mut self) -> bool {
        let batch = &mut self.catch_up_batch;
        if let Some(granted) = batch.awaited_memory.as_mut().and_then(FutureExt::now_or_never) {
            *batch = CatchUpBatch { memory: granted, ..CatchUpBatch::default() };
        }
        batch.awaited_memory.is_some()
    }

    /// Returns the next output. Takes a bounded time.
    pub fn next(&mut self) -> FeedOutput {
        let reader = self.reader().filter(|_| self.queue.is_empty() || !self.lacks_memory());
        self.prefer_catch_up = !self.prefer_catch_up;
        match reader {
            Some(watch) => self.catch_up(&watch),
            None => self.take_queued(),
        }
    }

    fn take_queued(&mut self) -> FeedOutput {
        let Some(batch) = self.queue.pop() else { return FeedOutput::Nothing };
        match batch.watch.sync_state.get() {
            SyncState::Removed => FeedOutput::Later,
            _ => FeedOutput::Events { watch: batch.watch.number, events: batch.events },
        }
    }

    /// Reads a piece of the history for the first watch that is behind.
    fn catch_up(&mut self, watch: &Rc<Watcher>) -> FeedOutput {
        assert_eq!(watch.sync_state.get(), SyncState::Behind, "a watch has one source at a time");
        assert_eq!(watch.queued.get(), 0, "the history must not overtake the queue");
        let number = watch.number;
        let catch_up_batch = &mut self.catch_up_batch;
        let history = &self.hub.history;
        let read = |machine: &_| catch_up_batch.read(machine, &mut history.borrow_mut(), watch);
        let Some(piece) = self.hub.peek(read) else { return FeedOutput::Nothing };
        if !matches!(piece, HistoryRead::Compacted(_)) && !self.reserve_or_restart(watch) {
            return FeedOutput::Later;
        }
        match piece {
            HistoryRead::Compacted(at) => {
                self.cancel(number);
                return FeedOutput::Compacted { watch: number, at };
            }
            // The watches take turns, but a watch with an incomplete message continues.
            HistoryRead::More if self.catch_up_batch.start.is_some() => {
                return FeedOutput::Later;
            }
            HistoryRead::More | HistoryRead::Full => self.queue.behind.borrow_mut().rotate_left(1),
            HistoryRead::End(now) => {
                self.queue.behind.borrow_mut().pop_front();
                self.hub.mark_synced(watch, now);
            }
        }
        let batch = std::mem::take(&mut self.catch_up_batch);
        let Some(mut memory) = batch.memory.filter(|_| batch.start.is_some()) else {
            return FeedOutput::Later;
        };
        memory.shrink(batch.bytes + batch.previous_bytes);
        FeedOutput::Events { watch: number, events: batch.events.finish(Arc::new(memory)) }
    }

    /// Reserves memory for the changes that `watch` has read. Returns false if it must read them
    /// again.
    fn reserve_or_restart(&mut self, watch: &Watcher) -> bool {
        let batch = &mut self.catch_up_batch;
        let Some(start) = batch.start else { return true };
        let bytes = batch.bytes + batch.previous_bytes;
        let budget = &self.hub.budget;
        if batch.memory.get_or_insert_with(|| budget.nothing(Class::Output)).try_grow(bytes) {
            return true;
        }
        watch.next.set(start);
        let awaited_memory =
            Some(budget.nothing(Class::Large).exchange(2 * bytes, TIMEOUT).boxed());
        *batch = CatchUpBatch { awaited_memory, ..CatchUpBatch::default() };
        false
    }

    /// Returns the revision up to which all watches have received everything, or `None` if a known
    /// change is still to be delivered. A watch that begins at a future revision has not caught up:
    /// its client would continue from the returned revision, and thus begin too early.
    pub fn caught_up(&self) -> Option<Revision> {
        let done = self.hub.done();
        let is_here = |watch: &Rc<Watcher>| watch.next.get().0.0 <= done.0 + 1;
        (!self.has_more() && self.watches.values().all(is_here)).then_some(done)
    }

    /// Returns the same revision for a single watch.
    pub fn has_caught_up(&self, watch: u64) -> Option<Revision> {
        let (watch, done) = (self.watches.get(&watch)?, self.hub.done());
        let is_synced = watch.sync_state.get() == SyncState::Synced && watch.queued.get() == 0;
        (is_synced && watch.next.get().0.0 <= done.0 + 1).then_some(done)
    }

    pub fn is_empty(&self) -> bool {
        self.watches.is_empty()
    }
}

impl Drop for Feed {
    fn drop(&mut self) {
        // Removes all watches that are behind at once, instead of searching the queue for each.
        let behind = self.queue.behind.take();
        self.watches.values().for_each(|watch| self.hub.remove(watch));
        drop(behind);
        self.queue.clear();
        self.hub.feed_closed();
    }
}

impl CatchUpBatch {
    /// Reads a piece of the history, from the position of the watch on.
    fn read(
        &mut self,
        machine: &StateMachine,
        history: &mut HistoryIndex,
        watch: &Watcher,
    ) -> HistoryRead {
        let store = machine.store();
        let from = watch.next.get();
        let Ok(found) = history.search(store, from, watch.range.bounds()) else {
            return HistoryRead::Compacted(machine.compacted_revision());
        };
        if machine.lacks_changes_at(from.0) {
            return HistoryRead::Compacted(Revision(from.0.0 + 1));
        }
        let loses_deletions = enabled_bug(machine).is(StoreBug::EventLostAtCompaction);
        let filter = watch.event_filter;
        for change in found.changes {
            let (revision, _) = change.at;
            let is_lost = loses_deletions && revision == machine.compacted_revision();
            if !filter.accepts(change.is_deletion()) || is_lost && change.is_deletion() {
                continue;
            }
            if self.events.last().map(Event::revision) != Some(revision) {
                if self.revisions >= MAX_BATCH_REVISIONS || self.bytes >= MAX_BATCH_BYTES {
                    watch.next.set(change.at);
                    return HistoryRead::Full;
                }
                self.revisions += 1;
            }
            let previous = filter.previous.then(|| replaced_by(store, change)).flatten();
            let event = Event::new(change, previous);
            self.start.get_or_insert(change.at);
            self.bytes += event.bytes();
            self.previous_bytes += previous.map_or(0, bytes_of);
            self.events.push(event);
        }
        let Some(next) = found.next else { return HistoryRead::End(machine.watchable_revision()) };
        watch.next.set(next);
        HistoryRead::More
    }
}
