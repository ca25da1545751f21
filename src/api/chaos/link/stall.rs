//! Stall: the connection stays open, but nothing arrives until the stall is over.
//!
//! A full receive window, an overloaded proxy or a firewall can cause this. A node that only checks
//! whether the connection is open considers the other node healthy. Messages wait as long as the
//! queue has space, and arrive in order when the stall is over.

use super::Policy;

/// Returns true if waiting messages must keep waiting.
pub fn stalls(policy: &Policy) -> bool {
    policy.stall
}
