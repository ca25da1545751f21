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
//!   delay, jitter and rate, as on a stream socket. So on a busy link, a message also waits for
//!   slower ones before it. Only [`reorder`] changes the order.
//! - *Heartbeats do not wait for bulk data.* [`Class::Control`] has priority on a link with a
//!   limited rate ([`rate`]), and its own space in the queue. A slow link must seem slow, not dead.
//! - *Limited memory.* The queue holds a limited number of messages and bytes of each class
//!   ([`QueueLimits`]). If it is full, the **newest** message is dropped. Dropped messages must be
//!   sent again in any case, but a receiver can use the entries before a gap, and not those after
//!   it.
//! - *Policy changes take effect immediately.* A cut drops all waiting messages. After any other
//!   change, [`Link::set_policy`] delivers them now, in order. With [`set_faults`], they still wait
//!   for the faults that remain.
//!
//! # Details
//!
//! Faults apply to *messages*, not to packets or bytes. A duplicated message is a copy in memory,
//! so the receiver must either recognize it or be unaffected by it. Counters count only the effects
//! of faults. A link without faults costs one branch, and counts nothing.

mod bursts;
pub mod cut;
pub mod delay;
pub mod duplicate;
pub mod loss;
mod overlap;
mod policy;
mod possible;
mod queue;
pub mod rate;
pub mod reorder;
pub mod stall;

#[cfg(test)]
mod measurements;
#[cfg(test)]
mod tests;

pub use overlap::set_faults;
pub use policy::{Distribution, InvalidPolicy, MAX_DELAY, Policy};
pub use possible::{ImpossibleFault, check_possible};
pub use queue::{QueueLimits, QueueSize};

use std::time::Duration;

use self::delay::Delay;
use self::duplicate::Duplicate;
use self::loss::Loss;
use self::queue::{Queue, Times};
use self::rate::Rate;
use self::reorder::Reorder;
use kvraft_types::{Instant, Random};

/// Sending time of control messages after which the waiting bulk messages are postponed by it.
/// Doing that for each control message would take too long with a full queue.
const POSTPONEMENT_STEP: Duration = Duration::from_millis(20);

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
    /// Sum of the `faults`.
    policy: Policy,
    faults: Vec<Policy>,
    /// One for each fault, because each has its own bursts.
    losses: Vec<Loss>,
    duplicate: Duplicate,
    rate: Rate,
    /// Time that control messages have taken from the bulk messages that wait for the rate.
    borrowed: Duration,
    delay: Delay,
    reorder: Reorder,
    queue: Queue<M>,
    counters: Counters,
    /// Source of further generators.
    random: Random,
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
            faults: Vec::new(),
            losses: vec![Loss::new(own())],
            duplicate: Duplicate::new(own()),
            rate: Rate::default(),
            borrowed: Duration::ZERO,
            delay: Delay::new(own()),
            reorder: Reorder::new(own()),
            queue: Queue::new(bounds),
            counters: Counters::default(),
            random,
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
        self.faults = vec![policy.clone()];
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
        if self.loses() {
            self.counters.lost += 1;
            return None;
        }
        let copy = self.duplicate.doubles(&self.policy).then(|| message.clone());
        let leaving = self.send_or_queue(message, class, size, now);
        if let Some(copy) = copy {
            self.counters.duplicated += 1;
            if let Some(times) = self.schedule(class, size, now) {
                self.hold(copy, class, size, times, now);
            }
        }
        self.update_clear();
        leaving
    }

    fn loses(&mut self) -> bool {
        while self.losses.len() < self.faults.len() {
            self.losses.push(Loss::new(Random::from_seed(self.random.bits())));
        }
        // Every fault sees every message, so that its bursts keep their length.
        let faults = self.losses.iter_mut().zip(&self.faults);
        faults.fold(false, |is_lost, (loss, fault)| is_lost | loss.loses(fault))
    }

    /// Queues the message, or returns it if it can leave immediately.
    fn send_or_queue(&mut self, message: M, class: Class, size: usize, now: Instant) -> Option<M> {
        let times = self.schedule(class, size, now)?;
        if times.leaves <= now && !self.queue.is_due(now) && !stall::stalls(&self.policy) {
            return Some(message);
        }
        self.hold(message, class, size, times, now);
        None
    }

    /// Returns the times of a message that is handed in now; `None` if the queue is full.
    /// This is checked first: a dropped message must not use up the rate, or the link would carry
    /// less than its rate.
    fn schedule(&mut self, class: Class, size: usize, now: Instant) -> Option<Times> {
        if !self.queue.has_room_for(class, size) {
            self.counters.overflowed += 1;
            return None;
        }
        let sent = self.rate.sent_at(&self.policy, class, size, now);
        if let (Class::Control, Some(rate)) = (class, self.policy.rate) {
            self.borrowed += rate::time_for(size, rate);
            if self.borrowed >= POSTPONEMENT_STEP {
                self.queue.postpone_unsent_bulk(now, std::mem::take(&mut self.borrowed));
            }
        }
        let arrives = self.arrival(class, sent);
        let hold: Duration = self.faults.iter().filter_map(|it| self.reorder.holds_back(it)).sum();
        self.counters.reordered += u64::from(!hold.is_zero());
        Some(Times { sent, hold, leaves: arrives + hold })
    }

    /// Returns the time at which a message arrives in order if its last byte is `sent` then.
    fn arrival(&mut self, class: Class, sent: Instant) -> Instant {
        let delay: Duration = self.faults.iter().map(|fault| self.delay.draw(fault)).sum();
        self.queue.in_order(class, sent + delay)
    }

    fn hold(&mut self, message: M, class: Class, size: usize, times: Times, now: Instant) {
        self.counters.delayed += u64::from(times.leaves > now || stall::stalls(&self.policy));
        self.queue.push(message, class, size, times);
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

/// Returns the least time for which `link` would delay a control message now.
pub fn urgent_delay<M>(link: &Link<M>, now: Instant) -> Duration {
    link.queue.last_control().max(now).since(now)
}

/// Returns the number of bulk messages that `link` holds back.
pub fn delayed_bulk<M>(link: &Link<M>) -> usize {
    link.queue.bulk_messages()
}
