//! One budget of memory for all clients of a node, which any number of threads can share.
//!
//! Each call, request, response and event needs a [`Reservation`]. The [`Ledger`] decides who gets
//! one. This module adds the lock, and the tasks' waiting.
//!
//! The only way to wait is to [hand in](Reservation::exchange) the reservation that the work has so
//! far, so waiters cannot block each other. While the budget is tight, clients that have stopped
//! reading are [disconnected](crate::stall_timer), so that nobody waits behind them.

use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{Notify, oneshot};

use crate::runtime::Runtime;
use kvraft_types::limits::ledger::{CallKind, Class, Ledger, Place, Share};
use kvraft_types::limits::{Limits, max_wait};

/// Size above which a message is bulk work for a node's thread.
pub const SMALL_BYTES: usize = Limits::DEFAULT.small_bytes;

type Waiter = oneshot::Sender<Reservation>;

/// Memory that the clients of a node share. See the [module](self).
#[derive(Debug)]
pub struct MemoryBudget {
    pub limits: Limits,
    /// Timers and background tasks of everything that shares the budget.
    pub runtime: Runtime,
    ledger: Mutex<Ledger<Waiter>>,
    became_tight: Notify,
}

/// Bytes of a budget, which return to it when this value is dropped.
#[derive(Debug)]
#[must_use = "dropping a reservation releases it"]
pub struct Reservation {
    budget: Arc<MemoryBudget>,
    share: Share,
}

impl MemoryBudget {
    /// Creates a budget of this size, with the other limits at their defaults.
    pub fn new(memory_bytes: usize) -> Arc<MemoryBudget> {
        MemoryBudget::within(Limits { memory_bytes, ..Limits::DEFAULT })
    }

    pub fn within(limits: Limits) -> Arc<MemoryBudget> {
        MemoryBudget::on(Runtime::Tokio, limits)
    }

    pub fn on(runtime: Runtime, limits: Limits) -> Arc<MemoryBudget> {
        let ledger = Mutex::new(Ledger::new(limits.memory_bytes));
        Arc::new(MemoryBudget { limits, runtime, ledger, became_tight: Notify::new() })
    }

    pub fn limit(&self) -> usize {
        self.ledger().limit()
    }

    pub fn used(&self) -> usize {
        self.ledger().used()
    }

    /// Changes the limit. Existing reservations stay, even if they exceed it.
    pub fn set_limit(self: &Arc<Self>, limit: usize) {
        self.change(|ledger| ledger.set_limit(limit));
        self.serve_waiters();
    }

    /// See [`Ledger::is_tight`].
    pub fn is_tight(&self) -> bool {
        self.ledger().is_tight()
    }

    pub fn has_waiters(&self) -> bool {
        self.ledger().has_waiters()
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

    /// See [`Ledger::admit`].
    pub fn admit(self: &Arc<Self>, kind: CallKind, open: usize) -> Option<Reservation> {
        Some(self.reservation(self.change(|ledger| ledger.admit(kind, open, &self.limits))?))
    }

    /// Returns a reservation of no bytes, which can [grow](Reservation::try_grow).
    pub fn nothing(self: &Arc<Self>, class: Class) -> Reservation {
        self.reservation(Share::empty(class))
    }

    /// Reserves `bytes` in this very class, if there is room now.
    pub fn try_reserve(self: &Arc<Self>, class: Class, bytes: usize) -> Option<Reservation> {
        let mut share = Share::empty(class);
        self.change(|ledger| ledger.grow(&mut share, class, bytes)).then(|| self.reservation(share))
    }

    /// Reserves `bytes` for a message of work of this class, if there is room now.
    pub fn try_hold(self: &Arc<Self>, class: Class, bytes: usize) -> Option<Reservation> {
        let mut reservation = self.nothing(class);
        reservation.try_grow(bytes).then_some(reservation)
    }

    fn serve_waiters(self: &Arc<Self>) {
        while let Some((waiter, share)) = self.change(Ledger::serve_next) {
            drop(waiter.send(self.reservation(share)));
        }
    }

    fn reservation(self: &Arc<Self>, share: Share) -> Reservation {
        Reservation { budget: Arc::clone(self), share }
    }

    /// Makes a change that can leave the budget tight.
    fn change<T>(&self, change: impl FnOnce(&mut Ledger<Waiter>) -> T) -> T {
        let mut ledger = self.ledger();
        let was_tight = ledger.is_tight();
        let result = change(&mut ledger);
        if !was_tight && ledger.is_tight() {
            self.became_tight.notify_waiters();
        }
        result
    }

    fn ledger(&self) -> MutexGuard<'_, Ledger<Waiter>> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Place in the queue. A waiter that gives up lets the next one proceed.
struct Queued<'a> {
    budget: &'a Arc<MemoryBudget>,
    place: Place,
}

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        self.budget.ledger().dequeue(self.place);
        self.budget.serve_waiters();
    }
}

impl Reservation {
    pub fn bytes(&self) -> usize {
        self.share.bytes()
    }

    pub fn class(&self) -> Class {
        self.share.class()
    }

    /// Grows to hold a message of `bytes`. A small one counts as large work too if its own class is
    /// full. Returns false, and keeps the old size, if there is no room.
    pub fn try_grow(&mut self, bytes: usize) -> bool {
        let Reservation { budget, share } = self;
        let class = share.class().of_message(bytes, &budget.limits);
        bytes <= share.bytes()
            || budget.change(|ledger| {
                ledger.grow(share, class, bytes) || ledger.grow(share, Class::Large, bytes)
            })
    }

    /// Waits for `bytes` of large work, which replace this reservation. Returns `None` if the
    /// ledger [refuses](Ledger::enqueue) the waiter, or a caller with this `timeout` has too little
    /// of it left.
    pub async fn exchange(mut self, bytes: usize, timeout: Duration) -> Option<Reservation> {
        let Reservation { budget, share } = &mut self;
        let (waiter, granted) = oneshot::channel();
        let place = budget.ledger().enqueue(share, bytes, waiter)?;
        let _queued = Queued { budget, place };
        budget.serve_waiters();
        budget.runtime.timeout(max_wait(timeout), granted).await?.ok()
    }

    pub fn shrink(&mut self, bytes: usize) {
        let mut ledger = self.budget.ledger();
        ledger.shrink(&mut self.share, bytes);
        let has_waiters = ledger.has_waiters();
        drop(ledger);
        if has_waiters {
            self.budget.serve_waiters();
        }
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
    use tokio::time::Instant;

    use super::*;

    const MIB: usize = 1 << 20;
    const TIMEOUT: Duration = Duration::from_secs(10);

    /// Returns a budget with room for 1 MiB of large work beside the two reservations.
    fn nearly_full() -> (Arc<MemoryBudget>, Vec<Reservation>) {
        let budget = MemoryBudget::new(32 * MIB);
        let held = [8, 8, 2].map(|size| budget.try_reserve(Class::Large, size * MIB).unwrap());
        (budget, held.into())
    }

    #[tokio::test(start_paused = true)]
    async fn waiters_are_served_when_there_is_room_and_may_give_up() {
        let (budget, mut held) = nearly_full();
        let mut waiters = [3, 3, 8]
            .map(|size| budget.nothing(Class::Large).exchange(size * MIB, TIMEOUT).boxed());
        assert!(waiters.iter_mut().all(|waiter| waiter.now_or_never().is_none()));
        let [first, second, mut third] = waiters;
        drop(first);
        held.pop();
        let second = second.now_or_never().unwrap().unwrap();
        assert!((&mut third).now_or_never().is_none());
        held.clear();
        assert_eq!(budget.used(), 11 * MIB);
        drop((second, third));
        assert_eq!(budget.used(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_wait_ends_while_its_caller_can_still_get_the_refusal() {
        let (budget, _held) = nearly_full();
        let began = Instant::now();
        assert!(budget.nothing(Class::Large).exchange(2 * MIB, TIMEOUT).await.is_none());
        assert_eq!(began.elapsed(), Duration::from_secs(9));
        assert!(!budget.ledger().has_waiters());
    }

    #[test]
    fn a_message_becomes_large_work_and_a_refused_growth_keeps_the_old_size() {
        let (budget, _held) = nearly_full();
        let mut message = budget.try_hold(Class::Modest, SMALL_BYTES).unwrap();
        assert_eq!(message.class(), Class::Modest);
        assert!(message.try_grow(MIB) && !message.try_grow(2 * MIB) && message.try_grow(1));
        assert_eq!((message.class(), budget.used()), (Class::Large, 19 * MIB));
    }

    #[test]
    fn a_lower_limit_can_make_the_budget_tight() {
        let budget = MemoryBudget::new(8 * MIB);
        let _held = budget.try_reserve(Class::Large, 2 * MIB).unwrap();
        let mut tight = budget.until_tight().boxed();
        assert!((&mut tight).now_or_never().is_none());
        budget.set_limit(4 * MIB);
        assert!(tight.now_or_never().is_some());
    }

    #[test]
    fn threads_share_one_account() {
        let budget = MemoryBudget::new(32 * MIB);
        let work = || {
            let mut runtime = tokio::runtime::Builder::new_current_thread();
            let runtime = runtime.enable_time().build().unwrap();
            for _ in 0..2000 {
                let _held =
                    runtime.block_on(budget.nothing(Class::Large).exchange(8 * MIB, TIMEOUT));
                assert!((8 * MIB..=16 * MIB).contains(&budget.used()));
            }
        };
        std::thread::scope(|threads| (0..4).for_each(|_| drop(threads.spawn(work))));
        assert_eq!(budget.used(), 0);
    }
}
