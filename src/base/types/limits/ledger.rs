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
//! Only [`Class::Large`] is waited for, its reserve fits any one claim, and a waiter holds none of
//! it ([`Ledger::enqueue`]). So the first waiter is served once the running work has ended.
//!
//! # Caveats
//! One claim counts as at most a quarter of the budget, so that a list of the whole store can be
//! served. Such a list shares its bytes with the store.

use std::collections::BTreeMap;

use crate::limits::Limits;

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
    /// Request, or its first bytes, whose call waits for room.
    Waiting,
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

/// Part of the budget that has been granted. It cannot be copied, so it returns only once.
#[derive(Debug)]
pub struct Share {
    class: Class,
    bytes: usize,
    /// True if it counts as an open call while it has bytes.
    is_call: bool,
}

impl Share {
    pub fn empty(class: Class) -> Share {
        Share { class, bytes: 0, is_call: false }
    }

    pub fn class(&self) -> Class {
        self.class
    }

    pub fn bytes(&self) -> usize {
        self.bytes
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
    /// Highest limit since the ledger was last empty. The sum of `used` never exceeds it.
    ceiling: usize,
    /// Sum of the shares of each class.
    used: [usize; CLASSES],
    /// Number of each class's shares that have bytes. It is zero exactly if `used` is.
    shares: [usize; CLASSES],
    /// Number of those shares that are calls, so at most the sum of `shares`.
    calls: usize,
    waiters: BTreeMap<Place, (usize, W)>,
    /// Sum of the bytes that large work has ever been granted.
    granted: u64,
    arrivals: u64,
}

impl<W> Ledger<W> {
    pub fn new(limit: usize) -> Ledger<W> {
        Ledger {
            limit,
            ceiling: limit,
            used: [0; CLASSES],
            shares: [0; CLASSES],
            calls: 0,
            waiters: BTreeMap::new(),
            granted: 0,
            arrivals: 0,
        }
    }

    pub fn limit(&self) -> usize {
        self.limit
    }

    /// Changes the limit. Existing shares stay, and each class still gets its reserve.
    pub fn set_limit(&mut self, limit: usize) {
        self.limit = limit;
        self.ceiling = if self.used() == 0 { limit } else { self.ceiling.max(limit) };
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
        let mut share = Share { is_call: true, ..Share::empty(class) };
        self.grant(&mut share, class, limits.call_bytes).then_some(share)
    }

    /// Grows a share to `bytes` of `class`, if there is room and no waiter comes first.
    pub fn grow(&mut self, share: &mut Share, class: Class, bytes: usize) -> bool {
        let due = self.granted + self.counted(bytes) as u64;
        let is_next = self.waiters.first_key_value().is_none_or(|(first, _)| due < first.due);
        self.counted(bytes) <= share.bytes
            || (class != Class::Large || is_next) && self.grant(share, class, bytes)
    }

    /// Returns all but `bytes` of a share.
    pub fn shrink(&mut self, share: &mut Share, bytes: usize) {
        self.resize(share, share.class, bytes.min(share.bytes));
    }

    /// Adds a waiter for large work, whose owner keeps `held` meanwhile. That share leaves the
    /// large work, and the waiter is refused if [`Class::Waiting`] has no room for it. Otherwise:
    ///
    /// 1. Nine transactions, which each compare a large value, take all the room for large work.
    /// 2. Each needs more for its response, and waits for the others to end.
    pub fn enqueue(&mut self, held: &mut Share, bytes: usize, waiter: W) -> Option<Place> {
        let is_large = held.class == Class::Large && held.bytes > 0;
        if is_large && !self.grant(held, Class::Waiting, held.bytes) {
            return None;
        }
        self.arrivals += 1;
        let due = self.granted + self.counted(bytes) as u64;
        let place = Place { due, arrival: self.arrivals };
        self.waiters.insert(place, (bytes, waiter));
        Some(place)
    }

    /// Removes a waiter that has given up, unless it has been served.
    pub fn dequeue(&mut self, place: Place) -> Option<W> {
        self.waiters.remove(&place).map(|(_, waiter)| waiter)
    }

    /// Serves the first waiter, if there is room for it.
    pub fn serve_next(&mut self) -> Option<(W, Share)> {
        let (&place, &(bytes, _)) = self.waiters.first_key_value()?;
        let mut share = Share::empty(Class::Large);
        if !self.grant(&mut share, Class::Large, bytes) {
            return None;
        }
        Some((self.dequeue(place)?, share))
    }

    fn counted(&self, bytes: usize) -> usize {
        bytes.min(self.limit / PARTS * RESERVES[Class::Large as usize])
    }

    /// Changes a share to `bytes` of `class`, if there is room.
    fn grant(&mut self, share: &mut Share, class: Class, bytes: usize) -> bool {
        let bytes = self.counted(bytes);
        let part = self.limit / PARTS;
        let mut used = self.used;
        used[share.class as usize] -= share.bytes;
        used[class as usize] += bytes;
        let borrowed = |index: usize| used[index].saturating_sub(part * RESERVES[index]);
        let all_borrowed = || (0..CLASSES).map(borrowed).sum::<usize>();
        if borrowed(class as usize) > 0 && all_borrowed() > part * SHARED[class as usize] {
            return false;
        }
        if class == Class::Large {
            self.granted += (bytes - share.bytes) as u64;
        }
        self.resize(share, class, bytes);
        true
    }

    /// Changes a share together with the sums. Nothing else changes either.
    fn resize(&mut self, share: &mut Share, class: Class, bytes: usize) {
        let old = share.class as usize;
        assert!(share.bytes <= self.used[old], "{share:?} is not from this ledger");
        self.used[old] -= share.bytes;
        self.shares[old] -= usize::from(share.bytes > 0);
        self.calls -= usize::from(share.is_call && share.bytes > 0);
        share.class = class;
        share.bytes = bytes;
        self.used[class as usize] += bytes;
        self.shares[class as usize] += usize::from(bytes > 0);
        self.calls += usize::from(share.is_call && bytes > 0);

        assert_eq!(self.used[old] == 0, self.shares[old] == 0, "the shares must add up");
        assert!(self.calls <= self.shares.iter().sum(), "each call must have a share");
        assert!(self.used() <= self.ceiling, "the sum must stay within the budget");
    }
}

#[cfg(test)]
mod tests {
    use crate::Random;

    use super::*;

    const MIB: usize = 1 << 20;
    const ALL: [Class; CLASSES] = {
        use Class::*;
        [Freeing, Modest, Busy, Output, Waiting, Large, ModestLasting, Lasting]
    };

    fn claim(ledger: &mut Ledger<u8>, class: Class, bytes: usize) -> Option<Share> {
        let mut share = Share::empty(class);
        ledger.grow(&mut share, class, bytes).then_some(share)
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
        let mut held = [0; 2].map(|_| claim(&mut ledger, Class::Large, 100 * MIB).unwrap());
        assert_eq!(ledger.used(), 16 * MIB);
        let nothing = &mut Share::empty(Class::Large);
        ledger.enqueue(nothing, 8 * MIB, 1);
        let gone = ledger.enqueue(nothing, 4 * MIB, 2).unwrap();
        assert!(ledger.serve_next().is_none());
        assert_eq!(ledger.dequeue(gone), Some(2));
        let mut overtakers = 0;
        while let Some(mut share) = claim(&mut ledger, Class::Large, MIB) {
            ledger.shrink(&mut share, 0);
            overtakers += 1;
        }
        assert_eq!(overtakers, 7);
        ledger.shrink(&mut held[0], 0);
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
