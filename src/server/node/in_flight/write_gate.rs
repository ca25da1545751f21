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
pub const LARGE_WRITE_BYTES: usize = 64 << 10;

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
pub struct WritePermit {
    gate: Rc<WriteGate>,
    arrival: u64,
    bytes: usize,
    is_in_flight: bool,
}

impl WriteGate {
    /// Adds a write of `bytes` at the end of the queue.
    pub fn enqueue(self: &Rc<WriteGate>, bytes: usize) -> WritePermit {
        let arrival = self.arrivals.get();
        self.arrivals.set(arrival + 1);
        self.waiting.borrow_mut().insert(arrival, None);
        WritePermit { gate: self.clone(), arrival, bytes, is_in_flight: false }
    }

    /// Size of the large writes in flight, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes.get()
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

impl WritePermit {
    /// Starts the write and returns true if the window allows it. Otherwise `waker` is woken when
    /// it does.
    pub fn try_start(&mut self, waker: Option<&Waker>) -> bool {
        let gate = &self.gate;
        let mut waiting = gate.waiting.borrow_mut();
        let is_first = waiting.first_key_value().is_none_or(|(first, _)| *first == self.arrival);
        let in_flight = gate.bytes.get();
        if !is_first || in_flight > 0 && in_flight + self.bytes > gate.window.get() {
            waiting.insert(self.arrival, waker.cloned());
            return false;
        }
        waiting.remove(&self.arrival);
        drop(waiting);
        gate.bytes.set(in_flight + self.bytes);
        self.is_in_flight = true;
        // There may be room for another write.
        gate.wake_next();
        true
    }

    /// Returns the write to its place in the queue, because the leader was busy and wrote nothing.
    pub fn requeue(&mut self) {
        self.gate.window.set((self.gate.window.get() / 2).max(MIN_WINDOW));
        self.release();
        self.gate.waiting.borrow_mut().insert(self.arrival, None);
    }

    /// Enlarges the window after a successful write.
    pub fn on_success(&mut self) {
        let window = self.gate.window.get() + self.bytes / 2;
        self.gate.window.set(window.min(MAX_WINDOW));
    }

    fn release(&mut self) {
        if std::mem::take(&mut self.is_in_flight) {
            self.gate.bytes.set(self.gate.bytes.get() - self.bytes);
        }
    }
}

impl Drop for WritePermit {
    fn drop(&mut self) {
        self.release();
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
        let mut permits: Vec<_> = (0..4).map(|_| gate.enqueue(MAX_WINDOW / 2)).collect();
        assert!(!permits[1].try_start(None), "another came first");
        let begun: Vec<_> = permits.iter_mut().map(|permit| permit.try_start(None)).collect();
        assert_eq!(begun, [true, true, false, false]);
        drop(permits.remove(0));
        assert!(!permits[2].try_start(None) && permits[1].try_start(None));
        drop(permits);
        assert_eq!((gate.bytes.get(), gate.waiting.borrow().len()), (0, 0));
        assert!(
            gate.enqueue(2 * MAX_WINDOW).try_start(None),
            "a single write may exceed the window"
        );
    }

    #[test]
    fn a_busy_leader_makes_the_window_smaller_and_success_makes_it_large_again() {
        let gate = Rc::new(WriteGate::default());
        let (mut first, mut second) = (gate.enqueue(MAX_WINDOW / 2), gate.enqueue(MAX_WINDOW / 2));
        assert!(first.try_start(None) && second.try_start(None));
        first.requeue();
        assert!(!first.try_start(None), "the window is full with the second");
        second.on_success();
        drop(second);
        let mut third = gate.enqueue(MAX_WINDOW / 2);
        assert!(!third.try_start(None), "it came after the first, which went back");
        assert!(first.try_start(None) && !third.try_start(None));
        for _ in 0..10 {
            first.on_success();
        }
        assert!(third.try_start(None));
    }
}
