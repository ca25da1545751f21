//! Simulated faults of a network link in one direction.
//!
//! Everything that node i sends to node j passes through one [`Link`] at the sender. So the fault
//! policy of i→j applies to votes, entries, responses and relayed requests alike, and no message
//! bypasses a partition. Real nodes and the simulator run the same code. It has no clock and no
//! threads, and its only randomness comes from the seeds that it is given. Callers pass in the
//! time.
//!
//! ```text
//!            ┌─────┐  ┌──────┐  ┌───────────┐  ┌──────┐  ┌───────┐  ┌─────────┐  ┌───────┐
//!  admit ──┬►│ cut ├─►│ loss ├─►│ duplicate ├─►│ rate ├─►│ delay ├─►│ reorder ├─►│ queue ├─► due
//!          │ └──┬──┘  └──┬───┘  └───────────┘  └──────┘  └───────┘  └─────────┘  └───────┘
//!          │    ▼        ▼        two copies     time of   time of    extra time   limited size;
//!          │ dropped  dropped     continue       sending   arrival    for some     a stall keeps
//!          │                                                                       everything here
//!          │
//!          └─────────── without a policy: one branch, no queue ───────────────────────────►
//! ```
//!
//! Each fault is a small module that does one thing, like the toxics of toxiproxy. Each has its own
//! random generator. So adding or removing a fault does not change what the preceding faults do to
//! the same messages, and a failing scenario can be reduced.
//!
//! # Rules
//!
//! - *Order.* Messages of the same [`Class`] leave in the order in which they arrived, whatever the
//!   delay, jitter and rate, as on a stream socket. Only [`reorder`] changes the order.
//! - *Heartbeats do not wait for bulk data.* [`Class::Control`] has priority on a link with a
//!   limited rate ([`rate`]), and its own space in the queue. A slow link must seem slow, not dead.
//! - *Limited memory.* The queue holds a limited number of messages and bytes of each class
//!   ([`QueueLimits`]). If it is full, the **newest** message is dropped. Dropped messages must be
//!   sent again in any case, but a receiver can use the entries before a gap, and not those after
//!   it.
//! - *Policy changes take effect immediately.* A cut drops all waiting messages. Any other change
//!   delivers them now, in order.
//!
//! # Details
//!
//! Faults apply to *messages*, not to packets or bytes. A duplicated message is a copy in memory,
//! so the receiver must either recognize it or be unaffected by it. Counters count only the effects
//! of faults. A link without faults costs one branch, and counts nothing.

pub mod cut;
pub mod delay;
pub mod duplicate;
pub mod loss;
mod policy;
mod queue;
pub mod rate;
pub mod reorder;
pub mod stall;

#[cfg(test)]
mod tests;

pub use policy::{Distribution, InvalidPolicy, MAX_DELAY, Policy};
pub use queue::{QueueLimits, QueueSize};

use self::delay::Delay;
use self::duplicate::Duplicate;
use self::loss::Loss;
use self::queue::Queue;
use self::rate::Rate;
use self::reorder::Reorder;
use kvraft_types::{Instant, Random};

/// Priority of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Class {
    /// Small and urgent messages: heartbeats, votes, responses.
    Control,
    /// Messages with data.
    Bulk,
}

/// Numbers of messages that the faults of a link have affected since it was created. They never
/// decrease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Counters {
    /// Dropped by a cut, on arrival or while waiting.
    pub cut: u64,
    /// Dropped by loss.
    pub lost: u64,
    /// Dropped because the queue was full.
    pub overflowed: u64,
    /// Duplicated.
    pub duplicated: u64,
    /// Delayed by rate, delay, reordering or a stall.
    pub delayed: u64,
    /// Held back so that later messages overtake them.
    pub reordered: u64,
}

impl Counters {
    /// Returns each counter with its name.
    pub fn by_effect(&self) -> [(&'static str, u64); 6] {
        let Counters { cut, lost, overflowed, duplicated, delayed, reordered } = *self;
        [
            ("cut", cut),
            ("lost", lost),
            ("overflowed", overflowed),
            ("duplicated", duplicated),
            ("delayed", delayed),
            ("reordered", reordered),
        ]
    }
}

/// Link in one direction, with its fault policy and the messages that are waiting.
#[derive(Clone, Debug)]
pub struct Link<M> {
    /// True if there are no faults and no waiting messages. A healthy link checks only this field.
    clear: bool,
    policy: Policy,
    loss: Loss,
    duplicate: Duplicate,
    rate: Rate,
    delay: Delay,
    reorder: Reorder,
    queue: Queue<M>,
    counters: Counters,
}

impl<M: Clone> Link<M> {
    /// Creates a link without faults. Later faults get their randomness from `random`.
    pub fn new(random: Random) -> Link<M> {
        Link::with_bounds(random, QueueLimits::default())
    }

    /// Creates a link whose queue is limited to `bounds`.
    pub fn with_bounds(mut random: Random, bounds: QueueLimits) -> Link<M> {
        let mut own = || Random::from_seed(random.bits());
        Link {
            clear: true,
            policy: Policy::default(),
            loss: Loss::new(own()),
            duplicate: Duplicate::new(own()),
            rate: Rate::default(),
            delay: Delay::new(own()),
            reorder: Reorder::new(own()),
            queue: Queue::new(bounds),
            counters: Counters::default(),
        }
    }

    /// Replaces the policy. Waiting messages are dropped if the new policy cuts the link, and
    /// otherwise delivered now. Setting the current policy again has no effect.
    pub fn set_policy(&mut self, policy: Policy, now: Instant) -> Result<(), InvalidPolicy> {
        policy.validate()?;
        if policy == self.policy {
            return Ok(());
        }
        if policy.cut {
            self.counters.cut += self.queue.clear();
        } else {
            self.queue.release(now);
        }
        self.rate = Rate::default();
        self.policy = policy;
        self.update_clear();
        Ok(())
    }

    /// Sends a message of `size` bytes. Returns the message if it leaves immediately. Otherwise it
    /// is dropped, or it waits until [`Link::due`] returns it. [`Link::due`] also returns the copy
    /// of a duplicated message.
    #[inline]
    pub fn admit(&mut self, message: M, class: Class, size: usize, now: Instant) -> Option<M> {
        if self.clear {
            return Some(message);
        }
        self.apply_faults(message, class, size, now)
    }

    fn apply_faults(&mut self, message: M, class: Class, size: usize, now: Instant) -> Option<M> {
        if cut::cuts(&self.policy) {
            self.counters.cut += 1;
            return None;
        }
        if self.loss.loses(&self.policy) {
            self.counters.lost += 1;
            return None;
        }
        let copy = self.duplicate.doubles(&self.policy).then(|| message.clone());
        let leaving = self.send_or_queue(message, class, size, now);
        if let Some(copy) = copy {
            self.counters.duplicated += 1;
            if let Some(at) = self.leaves_at(class, size, now) {
                self.hold(copy, class, size, at, now);
            }
        }
        self.update_clear();
        leaving
    }

    /// Queues the message, or returns it if it can leave immediately.
    fn send_or_queue(&mut self, message: M, class: Class, size: usize, now: Instant) -> Option<M> {
        let at = self.leaves_at(class, size, now)?;
        if at <= now && !self.queue.is_due(now) && !stall::stalls(&self.policy) {
            return Some(message);
        }
        self.hold(message, class, size, at, now);
        None
    }

    /// Returns the time at which a message that is sent now leaves; `None` if the queue is full.
    /// This is checked first: a dropped message must not use up the rate, or the link would carry
    /// less than its rate.
    fn leaves_at(&mut self, class: Class, size: usize, now: Instant) -> Option<Instant> {
        if !self.queue.has_room_for(class, size) {
            self.counters.overflowed += 1;
            return None;
        }
        let sent = self.rate.sent_at(&self.policy, class, size, now);
        let arrives = self.queue.in_order(class, sent + self.delay.draw(&self.policy));
        let hold = self.reorder.holds_back(&self.policy);
        self.counters.reordered += u64::from(hold.is_some());
        Some(arrives + hold.unwrap_or_default())
    }

    fn hold(&mut self, message: M, class: Class, size: usize, at: Instant, now: Instant) {
        self.counters.delayed += u64::from(at > now || stall::stalls(&self.policy));
        self.queue.push(message, class, size, at);
    }

    /// Returns the messages that leave by `now`, in order.
    pub fn due(&mut self, now: Instant) -> impl Iterator<Item = M> {
        std::iter::from_fn(move || {
            if stall::stalls(&self.policy) {
                return None;
            }
            let message = self.queue.pop(now);
            self.update_clear();
            message
        })
    }

    /// Returns the time at which [`Link::due`] has the next message, if no other is sent before.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.queue.next().filter(|_| !stall::stalls(&self.policy))
    }

    /// Returns the current policy.
    pub fn policy(&self) -> &Policy {
        &self.policy
    }

    /// Returns the counters.
    pub fn counters(&self) -> Counters {
        self.counters
    }

    /// Returns the waiting messages in the order in which they leave.
    pub fn messages(&self) -> impl Iterator<Item = &M> {
        self.queue.messages()
    }

    /// Returns the number of waiting messages, and their bytes.
    pub fn waiting(&self) -> QueueSize {
        self.queue.held()
    }

    /// Updates `clear`.
    fn update_clear(&mut self) {
        self.clear = self.policy.is_empty() && self.queue.next().is_none();
    }
}

/// Returns the number of bulk messages that `link` holds back.
pub fn delayed_bulk<M>(link: &Link<M>) -> usize {
    link.queue.bulk_messages()
}
