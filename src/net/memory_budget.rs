//! One budget of memory for all clients of a node.
//!
//! # The problem
//! A node holds memory for each request that arrives, each response that is unread, and each event
//! that waits for a watcher. Separate limits for these add up to more than a small node has, and
//! each new kind of memory starts without one.
//!
//! # The rule
//! Each request, response and event needs a [`Reservation`]. The size decides how full the
//! budget may be, so that bulk work cannot keep out a keep-alive:
//!
//! | reservation | may fill the budget to |
//! |---|---|
//! | large: more than [`SMALL_BYTES`] | three quarters, in the order of arrival |
//! | the large result of a write, or the first part of a request that waits | seven eighths |
//! | small | the limit |
//!
//! A task that waits for room holds no large reservation meanwhile, so waiters cannot block each
//! other. While more than half is used, the budget is *tight*, and clients that have stopped
//! reading are [disconnected](crate::stall_timer).
//!
//! # Caveats
//! One reservation counts as at most half of the budget, so that a list of the whole store can be
//! served. Such a list shares its bytes with the store.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::{Notify, oneshot};

/// Maximum size of a small reservation.
pub const SMALL_BYTES: usize = 64 << 10;

/// Memory that the clients of a node share. See the [module](self).
#[derive(Debug)]
pub struct MemoryBudget {
    state: Mutex<State>,
    became_tight: Notify,
}

#[derive(Debug)]
struct State {
    limit: usize,
    /// Limit for small reservations. It is higher after a reduction, until the others have ended.
    small_limit: usize,
    used: usize,
    /// Number of large reservations.
    large: usize,
    waiters: VecDeque<Waiter>,
}

#[derive(Debug)]
struct Waiter {
    bytes: usize,
    sender: oneshot::Sender<Reservation>,
}

/// Claim of a new reservation on the budget.
#[derive(Clone, Copy)]
enum Claim {
    /// It fits below the threshold for its size, and overtakes no large waiter.
    Ordinary,
    /// It has waited, and is the first in the queue.
    FirstWaiter,
    WriteResult,
    /// It belongs to a waiter, and so never counts as large.
    WhileWaiting,
    /// The memory is in use already.
    Forced,
}

/// Bytes of a budget, which return to it when this value is dropped.
#[derive(Debug)]
#[must_use = "dropping a reservation releases it"]
pub struct Reservation {
    budget: Arc<MemoryBudget>,
    share: Share,
}

#[derive(Clone, Copy, Debug, Default)]
struct Share {
    bytes: usize,
    is_large: bool,
}

impl MemoryBudget {
    pub fn new(limit: usize) -> Arc<MemoryBudget> {
        let state =
            State { limit, small_limit: limit, used: 0, large: 0, waiters: VecDeque::new() };
        Arc::new(MemoryBudget { state: Mutex::new(state), became_tight: Notify::new() })
    }

    pub fn limit(&self) -> usize {
        self.state().limit
    }

    pub fn used(&self) -> usize {
        self.state().used
    }

    /// Changes the limit. Existing reservations stay, even if they exceed it.
    pub fn set_limit(self: &Arc<Self>, limit: usize) {
        let mut state = self.state();
        state.small_limit = state.small_limit.min(state.used + limit / 8).max(limit);
        state.limit = limit;
        drop(state);
        if self.is_tight() {
            self.became_tight.notify_waiters();
        }
        self.serve_waiters();
    }

    /// True if more than half of the budget is used.
    pub fn is_tight(&self) -> bool {
        self.state().is_tight()
    }

    pub async fn until_tight(&self) {
        loop {
            let became_tight = pin!(self.became_tight.notified());
            if self.is_tight() {
                return;
            }
            became_tight.await;
        }
    }

    /// Returns a reservation of no bytes, which can grow.
    pub fn nothing(self: &Arc<Self>) -> Reservation {
        Reservation { budget: Arc::clone(self), share: Share::default() }
    }

    /// Reserves `bytes` if there is room now.
    pub fn try_reserve(self: &Arc<Self>, bytes: usize) -> Option<Reservation> {
        self.claim(bytes, Claim::Ordinary)
    }

    /// Reserves `bytes` for the result of a write that has been applied, if there is room now.
    pub fn try_reserve_result(self: &Arc<Self>, bytes: usize) -> Option<Reservation> {
        self.claim(bytes, Claim::WriteResult)
    }

    /// Reserves `bytes` that a task holds while it waits for more, if there is room now.
    pub fn try_reserve_while_waiting(self: &Arc<Self>, bytes: usize) -> Option<Reservation> {
        self.claim(bytes, Claim::WhileWaiting)
    }

    /// Counts memory that is in use already, even beyond the limit. The caller must bound it.
    pub fn charge(self: &Arc<Self>, bytes: usize) -> Reservation {
        let mut reservation = self.nothing();
        reservation.resize(bytes, Claim::Forced);
        reservation
    }

    /// Waits for room, and reserves `bytes`.
    pub async fn reserve(self: Arc<Self>, bytes: usize) -> Reservation {
        if let Some(reservation) = self.try_reserve(bytes) {
            return reservation;
        }
        // Declared first, so that it is dropped after the receiver.
        let _leaving = ServeWaitersOnDrop(&self);
        let (sender, receiver) = oneshot::channel();
        {
            let mut state = self.state();
            // Waiters that gave up would pile up behind one that does not fit.
            if state.waiters.len() == state.waiters.capacity() {
                state.waiters.retain(|waiter| !waiter.sender.is_closed());
            }
            state.waiters.push_back(Waiter { bytes, sender });
        }
        self.serve_waiters();
        receiver.await.expect("a waiter leaves the queue only with its reservation")
    }

    fn claim(self: &Arc<Self>, bytes: usize, claim: Claim) -> Option<Reservation> {
        let mut reservation = self.nothing();
        reservation.resize(bytes, claim).then_some(reservation)
    }

    /// Gives room to the first waiters, as far as it goes.
    fn serve_waiters(self: &Arc<Self>) {
        loop {
            let mut state = self.state();
            while state.waiters.pop_front_if(|first| first.sender.is_closed()).is_some() {}
            let Some(bytes) = state.waiters.front().map(|first| first.bytes) else { return };
            let was_tight = state.is_tight();
            let Some(share) = state.replace(Share::default(), bytes, Claim::FirstWaiter) else {
                return;
            };
            let first = state.waiters.pop_front();
            self.unlock(state, was_tight);
            let reservation = Reservation { budget: Arc::clone(self), share };
            if let Some(first) = first {
                drop(first.sender.send(reservation));
            }
        }
    }

    fn unlock(&self, state: MutexGuard<'_, State>, was_tight: bool) {
        let is_tight = state.is_tight();
        drop(state);
        if is_tight && !was_tight {
            self.became_tight.notify_waiters();
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Lets the next waiter proceed when the first one gives up.
struct ServeWaitersOnDrop<'a>(&'a Arc<MemoryBudget>);

impl Drop for ServeWaitersOnDrop<'_> {
    fn drop(&mut self) {
        self.0.serve_waiters();
    }
}

impl State {
    fn is_tight(&self) -> bool {
        self.used > self.limit / 2
    }

    /// Replaces a share with one of `bytes`, if that is allowed.
    fn replace(&mut self, old: Share, bytes: usize, claim: Claim) -> Option<Share> {
        let bytes = bytes.min((self.limit / 2).max(SMALL_BYTES));
        let is_large = bytes > SMALL_BYTES && !matches!(claim, Claim::WhileWaiting);
        let used = self.used - old.bytes + bytes;
        let other_large = self.large - usize::from(old.is_large);
        let fits = |eighths| used <= self.limit / 8 * eighths;
        // Idle watches can hold much of the budget for ever. Large work then runs one at a time.
        let fits_large = |eighths| fits(eighths) || other_large == 0;
        let is_allowed = match claim {
            _ if bytes <= old.bytes => true,
            Claim::Forced => true,
            Claim::WhileWaiting => fits(7),
            _ if !is_large => used <= self.small_limit,
            Claim::Ordinary => self.waiters.is_empty() && fits_large(6),
            Claim::FirstWaiter => fits_large(6),
            Claim::WriteResult => fits_large(7),
        };
        if !is_allowed {
            return None;
        }
        self.used = used;
        self.large = other_large + usize::from(is_large);
        Some(Share { bytes, is_large })
    }
}

impl Reservation {
    pub fn bytes(&self) -> usize {
        self.share.bytes
    }

    /// Changes the size. Returns false, and keeps the old size, if there is no room.
    pub fn try_resize(&mut self, bytes: usize) -> bool {
        self.resize(bytes, Claim::Ordinary)
    }

    /// Same as [`Reservation::try_resize`], but never shrinks.
    pub fn try_grow(&mut self, bytes: usize) -> bool {
        bytes <= self.bytes() || self.try_resize(bytes)
    }

    pub fn shrink(&mut self, bytes: usize) {
        self.try_resize(bytes.min(self.bytes()));
    }

    fn resize(&mut self, bytes: usize, claim: Claim) -> bool {
        if bytes == self.bytes() {
            return true;
        }
        let mut state = self.budget.state();
        let was_tight = state.is_tight();
        let Some(share) = state.replace(self.share, bytes, claim) else { return false };
        let may_serve = share.bytes < self.bytes() && !state.waiters.is_empty();
        self.share = share;
        self.budget.unlock(state, was_tight);
        if may_serve {
            self.budget.serve_waiters();
        }
        true
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.shrink(0);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn large_reservations_leave_room_for_results_and_small_ones() {
        let budget = MemoryBudget::new(8 * MIB);
        let large = Vec::from_iter(std::iter::from_fn(|| budget.try_reserve(MIB)));
        let results = Vec::from_iter(std::iter::from_fn(|| budget.try_reserve_result(MIB)));
        let small = Vec::from_iter(std::iter::from_fn(|| budget.try_reserve(SMALL_BYTES)));
        assert_eq!((large.len(), results.len(), small.len()), (6, 1, 16));
        assert_eq!(budget.used(), budget.limit());
        drop((large, results, small));
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn waiters_are_served_in_order_and_may_give_up() {
        let budget = MemoryBudget::new(8 * MIB);
        let held = budget.try_reserve(4 * MIB).unwrap();
        let mut first = Arc::clone(&budget).reserve(3 * MIB).boxed();
        let mut second = Arc::clone(&budget).reserve(MIB).boxed();
        let mut third = Arc::clone(&budget).reserve(4 * MIB).boxed();
        for waiter in [&mut first, &mut second, &mut third] {
            assert!(waiter.now_or_never().is_none());
        }
        assert!(budget.try_reserve(MIB).is_none(), "it would overtake the first waiter");
        assert!(budget.try_reserve(SMALL_BYTES).is_some());
        drop(first);
        let second = second.now_or_never().unwrap();
        assert!((&mut third).now_or_never().is_none());
        drop(held);
        assert_eq!(budget.used(), 5 * MIB);
        drop((second, third));
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn only_one_reservation_can_exceed_the_budget() {
        let budget = MemoryBudget::new(8 * MIB);
        let whole = budget.try_reserve(100 * MIB).unwrap();
        assert_eq!(whole.bytes(), 4 * MIB);
        assert!(budget.try_reserve(100 * MIB).is_none());
        assert!(budget.try_reserve(2 * MIB).is_some());
    }

    #[test]
    fn large_work_proceeds_alone_if_small_reservations_hold_its_share() {
        let budget = MemoryBudget::new(8 * MIB);
        let _idle = Vec::from_iter((0..112).map(|_| budget.try_reserve(SMALL_BYTES).unwrap()));
        let _first = budget.try_reserve(MIB).unwrap();
        assert!(budget.try_reserve(MIB).is_none());
    }

    #[test]
    fn waiters_that_fill_the_budget_cannot_block_each_other() {
        let budget = MemoryBudget::new(8 * MIB);
        let waiting = std::iter::from_fn(|| budget.try_reserve_while_waiting(MIB));
        let waiting = Vec::from_iter(waiting);
        assert_eq!(waiting.len(), 7);
        assert!(Arc::clone(&budget).reserve(MIB).now_or_never().is_some());
    }

    #[test]
    fn a_refused_growth_keeps_the_old_size() {
        let budget = MemoryBudget::new(8 * MIB);
        let _other = budget.try_reserve(4 * MIB).unwrap();
        let mut growing = budget.nothing();
        assert!(growing.try_grow(2 * MIB) && !growing.try_grow(3 * MIB) && growing.try_grow(MIB));
        assert_eq!((growing.bytes(), budget.used()), (2 * MIB, 6 * MIB));
    }

    #[test]
    fn a_lower_limit_can_make_the_budget_tight() {
        let budget = MemoryBudget::new(8 * MIB);
        let _held = budget.try_reserve(3 * MIB).unwrap();
        let mut tight = budget.until_tight().boxed();
        assert!((&mut tight).now_or_never().is_none());
        budget.set_limit(4 * MIB);
        assert!(tight.now_or_never().is_some());
    }

    #[test]
    fn a_lower_limit_leaves_room_for_small_reservations() {
        let budget = MemoryBudget::new(16 * MIB);
        let large = budget.try_reserve(8 * MIB);
        budget.set_limit(4 * MIB);
        let count_small =
            || Vec::from_iter(std::iter::from_fn(|| budget.try_reserve(SMALL_BYTES))).len();
        assert_eq!(count_small(), MIB / 2 / SMALL_BYTES);
        drop(large);
        budget.set_limit(4 * MIB);
        assert_eq!(count_small(), 4 * MIB / SMALL_BYTES);
    }
}
