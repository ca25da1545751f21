//! Totals of the writes that have passed through a node, for its health.

use std::cell::Cell;

use kvraft_kv::protocol::{RefusalReason, Response};

#[derive(Debug, Default)]
pub struct WriteCounts {
    pub begun: Cell<u64>,
    pub ended: Cell<u64>,
    /// Writes that were applied, or refused because of the client's own mistake.
    pub served: Cell<u64>,
}

impl WriteCounts {
    pub fn count(&self, response: &Response) {
        if let Response::Written(_) | Response::Refused { why: RefusalReason::Invalid, .. } =
            response
        {
            self.served.update(|count| count + 1);
        }
    }
}
