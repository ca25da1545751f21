//! The two connections from one host to another: in order, with a bandwidth and a delay.

use std::collections::VecDeque;
use std::time::Duration;

use crate::{SimulatedCore, format};
use kvraft_chaos::link::rate::Rate;
use kvraft_chaos::link::{Class, Policy};
use kvraft_replica::PeerMessage;
use kvraft_replica::transport::{
    ResendFilter, delivery_timeout, is_congested, is_large_forward, may_overtake,
};
use kvraft_storage::Identity;
use kvraft_types::known_bugs::{EnabledBug, HostBug};
use kvraft_types::{Instant, NodeId};

/// Interval at which the hosts read their links and their timers.
pub const TICK: Duration = Duration::from_millis(5);

/// Message with its sender and its receiver.
pub type Envelope<M> = (NodeId, Identity, PeerMessage<M>);

/// Message on the main connection that the sender does not know to be delivered.
struct Call {
    class: Class,
    bytes: usize,
    is_large_forward: bool,
    returns: Instant,
    deadline: Instant,
}

pub struct Link<C: SimulatedCore> {
    /// Only the rate and the delay apply.
    policy: Policy,
    rate: Rate,
    resends: ResendFilter<C>,
    calls: VecDeque<Call>,
    /// Requests on the urgent connection: the time at which each returns, and its size.
    overtaking: VecDeque<(Instant, usize)>,
    /// Messages by the time of their arrival.
    arrivals: VecDeque<(Instant, Envelope<C::Message>)>,
    pub sent_bytes: usize,
}

impl<C: SimulatedCore> Link<C> {
    pub fn new(bytes_per_second: Option<u64>, delay: Duration) -> Link<C> {
        let policy = Policy { rate: bytes_per_second, delay, ..Policy::default() };
        let (rate, resends, calls, overtaking, arrivals) = Default::default();
        Link { policy, rate, resends, calls, overtaking, arrivals, sent_bytes: 0 }
    }

    /// Loses everything that is on its way.
    pub fn close(&mut self) {
        *self =
            Link { sent_bytes: self.sent_bytes, ..Link::new(self.policy.rate, self.policy.delay) };
    }

    pub fn send(&mut self, now: Instant, envelope: Envelope<C::Message>, bugs: EnabledBug) {
        let (from, to, mut message) = envelope;
        let (class, _) = format::class_and_size::<C>(&message);
        if class == Class::Bulk && !bugs.is(HostBug::ResendsInFlight) {
            let undelivered = self.calls.iter().filter(|call| call.class == class).count();
            let Some(unsent) = self.resends.admit(message, undelivered) else { return };
            message = unsent;
        }
        let (_, bytes) = format::class_and_size::<C>(&message);
        let backlog = bytes + self.calls.iter().map(|call| call.bytes).sum::<usize>();
        let bypasses = is_congested(backlog) && !bugs.is(HostBug::HeartbeatBehindBulk);
        let urgent_backlog = bytes + self.overtaking.iter().map(|(_, bytes)| bytes).sum::<usize>();
        let overtakes = self.calls.iter().any(|call| call.is_large_forward)
            && may_overtake(&message, urgent_backlog)
            && !bugs.is(HostBug::RequestsBehindLargeWrite);
        let class = if overtakes { Class::Control } else { class };
        let lane = if bypasses { class } else { Class::Bulk };
        let arrives = self.rate.sent_at(&self.policy, lane, bytes, now) + self.policy.delay;
        if overtakes {
            self.overtaking.push_back((arrives + self.policy.delay, bytes));
        }
        if lane == Class::Bulk {
            let counted = if bugs.is(HostBug::FixedDeliveryTimeout) { 0 } else { backlog };
            // Each host reads a message at its next tick. The call must not return sooner than the
            // receiver's answer to an earlier message.
            let returns = arrives + self.policy.delay + 2 * TICK;
            let deadline = now + delivery_timeout(counted);
            let is_large_forward = is_large_forward(&message);
            self.calls.push_back(Call { class, bytes, is_large_forward, returns, deadline });
        }
        let position = self.arrivals.partition_point(|(at, _)| *at <= arrives);
        self.arrivals.insert(position, (arrives, (from, to, message)));
        self.sent_bytes += bytes;
    }

    /// Returns the next message that has arrived.
    pub fn receive(&mut self, now: Instant) -> Option<Envelope<C::Message>> {
        while self.calls.pop_front_if(|call| call.returns <= now).is_some() {}
        while self.overtaking.pop_front_if(|(returns, _)| *returns <= now).is_some() {}
        if self.calls.front().is_some_and(|call| call.deadline < now) {
            self.close();
        }
        self.arrivals.pop_front_if(|(at, _)| *at <= now).map(|(_, envelope)| envelope)
    }
}
