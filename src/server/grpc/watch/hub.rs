//! Hub, which delivers the changes of the state machine to all watches of a thread.
//!
//! It works in small steps, each in its own turn of the event loop. However many watches there are,
//! they block the event loop for no longer than one step: by default 256 changes examined, as many
//! streams woken, or 2,048 batches for streams that are awake. (Finding the groups of one change is
//! part of one step, however many distinct ranges contain its key.)

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;

use super::gathering::{Gathering, GroupEvents};
use super::index::Index;
use super::range::{EventFilter, KeyRange};
use super::totals::{HubStats, Totals};
use super::watcher::{FeedQueue, SyncState, Watcher};
use kvraft_kv::store::{HistoryIndex, Position};
use kvraft_kv::{StateMachine, enabled_bug};
use kvraft_net::memory_budget::MemoryBudget;
use kvraft_net::pacer::Pacer;
use kvraft_net::sync::lock;
use kvraft_types::Revision;
use kvraft_types::known_bugs::StoreBug;
use kvraft_types::limits::Limits;

/// While the budget is tight, a queue holds only this fraction of its bytes.
const TIGHT_DIVISOR: usize = 128;

/// Work of examining a change, and of waking a stream. Further batches leave with the same write.
const CHANGE_COST: usize = 8;
const WAKE_COST: usize = 8;

/// Source of the changes.
pub trait Source {
    /// Calls `look` with the current state machine. Does nothing while the node repairs its log,
    /// because there is no state machine then.
    fn look(&self, look: &mut dyn FnMut(&StateMachine));
}

/// Options of a hub.
#[derive(Clone, Copy, Debug)]
pub struct HubOptions {
    /// Maximum number of watches.
    pub watches: usize,
    /// Interval between progress notifications to an idle watch that requested them. Up to a tenth
    /// is added, so that streams opened together after a restart do not send at the same time.
    pub progress: Duration,
}

impl Default for HubOptions {
    fn default() -> HubOptions {
        let progress = Duration::from_secs(600);
        HubOptions { watches: Limits::DEFAULT.watches, progress }
    }
}

/// Reason why a watch cannot be created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WatchRefusal {
    #[error("this node has reached its watch limit")]
    TooMany,
    #[error("this node is repairing its log")]
    Repairing,
    #[error("the state machine keeps no history yet")]
    NoHistory,
}

/// Delivers the changes of the state machine to all watches of a thread.
pub struct Hub {
    source: Rc<dyn Source>,
    options: HubOptions,
    state: RefCell<HubState>,
    /// Revision of the machine when its last change was reported.
    last_revision: Cell<Revision>,
    wakeup: Notify,
    idle: Notify,
    /// Generation of the users and roles when it was last reported.
    last_rights: Cell<(u64, bool)>,
    rights_changed: Notify,
    pub(super) history: RefCell<HistoryIndex>,
    pub(crate) budget: Arc<MemoryBudget>,
    /// Turns to read the history.
    pub(super) pacer: Pacer,
    /// Number of feeds of this hub, and the signal that one has opened.
    feeds: Cell<u64>,
    opened: Notify,
    totals: Arc<Mutex<Totals>>,
}

#[derive(Default)]
struct HubState {
    /// Synced watches.
    index: Index<Watcher>,
    last_number: u64,
    /// Position of the next change to examine.
    at: Position,
    /// Revision up to which everything was delivered.
    done: Revision,
    gathered: Gathering,
    delivery: Option<Delivery>,
}

/// Whole revision that is being delivered.
struct Delivery {
    revision: Revision,
    bytes: usize,
    groups: VecDeque<GroupEvents>,
    /// Number of the last watch in the first group that received it.
    last_watch: Option<u64>,
}

/// Result of examining the state machine.
enum ScanResult {
    /// A revision that concerns some watch is complete.
    Revision,
    OutOfBudget,
    /// There are no more changes.
    End,
}

/// Makes a hub without watches share `budget` with the other parts of its node.
pub fn with_budget(hub: Hub, budget: Arc<MemoryBudget>) -> Hub {
    let history = RefCell::new(HistoryIndex::new(budget.limits.history_step));
    Hub { history, pacer: Pacer::on(&budget.runtime), budget, ..hub }
}

impl Hub {
    pub fn new(source: Rc<dyn Source>, options: HubOptions) -> Hub {
        Hub {
            source,
            options,
            state: RefCell::default(),
            last_revision: Cell::default(),
            wakeup: Notify::new(),
            idle: Notify::new(),
            last_rights: Cell::default(),
            rights_changed: Notify::new(),
            history: RefCell::new(HistoryIndex::new(Limits::DEFAULT.history_step)),
            budget: MemoryBudget::within(Limits::DEFAULT),
            pacer: Pacer::default(),
            feeds: Cell::default(),
            opened: Notify::new(),
            totals: Arc::default(),
        }
    }

    /// Returns a function that creates the hub of another thread. Both share limits and metrics.
    pub fn for_another_thread(&self) -> impl FnOnce(Rc<dyn Source>) -> Hub + Send + use<> {
        let options = self.options;
        let budget = Arc::clone(&self.budget);
        let totals = Arc::clone(&self.totals);
        move |source| Hub { totals, ..with_budget(Hub::new(source, options), budget) }
    }

    /// Waits until something watches through this hub.
    pub async fn until_used(&self) {
        while self.feeds.get() == 0 {
            self.opened.notified().await;
        }
    }

    /// Returns the number of times that the events for a watch have found no room.
    pub fn overflows(&self) -> u64 {
        lock(&self.totals).overflows
    }

    pub fn options(&self) -> &HubOptions {
        &self.options
    }

    /// Looks for new revisions, and for changes of the users and roles. Must be called whenever the
    /// source has changed. Costs next to nothing if there are no watches or no changes.
    pub fn notice_changes(&self) {
        self.source.look(&mut |machine| {
            let revision = machine.watchable_revision();
            let has_moved = self.last_revision.replace(revision) != revision;
            if has_moved && !self.state.borrow().index.is_empty() {
                self.wakeup.notify_one();
            }
            let rights = machine.auth().generation();
            if self.last_rights.replace(rights) != rights {
                self.rights_changed.notify_waiters();
            }
        });
    }

    /// Waits until users or roles have changed.
    pub async fn rights_changed(&self) {
        self.rights_changed.notified().await;
    }

    /// Delivers changes whenever there are any. Never returns.
    pub async fn run(self: Rc<Hub>) {
        loop {
            self.wakeup.notified().await;
            while self.step() {
                self.budget.runtime.yield_now().await;
            }
        }
    }

    /// Does a bounded amount of work. Returns true if there is more.
    pub fn step(&self) -> bool {
        let mut budget = self.budget.limits.watch_step;
        let mut state = self.state.borrow_mut();
        loop {
            state.assert_invariants();
            self.deliver(&mut state, &mut budget);
            if budget == 0 {
                return true;
            }
            match self.scan(&mut state, &mut budget) {
                ScanResult::Revision => {}
                ScanResult::OutOfBudget => return true,
                ScanResult::End => {
                    self.idle.notify_waiters();
                    return false;
                }
            }
        }
    }

    /// Examines changes until a revision that concerns some watch is complete.
    fn scan(&self, state: &mut HubState, budget: &mut usize) -> ScanResult {
        let mut result = ScanResult::End;
        self.source.look(&mut |machine| result = self.scan_machine(machine, state, budget));
        result
    }

    fn scan_machine(
        &self,
        machine: &StateMachine,
        state: &mut HubState,
        budget: &mut usize,
    ) -> ScanResult {
        let now = machine.watchable_revision();
        let store = machine.store();
        if state.index.is_empty() && state.gathered.is_empty() {
            state.advance_to(now);
            return ScanResult::End;
        }
        let Ok(changes) = store.versions_left(state.at) else {
            match enabled_bug(machine).is(StoreBug::WatchSkipsSnapshot) {
                true => state.advance_to(now),
                false => self.handle_compacted(state, now),
            }
            return ScanResult::End;
        };
        for change in changes {
            let at = change.at;
            if at.0 > state.at.0 && !state.gathered.is_empty() {
                state.complete(&self.budget);
                return ScanResult::Revision;
            }
            if *budget == 0 {
                state.gathered.reserve(&self.budget);
                return ScanResult::OutOfBudget;
            }
            state.at = (at.0, at.1 + 1);
            state.done = Revision(at.0.0.saturating_sub(1)).max(state.done);
            let concerned = state.gathered.add(store, &state.index, change);
            *budget = budget.saturating_sub((1 + concerned) * CHANGE_COST);
        }
        // A revision is applied as a whole, so the last one is complete.
        if state.gathered.is_empty() {
            state.advance_to(now);
            return ScanResult::End;
        }
        state.complete(&self.budget);
        ScanResult::Revision
    }

    /// Handles a hub whose next change is gone. Either this node installed a snapshot without that
    /// history, or the hub is slower than compaction by thousands of entries. Each watch then
    /// checks by itself how much of its history is left. This is a single step for all watches, but
    /// it happens very rarely.
    fn handle_compacted(&self, state: &mut HubState, now: Revision) {
        state.gathered = Gathering::default();
        for watch in state.index.take() {
            self.fall_behind(&watch, state.at.0);
        }
        state.advance_to(now);
    }

    fn deliver(&self, state: &mut HubState, budget: &mut usize) {
        let HubState { delivery, index, done, .. } = state;
        let Some(Delivery { revision, bytes, groups, last_watch }) = delivery else { return };
        let mut limits = self.budget.limits;
        if self.budget.is_tight() {
            limits.watch_queue_bytes = limits.watch_queue_bytes.div_ceil(TIGHT_DIVISOR);
        }
        while let Some((group, events)) = groups.front() {
            if *budget == 0 {
                return;
            }
            let members = group.members(*last_watch, budget.div_ceil(WAKE_COST));
            for (_, watch) in &members {
                *budget = budget.saturating_sub(if watch.queue.is_empty() { WAKE_COST } else { 1 });
                assert_eq!(watch.sync_state.get(), SyncState::Synced, "a group has no others");
                // A watch that was added meanwhile has received this revision or does not want it.
                if watch.next.get() > (*revision, 0) {
                    continue;
                }
                let push = |events| watch.queue.push(watch, *revision, events, *bytes, &limits);
                if events.clone().is_some_and(push) {
                    watch.next.set((Revision(revision.0 + 1), 0));
                } else {
                    index.remove(&watch.range, watch.event_filter, watch.number);
                    self.fall_behind(watch, *revision);
                    lock(&self.totals).overflows += 1;
                }
            }
            match members.last() {
                Some((number, _)) => *last_watch = Some(*number),
                None => {
                    groups.pop_front();
                    *last_watch = None;
                }
            }
        }
        *done = *revision;
        *delivery = None;
    }

    /// Makes the watch read its changes from the history, from this revision on. All earlier ones
    /// were sent or are in its queue.
    fn fall_behind(&self, watch: &Rc<Watcher>, from: Revision) {
        watch.next.set(watch.next.get().max((from, 0)));
        let before = watch.sync_state.replace(SyncState::Behind);
        assert_ne!(before, SyncState::Removed, "a watch that has ended does not return");
        watch.queue.behind.borrow_mut().push_back(Rc::clone(watch));
        watch.queue.wakeup.notify_one();
        let stats = &mut lock(&self.totals).stats;
        stats.behind += 1;
        assert!(stats.behind <= stats.watches, "a watch is behind at most once");
    }

    /// Adds a watch that begins at a revision. `now` is the current revision of the machine.
    pub(super) fn add(
        &self,
        queue: &Rc<FeedQueue>,
        range: KeyRange,
        event_filter: EventFilter,
        from: Revision,
        now: Revision,
    ) -> Result<Rc<Watcher>, WatchRefusal> {
        self.count_watch()?;
        let mut state = self.state.borrow_mut();
        state.last_number += 1;
        queue.watches.set(queue.watches.get() + 1);
        let watch = Rc::new(Watcher {
            number: state.last_number,
            range,
            event_filter,
            queue: Rc::clone(queue),
            sync_state: Cell::new(SyncState::Behind),
            next: Cell::new((from, 0)),
            queued: Cell::new(0),
        });
        match from > now {
            true => state.sync(&watch, now),
            false => self.fall_behind(&watch, from),
        }
        Ok(watch)
    }

    fn count_watch(&self) -> Result<(), WatchRefusal> {
        let mut totals = lock(&self.totals);
        if totals.stats.watches >= self.options.watches as u64 {
            return Err(WatchRefusal::TooMany);
        }
        totals.stats.watches += 1;
        Ok(())
    }

    /// Makes a watch synced after it has read everything up to `now`, the current revision of the
    /// machine.
    pub(super) fn mark_synced(&self, watch: &Rc<Watcher>, now: Revision) {
        lock(&self.totals).stats.behind -= 1;
        self.state.borrow_mut().sync(watch, now);
    }

    /// Ends a watch.
    pub(super) fn remove(&self, watch: &Watcher) {
        let mut state = self.state.borrow_mut();
        match watch.sync_state.replace(SyncState::Removed) {
            SyncState::Synced => state.index.remove(&watch.range, watch.event_filter, watch.number),
            SyncState::Behind => {
                watch.queue.behind.borrow_mut().retain(|it| it.number != watch.number);
                lock(&self.totals).stats.behind -= 1;
            }
            SyncState::Removed => return,
        }
        lock(&self.totals).stats.watches -= 1;
        watch.queue.watches.set(watch.queue.watches.get() - 1);
    }

    /// Returns the revision up to which every synced watch has received or queued everything.
    pub fn done(&self) -> Revision {
        self.state.borrow().done
    }

    /// Waits until the hub has delivered everything.
    pub async fn idle(&self) {
        self.idle.notified().await;
    }

    /// Calls `look` with the state machine. Returns `None` if there is none.
    pub fn peek<T>(&self, look: impl FnOnce(&StateMachine) -> T) -> Option<T> {
        let (mut look, mut seen) = (Some(look), None);
        self.source.look(&mut |machine| {
            if let Some(look) = look.take() {
                seen = Some(look(machine));
            }
        });
        seen
    }

    pub(super) fn feed_opened(&self) {
        self.feeds.set(self.feeds.get() + 1);
        self.opened.notify_waiters();
        lock(&self.totals).stats.feeds += 1;
    }

    pub(super) fn feed_closed(&self) {
        self.feeds.set(self.feeds.get() - 1);
        lock(&self.totals).stats.feeds -= 1;
    }

    /// Counts events that were sent to a client.
    pub(super) fn count_events(&self, events: usize) {
        lock(&self.totals).stats.events += events as u64;
    }

    pub fn figures(&self) -> HubStats {
        lock(&self.totals).stats
    }
}

impl HubState {
    fn assert_invariants(&self) {
        assert!(self.done <= self.at.0, "a revision is examined before it is delivered");
        if let Some(Delivery { revision, .. }) = self.delivery {
            assert!(self.gathered.is_empty(), "revisions are delivered one at a time");
            assert_eq!(self.at, (Revision(revision.0 + 1), 0), "a revision is delivered whole");
        }
    }

    /// Records that everything up to `now` is delivered or concerns no watch.
    fn advance_to(&mut self, now: Revision) {
        self.at = (Revision(now.0 + 1), 0);
        self.done = now;
    }

    /// Makes the watch synced: the hub delivers its changes from here on.
    fn sync(&mut self, watch: &Rc<Watcher>, now: Revision) {
        if self.index.is_empty() && self.delivery.is_none() && self.gathered.is_empty() {
            self.advance_to(now);
        }
        let next = (Revision(now.0 + 1), 0);
        watch.next.set(watch.next.get().max(next));
        let before = watch.sync_state.replace(SyncState::Synced);
        assert_eq!(before, SyncState::Behind, "a watch joins the index once, and before its end");
        self.index.insert(&watch.range, watch.event_filter, watch.number, Rc::clone(watch));
    }

    /// Begins to deliver the revision that is complete.
    fn complete(&mut self, budget: &Arc<MemoryBudget>) {
        let revision = self.at.0;
        let (groups, bytes) = std::mem::take(&mut self.gathered).finish(budget);
        self.delivery = Some(Delivery { revision, bytes, groups, last_watch: None });
        self.at = (Revision(revision.0 + 1), 0);
    }
}
