//! Feeds: the watches of one client's stream, or of one service inside the node.
//!
//! A feed has any number of watches. Changes from the hub wait in one queue of limited size. If the
//! queue has no room for a watch, the watch falls behind. A new watch that begins in the past is
//! behind from the start. A watch that is behind reads the history in pieces, one whenever the
//! owner of the feed asks for more, and only after everything that it has in the queue. It
//! therefore loses, repeats and reorders nothing. When it has read the whole history, it is synced,
//! and the hub delivers its next changes.

use std::collections::BTreeMap;
use std::rc::Rc;

use tokio::sync::OwnedSemaphorePermit;

use super::hub::{Hub, NoWatch};
use super::range::{KeyRange, Wants};
use super::watcher::{Changes, Outlet, Place, Watcher, bytes_of};
use crate::kv::version::KEYS_HAVE_A_PAST;
use crate::kv::{Change, Machine};
use crate::types::Revision;

/// Number of changes that one step reads from the history.
const PIECE: usize = 1000;

/// Maximum number of revisions in a message to a watch that catches up. Same as in etcd.
const REVISIONS: usize = 1000;
/// Size at which such a message is complete. Even with the replaced versions, and with a last
/// revision of the maximum request size, it is smaller than many gRPC clients accept (4 MiB).
const BYTES: usize = 512 << 10;

/// Watches of one owner. Dropping the feed ends them.
pub struct Feed {
    hub: Rc<Hub>,
    outlet: Rc<Outlet>,
    watches: BTreeMap<u64, Rc<Watcher>>,
    /// Next message to the first watch that is behind.
    gathering: Gathering,
    /// True if the watches that are behind come next.
    is_their_turn: bool,
}

#[derive(Default)]
struct Gathering {
    changes: Vec<Rc<Change>>,
    revisions: usize,
    bytes: usize,
}

/// Next output of a feed.
pub enum Next {
    /// Whole revisions for one watch.
    Events { watch: u64, changes: Changes },
    /// End of the watch, because its next change is compacted.
    Compacted { watch: u64, at: Revision },
    /// Nothing yet, but the next call makes progress. Other tasks should run before it.
    Later,
    /// Nothing until the hub wakes the feed.
    Nothing,
}

/// Result of reading a piece of the history.
enum Piece {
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
            outlet: Rc::default(),
            watches: BTreeMap::new(),
            gathering: Gathering::default(),
            is_their_turn: false,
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
        wants: Wants,
        from: Option<Revision>,
    ) -> Result<(u64, Revision), NoWatch> {
        let look =
            |machine: &Machine| (machine.version(), machine.revision(), machine.told_revision());
        let (version, now, told) = self.hub.peek(look).ok_or(NoWatch::Repairing)?;
        if version < KEYS_HAVE_A_PAST {
            return Err(NoWatch::NoHistory);
        }
        let from = from.unwrap_or(Revision(now.0 + 1));
        let watch = self.hub.add(&self.outlet, range, wants, from, told)?;
        let number = watch.number;
        self.watches.insert(number, watch);
        Ok((number, now))
    }

    /// Ends a watch and discards its changes. Returns false if it does not exist.
    pub fn cancel(&mut self, watch: u64) -> bool {
        let Some(watch) = self.watches.remove(&watch) else { return false };
        let is_first = self.outlet.behind.borrow().front().map(|it| it.number);
        if is_first == Some(watch.number) {
            self.gathering = Gathering::default();
        }
        self.hub.remove(&watch);
        true
    }

    /// Waits until there is something to deliver.
    pub async fn rings(&self) {
        self.outlet.bell.notified().await;
    }

    /// True if changes are queued or a watch is behind.
    pub fn has_more(&self) -> bool {
        !self.outlet.is_empty() || !self.outlet.behind.borrow().is_empty()
    }

    /// Returns the watch that reads the history next, or `None` if the queue comes first.
    fn reader(&self) -> Option<Rc<Watcher>> {
        // The first watch that is behind may still have changes in the queue.
        let behind = self.outlet.behind.borrow();
        let ready = behind.front().filter(|watch| watch.queued.get() == 0);
        ready.filter(|_| self.is_their_turn || self.outlet.is_empty()).cloned()
    }

    /// Waits until [`Feed::next`] may be called. Reading the history requires a permit, which the
    /// caller keeps until other tasks have run.
    pub async fn leave(&self) -> Option<OwnedSemaphorePermit> {
        match self.reader() {
            Some(_) => self.hub.leave_to_read().await,
            None => None,
        }
    }

    /// Returns the next output. Takes a bounded time.
    pub fn next(&mut self) -> Next {
        let reader = self.reader();
        self.is_their_turn = !self.is_their_turn;
        match reader {
            Some(watch) => self.catch_up(&watch),
            None => self.take_queued(),
        }
    }

    fn take_queued(&mut self) -> Next {
        let Some(batch) = self.outlet.pop() else { return Next::Nothing };
        match batch.watch.place.get() {
            Place::Gone => Next::Later,
            _ => Next::Events { watch: batch.watch.number, changes: batch.changes },
        }
    }

    /// Reads a piece of the history for the first watch that is behind.
    fn catch_up(&mut self, watch: &Rc<Watcher>) -> Next {
        let (number, gathering) = (watch.number, &mut self.gathering);
        let Some(piece) = self.hub.peek(|machine| gathering.read(machine, watch)) else {
            return Next::Nothing;
        };
        match piece {
            Piece::Compacted(at) => {
                self.cancel(number);
                return Next::Compacted { watch: number, at };
            }
            // The watches take turns, but a watch with an incomplete message continues.
            Piece::More if !self.gathering.changes.is_empty() => return Next::Later,
            Piece::More | Piece::Full => self.outlet.behind.borrow_mut().rotate_left(1),
            Piece::End(now) => {
                self.outlet.behind.borrow_mut().pop_front();
                self.hub.has_caught_up(watch, now);
            }
        }
        let Gathering { changes, .. } = std::mem::take(&mut self.gathering);
        match changes.is_empty() {
            true => Next::Later,
            false => Next::Events { watch: number, changes: changes.into() },
        }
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
        let is_synced = watch.place.get() == Place::Synced && watch.queued.get() == 0;
        (is_synced && watch.next.get().0.0 <= done.0 + 1).then_some(done)
    }

    pub fn is_empty(&self) -> bool {
        self.watches.is_empty()
    }
}

impl Drop for Feed {
    fn drop(&mut self) {
        // Removes all watches that are behind at once, instead of searching the queue for each.
        let behind = self.outlet.behind.take();
        self.watches.values().for_each(|watch| self.hub.remove(watch));
        drop(behind);
        self.outlet.clear();
        self.hub.feed_closed();
    }
}

impl Gathering {
    /// Reads a piece of the history, from the position of the watch on.
    fn read(&mut self, machine: &Machine, watch: &Watcher) -> Piece {
        let (revision, sub) = watch.next.get();
        let Ok(changes) = machine.changes_from(revision, sub) else {
            return Piece::Compacted(machine.compacted_revision());
        };
        let mut current = revision;
        for (number, change) in changes.enumerate() {
            let at = (change.item.mod_revision, change.sub);
            let is_boundary = at.0 > current || at.1 == 0;
            if is_boundary && (self.revisions >= REVISIONS || self.bytes >= BYTES) {
                return Piece::Full;
            }
            if number == PIECE {
                return Piece::More;
            }
            current = at.0;
            watch.next.set((at.0, at.1 + 1));
            if watch.wants.takes(&change) && watch.range.contains(&change.item.key) {
                let last = self.changes.last().map(|last| last.item.mod_revision);
                self.revisions += usize::from(last != Some(at.0));
                self.bytes += bytes_of(&change);
                self.changes.push(Rc::new(change));
            }
        }
        Piece::End(machine.told_revision())
    }
}
