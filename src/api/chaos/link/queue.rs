//! Queue of waiting messages, ordered by the time at which they leave.
//!
//! The two classes share this order, but have separate limits: control messages are few and small,
//! and must not be dropped because the queue is full of entries.
//!
//! If there is no space, the newest message is dropped, as routers do. Dropping the oldest would be
//! worse, because a receiver can use the entries *before* a gap, and none after it.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Class;
use kvraft_types::Instant;

/// Limits for each class. A single message may wait whatever its size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueLimits {
    pub control: QueueSize,
    pub bulk: QueueSize,
}

/// Number of messages, and their bytes as counted by the caller.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QueueSize {
    pub messages: usize,
    pub bytes: usize,
}

impl Default for QueueLimits {
    /// The bulk limit is twice the maximum that a leader has in flight to one follower.
    fn default() -> QueueLimits {
        QueueLimits {
            control: QueueSize { messages: 4096, bytes: 1 << 20 },
            bulk: QueueSize { messages: 8192, bytes: 16 << 20 },
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Queue<M> {
    /// Messages by the time at which they leave, then by order of arrival.
    waiting: BTreeMap<(Instant, u64), DelayedMessage<M>>,
    arrivals: u64,
    control: ClassState,
    bulk: ClassState,
}

#[derive(Clone, Debug)]
pub(super) struct DelayedMessage<M> {
    message: M,
    /// Position in the order of arrival.
    number: u64,
    pub class: Class,
    pub size: usize,
    pub times: Times,
}

/// Schedule of one message.
#[derive(Clone, Copy, Debug)]
pub(super) struct Times {
    /// Time at which its last byte has passed the rate.
    pub sent: Instant,
    /// Time for which it is held back, so that others overtake it.
    pub hold: Duration,
    pub leaves: Instant,
}

/// State of one class.
#[derive(Clone, Debug)]
struct ClassState {
    bounds: QueueSize,
    held: QueueSize,
    /// No further message of this class leaves before this time, unless reordering applies.
    last: Instant,
}

impl ClassState {
    fn new(bounds: QueueSize) -> ClassState {
        ClassState { bounds, held: QueueSize::default(), last: Instant::default() }
    }

    fn has_room_for(&self, size: usize) -> bool {
        let fits = self.held.messages < self.bounds.messages
            && self.held.bytes.saturating_add(size) <= self.bounds.bytes;
        fits || self.held.messages == 0
    }
}

impl<M> Queue<M> {
    pub fn messages(&self) -> impl Iterator<Item = &M> {
        self.waiting.values().map(|delayed| &delayed.message)
    }

    pub fn new(bounds: QueueLimits) -> Queue<M> {
        Queue {
            waiting: BTreeMap::new(),
            arrivals: 0,
            control: ClassState::new(bounds.control),
            bulk: ClassState::new(bounds.bulk),
        }
    }

    fn lane(&mut self, class: Class) -> &mut ClassState {
        match class {
            Class::Control => &mut self.control,
            Class::Bulk => &mut self.bulk,
        }
    }

    /// Returns the time at which a message leaves that is due at `at`, but must stay behind the
    /// previous messages of its class.
    pub fn in_order(&mut self, class: Class, at: Instant) -> Instant {
        let lane = self.lane(class);
        lane.last = lane.last.max(at);
        lane.last
    }

    pub fn bulk_messages(&self) -> usize {
        self.bulk.held.messages
    }

    /// Returns true if one more message may wait.
    pub fn has_room_for(&mut self, class: Class, size: usize) -> bool {
        self.lane(class).has_room_for(size)
    }

    /// Queues a message. The caller must have checked that there is space.
    pub fn push(&mut self, message: M, class: Class, size: usize, times: Times) {
        let held = &mut self.lane(class).held;
        held.messages += 1;
        held.bytes = held.bytes.saturating_add(size);
        self.arrivals += 1;
        self.put_back(DelayedMessage { message, number: self.arrivals, class, size, times });
    }

    /// Returns all messages in the order of their arrival. They still count as waiting, and the
    /// caller must [put each back](Queue::put_back).
    pub fn take_all(&mut self) -> Vec<DelayedMessage<M>> {
        self.control.last = Instant::default();
        self.bulk.last = Instant::default();
        let mut all: Vec<_> = std::mem::take(&mut self.waiting).into_values().collect();
        all.sort_by_key(|delayed| delayed.number);
        all
    }

    pub fn put_back(&mut self, delayed: DelayedMessage<M>) {
        self.waiting.insert((delayed.times.leaves, delayed.number), delayed);
    }

    /// Postpones the first bulk message that has not passed the rate by `now`, and all after it.
    pub fn postpone_unsent_bulk(&mut self, now: Instant, by: Duration) {
        let bulk = self.waiting.values().filter(|it| it.class == Class::Bulk);
        let unsent = bulk.filter(|it| it.times.sent > now);
        let Some(first) = unsent.map(|it| it.number).min() else { return };
        let is_late = |it: &DelayedMessage<M>| it.class == Class::Bulk && it.number >= first;
        let late: Vec<_> = self.waiting.extract_if(.., |_, it| is_late(it)).collect();
        self.bulk.last = self.bulk.last + by;
        for (_, mut delayed) in late {
            delayed.times.sent = delayed.times.sent + by;
            delayed.times.leaves = delayed.times.leaves + by;
            self.put_back(delayed);
        }
    }

    /// Returns the time before which no further control message leaves.
    pub fn last_control(&self) -> Instant {
        self.control.last
    }

    /// Removes and returns the first message, if it leaves by `now`.
    pub fn pop(&mut self, now: Instant) -> Option<M> {
        let first = self.waiting.first_entry().filter(|first| first.key().0 <= now)?;
        let DelayedMessage { message, class, size, .. } = first.remove();
        let held = &mut self.lane(class).held;
        held.messages -= 1;
        held.bytes = held.bytes.saturating_sub(size);
        Some(message)
    }

    /// Returns true if a message leaves by `now`.
    pub fn is_due(&self, now: Instant) -> bool {
        self.next().is_some_and(|at| at <= now)
    }

    /// Returns the time at which the first message leaves.
    pub fn next(&self) -> Option<Instant> {
        self.waiting.first_key_value().map(|((at, _), _)| *at)
    }

    /// Makes all messages leave now, in their order.
    pub fn release(&mut self, now: Instant) {
        for delayed in std::mem::take(&mut self.waiting).into_values() {
            self.arrivals += 1;
            let times = Times { sent: now, hold: Duration::ZERO, leaves: now };
            self.put_back(DelayedMessage { number: self.arrivals, times, ..delayed });
        }
        self.control.last = now;
        self.bulk.last = now;
    }

    /// Drops all messages and returns their number.
    pub fn clear(&mut self) -> u64 {
        let dropped = self.waiting.len() as u64;
        self.waiting.clear();
        for lane in [&mut self.control, &mut self.bulk] {
            *lane = ClassState::new(lane.bounds);
        }
        dropped
    }

    /// Returns the waiting messages and bytes of both classes.
    pub fn held(&self) -> QueueSize {
        QueueSize {
            messages: self.waiting.len(),
            bytes: self.control.held.bytes.saturating_add(self.bulk.held.bytes),
        }
    }
}
