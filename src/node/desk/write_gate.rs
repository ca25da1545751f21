//! Queue for large writes, so that a burst of them waits instead of being refused.
//!
//! # The problem
//! A leader limits the bytes that are not applied yet, and the link to a leader limits the bytes
//! that are not sent yet. Many clients that write large values at the same time exceed these
//! limits. If the excess were refused, most of these writes would fail, although the cluster could
//! accept them a moment later.
//!
//! # The rule
//! A node allows a few megabytes of large writes in flight, its *window*. Further ones wait in the
//! order in which they arrived. Small writes never wait here, so a client that stores files does
//! not delay one that holds a lock.
//!
//! The other nodes have windows too, and one leader receives the writes of all nodes. If it has too
//! much in flight, it reports "busy". The write then returns to its place in the queue, and the
//! window shrinks to half. It grows again with each successful write, like the window of TCP (RFC
//! 5681).

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::task::Waker;

/// Size in bytes above which a write waits for its turn.
pub const LARGE: usize = 64 << 10;

/// Limits of the window, in bytes. The windows of two nodes together do not exceed what a leader
/// accepts.
const MAX_WINDOW: usize = 8 << 20;
const MIN_WINDOW: usize = 1 << 20;

/// Queue for large writes, and the window of this node.
#[derive(Debug)]
pub struct WriteGate {
    /// Waiting writes, by order of arrival.
    waiting: RefCell<BTreeMap<u64, Option<Waker>>>,
    arrivals: Cell<u64>,
    /// Bytes in flight.
    bytes: Cell<usize>,
    window: Cell<usize>,
}

impl Default for WriteGate {
    fn default() -> WriteGate {
        let (waiting, arrivals, bytes) = Default::default();
        WriteGate { waiting, arrivals, bytes, window: Cell::new(MAX_WINDOW) }
    }
}

/// Turn of one write. Dropping it lets the next write proceed.
#[derive(Debug)]
pub struct Turn {
    gate: Rc<WriteGate>,
    arrival: u64,
    bytes: usize,
    is_under_way: bool,
}

impl WriteGate {
    /// Adds a write of `bytes` at the end of the queue.
    pub fn arrive(self: &Rc<WriteGate>, bytes: usize) -> Turn {
        let arrival = self.arrivals.get();
        self.arrivals.set(arrival + 1);
        self.waiting.borrow_mut().insert(arrival, None);
        Turn { gate: self.clone(), arrival, bytes, is_under_way: false }
    }

    /// Wakes all waiting writes.
    pub fn wake_all(&self) {
        let wakers = self.waiting.borrow_mut().values_mut().filter_map(Option::take).collect();
        let wakers: Vec<Waker> = wakers;
        wakers.into_iter().for_each(Waker::wake);
    }

    fn wake_next(&self) {
        let waker = self.waiting.borrow_mut().first_entry().and_then(|mut it| it.get_mut().take());
        waker.into_iter().for_each(Waker::wake);
    }
}

impl Turn {
    /// Starts the write and returns true if the window allows it. Otherwise `waker` is woken when
    /// it does.
    pub fn begins(&mut self, waker: Option<&Waker>) -> bool {
        let gate = &self.gate;
        let mut waiting = gate.waiting.borrow_mut();
        let is_first = waiting.first_key_value().is_none_or(|(first, _)| *first == self.arrival);
        let under_way = gate.bytes.get();
        if !is_first || under_way > 0 && under_way + self.bytes > gate.window.get() {
            waiting.insert(self.arrival, waker.cloned());
            return false;
        }
        waiting.remove(&self.arrival);
        drop(waiting);
        gate.bytes.set(under_way + self.bytes);
        self.is_under_way = true;
        // There may be room for another write.
        gate.wake_next();
        true
    }

    /// Returns the write to its place in the queue, because the leader was busy and wrote nothing.
    pub fn is_put_off(&mut self) {
        self.gate.window.set((self.gate.window.get() / 2).max(MIN_WINDOW));
        self.leave();
        self.gate.waiting.borrow_mut().insert(self.arrival, None);
    }

    /// Enlarges the window after a successful write.
    pub fn succeeds(&mut self) {
        let window = self.gate.window.get() + self.bytes / 2;
        self.gate.window.set(window.min(MAX_WINDOW));
    }

    fn leave(&mut self) {
        if std::mem::take(&mut self.is_under_way) {
            self.gate.bytes.set(self.gate.bytes.get() - self.bytes);
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.leave();
        self.gate.waiting.borrow_mut().remove(&self.arrival);
        self.gate.wake_next();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_start_in_order_as_the_window_allows() {
        let gate = Rc::new(WriteGate::default());
        let mut turns: Vec<_> = (0..4).map(|_| gate.arrive(MAX_WINDOW / 2)).collect();
        assert!(!turns[1].begins(None), "another came first");
        let begun: Vec<_> = turns.iter_mut().map(|turn| turn.begins(None)).collect();
        assert_eq!(begun, [true, true, false, false]);
        drop(turns.remove(0));
        assert!(!turns[2].begins(None) && turns[1].begins(None));
        drop(turns);
        assert_eq!((gate.bytes.get(), gate.waiting.borrow().len()), (0, 0));
        assert!(gate.arrive(2 * MAX_WINDOW).begins(None), "a single write may exceed the window");
    }

    #[test]
    fn a_busy_leader_makes_the_window_smaller_and_success_makes_it_large_again() {
        let gate = Rc::new(WriteGate::default());
        let (mut first, mut second) = (gate.arrive(MAX_WINDOW / 2), gate.arrive(MAX_WINDOW / 2));
        assert!(first.begins(None) && second.begins(None));
        first.is_put_off();
        assert!(!first.begins(None), "the window is full with the second");
        second.succeeds();
        drop(second);
        let mut third = gate.arrive(MAX_WINDOW / 2);
        assert!(!third.begins(None), "it came after the first, which went back");
        assert!(first.begins(None) && !third.begins(None));
        for _ in 0..10 {
            first.succeeds();
        }
        assert!(third.begins(None));
    }
}
