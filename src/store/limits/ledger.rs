//! Division of a node's memory among its clients.
//!
//! # The problem
//! If all work draws on one budget, whatever is greediest keeps out the rest:
//!
//! 1. Thousands of clients wait for a lock, and their calls fill the budget.
//! 2. The holder's call to unlock is refused, so no waiter ever leaves.
//!
//! # The rule
//! All work belongs to a [`Class`]. Each class has a *reserve* that no other can take, and the rest
//! of the budget is *shared*. A claim is granted if it fits into its reserve or the shared part. So
//! the sum never exceeds the budget, and no class keeps out another.
//!
//! Large work that does not fit waits. A small waiter overtakes a large one, until as many bytes
//! have been granted as the large one asks for. This is fair queueing (Demers et al. 1989).
//!
//! # Caveats
//! One claim counts as at most a quarter of the budget, so that a list of the whole store can be
//! served. Such a list shares its bytes with the store.

use std::collections::BTreeMap;

use crate::Limits;

/// Number of short calls up to which a connection is modest, and the same for lasting ones.
const MODEST_CALLS: usize = 4;
const MODEST_LASTING_CALLS: usize = 2;

/// Number of watches up to which a stream is modest.
const MODEST_WATCHES: usize = 8;

/// The budget is divided into this many parts.
const PARTS: usize = 32;

/// Kind of work. See the [module](self).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// Call that frees something, or that keeps a lease alive.
    Freeing,
    /// Short call of a connection that has few others, with its small messages.
    Modest,
    /// Any other short call.
    Busy,
    /// Small events, and the result of a write that has been applied.
    Output,
    /// First bytes of a request that waits for room.
    Arriving,
    /// Large request, response or list of events.
    Large,
    /// Stream, wait for a lock, or watch of a client that has few others.
    ModestLasting,
    /// Any other of these.
    Lasting,
}

const CLASSES: usize = 8;

/// Parts in the reserve of each class. The other 14 are shared.
const RESERVES: [usize; CLASSES] = [1, 2, 2, 2, 3, 8, 0, 0];

/// Shared parts up to which each class may fill them. The last ones are for watches, because a
/// watch that is refused ends its whole stream.
const SHARED: [usize; CLASSES] = [12, 12, 12, 12, 11, 11, 14, 13];

/// Sixteenths of [`Limits::calls`] up to which each class may open calls. The last ones are for the
/// classes of which one connection has only a few.
const CALLS: [usize; CLASSES] = [18, 20, 17, 0, 0, 0, 19, 16];

/// Kind of call, as far as its method tells.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallKind {
    Short,
    Freeing,
    KeepAlive,
    /// It may stay open for any time.
    Lasting,
}

impl Class {
    /// Returns the class of a call whose connection has `open` others of its kind.
    pub fn of_call(kind: CallKind, open: usize) -> Class {
        match kind {
            CallKind::Freeing | CallKind::KeepAlive => Class::Freeing,
            CallKind::Short if open < MODEST_CALLS => Class::Modest,
            CallKind::Short => Class::Busy,
            CallKind::Lasting if open < MODEST_LASTING_CALLS => Class::ModestLasting,
            CallKind::Lasting => Class::Lasting,
        }
    }

    /// Returns the class of a watch whose stream has `open` others.
    pub fn of_watch(open: usize) -> Class {
        if open < MODEST_WATCHES { Class::ModestLasting } else { Class::Lasting }
    }

    /// Returns the class of a message that belongs to work of this class.
    pub fn of_message(self, bytes: usize, limits: &Limits) -> Class {
        if bytes > limits.small_bytes { Class::Large } else { self }
    }
}

/// Part of the budget that has been granted.
#[derive(Clone, Copy, Debug)]
pub struct Share {
    pub class: Class,
    pub bytes: usize,
    is_call: bool,
}

impl Share {
    pub fn empty(class: Class) -> Share {
        Share { class, bytes: 0, is_call: false }
    }
}

/// Place of a waiter in the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// Value of `Ledger::granted` on arrival, plus the waiter's own bytes.
    due: u64,
    arrival: u64,
}

/// Account of one node's budget. A `W` is the means to wake a waiter.
#[derive(Debug)]
pub struct Ledger<W> {
    limit: usize,
    used: [usize; CLASSES],
    calls: usize,
    waiters: BTreeMap<Place, (usize, W)>,
    /// Sum of the bytes that large work has ever been granted.
    granted: u64,
    arrivals: u64,
}

impl<W> Ledger<W> {
    pub fn new(limit: usize) -> Ledger<W> {
        let waiters = BTreeMap::new();
        Ledger { limit, used: [0; CLASSES], calls: 0, waiters, granted: 0, arrivals: 0 }
    }

    pub fn limit(&self) -> usize {
        self.limit
    }

    /// Changes the limit. Existing shares stay, and each class still gets its reserve.
    pub fn set_limit(&mut self, limit: usize) {
        self.limit = limit;
    }

    pub fn used(&self) -> usize {
        self.used.iter().sum()
    }

    /// True if so much is used that a claim may be refused. Clients that do not read must then go.
    pub fn is_tight(&self) -> bool {
        self.used() > self.limit / 3
    }

    pub fn has_waiters(&self) -> bool {
        !self.waiters.is_empty()
    }

    /// Admits a call whose connection has `open` others of its kind, if there is room.
    pub fn admit(&mut self, kind: CallKind, open: usize, limits: &Limits) -> Option<Share> {
        let class = Class::of_call(kind, open);
        // Every connection has memory for one such call of each kind, so that it always gets in.
        if class == Class::Freeing && open == 0 {
            return Some(Share::empty(class));
        }
        if self.calls >= limits.calls.saturating_mul(CALLS[class as usize]) / 16 {
            return None;
        }
        let share = self.grant(Share::empty(class), class, limits.call_bytes)?;
        self.calls += 1;
        Some(Share { is_call: true, ..share })
    }

    /// Replaces a share with a larger one, if there is room and no waiter comes first.
    pub fn grow(&mut self, old: Share, class: Class, bytes: usize) -> Option<Share> {
        let due = self.granted + self.counted(bytes) as u64;
        let is_next = self.waiters.first_key_value().is_none_or(|(first, _)| due < first.due);
        if class == Class::Large && !is_next && self.counted(bytes) > old.bytes {
            return None;
        }
        self.grant(old, class, bytes)
    }

    /// Returns all but `bytes` of a share. The share of a call ends with it.
    pub fn shrink(&mut self, old: Share, bytes: usize) -> Share {
        let bytes = bytes.min(old.bytes);
        self.used[old.class as usize] -= old.bytes - bytes;
        self.calls -= usize::from(old.is_call);
        Share { bytes, ..Share::empty(old.class) }
    }

    /// Adds a waiter for large work.
    pub fn enqueue(&mut self, bytes: usize, waiter: W) -> Place {
        self.arrivals += 1;
        let due = self.granted + self.counted(bytes) as u64;
        let place = Place { due, arrival: self.arrivals };
        self.waiters.insert(place, (bytes, waiter));
        place
    }

    /// Removes a waiter that has given up, unless it has been served.
    pub fn dequeue(&mut self, place: Place) -> Option<W> {
        self.waiters.remove(&place).map(|(_, waiter)| waiter)
    }

    /// Serves the first waiter, if there is room for it.
    pub fn serve_next(&mut self) -> Option<(W, Share)> {
        let (&place, &(bytes, _)) = self.waiters.first_key_value()?;
        let share = self.grant(Share::empty(Class::Large), Class::Large, bytes)?;
        Some((self.dequeue(place)?, share))
    }

    fn counted(&self, bytes: usize) -> usize {
        bytes.min(self.limit / PARTS * RESERVES[Class::Large as usize])
    }

    fn grant(&mut self, old: Share, class: Class, bytes: usize) -> Option<Share> {
        let bytes = self.counted(bytes);
        if bytes <= old.bytes {
            return Some(old);
        }
        let part = self.limit / PARTS;
        let mut used = self.used;
        used[old.class as usize] -= old.bytes;
        used[class as usize] += bytes;
        let borrowed = |index: usize| used[index].saturating_sub(part * RESERVES[index]);
        let all_borrowed = || (0..CLASSES).map(borrowed).sum::<usize>();
        if borrowed(class as usize) > 0 && all_borrowed() > part * SHARED[class as usize] {
            return None;
        }
        self.used = used;
        if class == Class::Large {
            self.granted += (bytes - old.bytes) as u64;
        }
        Some(Share { class, bytes, is_call: false })
    }
}

#[cfg(test)]
mod tests {
    use kvraft_types::Random;

    use super::*;

    const MIB: usize = 1 << 20;
    const ALL: [Class; CLASSES] = {
        use Class::*;
        [Freeing, Modest, Busy, Output, Arriving, Large, ModestLasting, Lasting]
    };

    fn claim(ledger: &mut Ledger<u8>, class: Class, bytes: usize) -> Option<Share> {
        ledger.grow(Share::empty(class), class, bytes)
    }

    fn fill(ledger: &mut Ledger<u8>, class: Class) -> usize {
        std::iter::from_fn(|| claim(ledger, class, MIB)).count()
    }

    #[test]
    fn each_class_gets_its_reserve_in_any_order_and_the_sum_stays_within_the_budget() {
        for seed in 0..200 {
            let mut random = Random::from_seed(seed);
            let mut ledger = Ledger::new(PARTS * MIB);
            let mut left = ALL.to_vec();
            while !left.is_empty() {
                let class = left.swap_remove(random.below(left.len() as u64) as usize);
                assert!(fill(&mut ledger, class) >= RESERVES[class as usize], "{class:?}");
                assert!(ledger.is_tight(), "a refusal must drive out those who do not read");
            }
            assert_eq!(ledger.used(), ledger.limit());
        }
    }

    #[test]
    fn other_work_leaves_room_for_watches_and_many_watches_for_a_few() {
        let mut ledger = Ledger::new(PARTS * MIB);
        ALL[..6].iter().for_each(|class| _ = fill(&mut ledger, *class));
        assert_eq!(
            [Class::Lasting, Class::ModestLasting].map(|class| fill(&mut ledger, class)),
            [1, 1]
        );
    }

    #[test]
    fn the_first_freeing_call_of_a_connection_gets_in_when_everything_is_full() {
        for limits in [Limits::DEFAULT, Limits { calls: 256, ..Limits::DEFAULT }] {
            let mut ledger = Ledger::<u8>::new(16 * MIB);
            let mut admit = |kind, open| ledger.admit(kind, open, &limits);
            for (kind, open) in [
                (CallKind::Lasting, 100),
                (CallKind::Short, 100),
                (CallKind::KeepAlive, 100),
                (CallKind::Lasting, 0),
                (CallKind::Short, 0),
            ] {
                let admitted = std::iter::from_fn(|| admit(kind, open)).count();
                assert!(admitted > MODEST_CALLS, "{kind:?} beside {open} others");
            }
            assert!(admit(CallKind::Freeing, 1).is_none());
            assert!(admit(CallKind::Freeing, 0).and(admit(CallKind::KeepAlive, 0)).is_some());
        }
    }

    #[test]
    fn small_work_overtakes_a_large_waiter_but_not_for_ever() {
        let mut ledger = Ledger::new(PARTS * MIB);
        let held = [0; 2].map(|_| claim(&mut ledger, Class::Large, 100 * MIB).unwrap());
        assert_eq!(ledger.used(), 16 * MIB);
        ledger.enqueue(8 * MIB, 1);
        let gone = ledger.enqueue(4 * MIB, 2);
        assert!(ledger.serve_next().is_none());
        assert_eq!(ledger.dequeue(gone), Some(2));
        let mut overtakers = 0;
        while let Some(share) = claim(&mut ledger, Class::Large, MIB) {
            ledger.shrink(share, 0);
            overtakers += 1;
        }
        assert_eq!(overtakers, 7);
        ledger.shrink(held[0], 0);
        assert!(matches!(ledger.serve_next(), Some((1, _))) && !ledger.has_waiters());
    }

    #[test]
    fn a_lower_limit_leaves_the_reserves_of_other_classes() {
        let mut ledger = Ledger::new(4 * PARTS * MIB);
        fill(&mut ledger, Class::Large);
        ledger.set_limit(PARTS * MIB);
        assert_eq!(fill(&mut ledger, Class::Modest), 2);
    }
}
