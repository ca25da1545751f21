//! Order of requests on a link whose rate is limited by a fault.
//!
//! Such a link holds its messages before they reach the [sender](crate::sender), whose second
//! connection would let small requests pass a large one. So the same rule applies here.

use crate::peer::WireFormat;
use kvraft_chaos::link::rate::Rate;
use kvraft_chaos::link::{Class, Policy};
use kvraft_replica::transport::{is_large_forward, may_overtake};
use kvraft_types::Instant;

use crate::send_queue::QueuedMessage;

#[derive(Debug, Default)]
pub(super) struct Overtaking {
    rate: Rate,
    /// Time by which the large requests have left.
    blocked_until: Instant,
    /// Time by which the requests that overtake them have left.
    busy_until: Instant,
}

impl Overtaking {
    /// Returns the class in which a link with `policy` carries the message.
    pub(super) fn class<C: WireFormat>(
        &mut self,
        queued: &QueuedMessage<C>,
        policy: &Policy,
        now: Instant,
    ) -> Class {
        let Some(rate) = policy.rate else {
            *self = Overtaking::default();
            return queued.class();
        };
        if is_large_forward(&queued.message) {
            self.blocked_until = self.rate.sent_at(policy, Class::Bulk, queued.size, now);
            return Class::Bulk;
        }
        let backlog = self.busy_until.max(now).since(now).as_secs_f64() * rate as f64;
        if now < self.blocked_until && may_overtake(&queued.message, backlog as usize + queued.size)
        {
            self.busy_until = self.rate.sent_at(policy, Class::Control, queued.size, now);
            return Class::Control;
        }
        queued.class()
    }
}
