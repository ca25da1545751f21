//! Cut: all messages in this direction are dropped.
//!
//! A partition is a set of cut links. A cut of i→j alone is a one-way partition, in which j's
//! messages still reach i. Systems that test their network with a ping often handle this case
//! incorrectly.
//!
//! A cut takes effect immediately. [`Link::set_policy`](super::Link::set_policy) also drops all
//! delayed messages, so that none sent before the partition arrives during it. Messages that have
//! already left this link will arrive.

use super::Policy;

/// Returns true if all messages are dropped.
pub fn cuts(policy: &Policy) -> bool {
    policy.cut
}
