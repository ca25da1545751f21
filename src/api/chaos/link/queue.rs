//! Queue of waiting messages, ordered by the time at which they leave.
//!
//! The two classes share this order, but have separate limits: control messages are few and small,
//! and must not be dropped because the queue is full of entries.
//!
//! If there is no space, the newest message is dropped, as routers do. Dropping the oldest would be
//! worse, because a receiver can use the entries *before* a gap, and none after it.

use std::collections::BTreeMap;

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
struct DelayedMessage<M> {
    message: M,
    class: Class,
    size: usize,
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

    /// Queues a message until `at`. The caller must have checked that there is space.
    pub fn push(&mut self, message: M, class: Class, size: usize, at: Instant) {
        let held = &mut self.lane(class).held;
        held.messages += 1;
        held.bytes = held.bytes.saturating_add(size);
        self.arrivals += 1;
        self.waiting.insert((at, self.arrivals), DelayedMessage { message, class, size });
    }

    /// Removes and returns the first message, if it leaves by `now`.
    pub fn pop(&mut self, now: Instant) -> Option<M> {
        let first = self.waiting.first_entry().filter(|first| first.key().0 <= now)?;
        let DelayedMessage { message, class, size } = first.remove();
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
        let waiting = std::mem::take(&mut self.waiting);
        self.waiting = waiting
            .into_values()
            .zip(self.arrivals + 1..)
            .map(|(waiting, arrival)| ((now, arrival), waiting))
            .collect();
        self.arrivals += self.waiting.len() as u64;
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
