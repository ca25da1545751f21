//! Limit on the results that a follower expects from its leader at one time.
//!
//! # The problem
//! 1. Clients of a follower each delete a value of 1 MB, and want it back. The forwards are tiny.
//! 2. The leader applies them all in one turn, and its queue to the follower overflows.
//! 3. The writes have taken effect, but their clients never get the values.
//!
//! # The rule
//! The follower estimates each result from its own state. It forwards writes until their results
//! fill a window that is well below the leader's queue. Further writes wait in the order of their
//! arrival. Those with small results pass at once.

use std::collections::BTreeMap;

use crate::context::{Context, busy};
use crate::pending::Stage;
use kvraft_core_api::Consensus;
use kvraft_kv::limits::RequestLimits;
use kvraft_kv::protocol::{Request, Response};
use kvraft_types::RequestId;
use kvraft_types::limits::max_wait;

/// A result is small if this many of them fit into the window.
const SMALL_RESULTS: usize = 4096;

/// See the [module](self). Both maps hold the expected bytes.
#[derive(Debug, Default)]
pub struct ResultWindow {
    /// Forwards, some of which may have ended.
    forwarded: BTreeMap<RequestId, usize>,
    bytes: usize,
    waiting: BTreeMap<RequestId, usize>,
}

impl ResultWindow {
    /// Returns true if a request may be forwarded now. Otherwise it waits for its release.
    pub fn admit(
        &mut self,
        cx: &Context<impl Consensus>,
        id: RequestId,
        request: &Request,
    ) -> bool {
        let Request::Write { command } = request else { return true };
        let Ok(Some((operation, _))) = cx.state.decode_write(command, RequestLimits::LARGEST)
        else {
            return true;
        };
        let bytes = cx.state.machine().expected_result_bytes(&operation);
        if bytes <= cx.limits.forwarded_result_bytes / SMALL_RESULTS {
            return true;
        }
        let is_first = self.waiting.first_key_value().is_none_or(|(first, _)| id <= *first);
        if !is_first || !self.has_room(cx, bytes) {
            self.waiting.insert(id, bytes);
            return false;
        }
        self.waiting.remove(&id);
        self.forwarded.insert(id, bytes);
        self.bytes += bytes;
        true
    }

    /// Returns the next waiting request for which there is room.
    pub fn release(&mut self, cx: &mut Context<impl Consensus>) -> Option<RequestId> {
        while let Some((&id, &bytes)) = self.waiting.first_key_value() {
            let pending = cx.pending.get(id).filter(|pending| pending.stage == Stage::Waiting);
            let Some(pending) = pending else {
                self.waiting.remove(&id);
                continue;
            };
            if cx.now.since(pending.arrived) > max_wait(pending.deadline.since(pending.arrived)) {
                cx.finish(id, ResultWindow::refusal());
                continue;
            }
            if !self.has_room(cx, bytes) {
                return None;
            }
            self.waiting.remove(&id);
            return Some(id);
        }
        None
    }

    pub fn holds(&self, id: RequestId) -> bool {
        self.waiting.contains_key(&id)
    }

    pub fn refusal() -> Response {
        busy("the write waited too long behind others with large results; nothing was written")
    }

    fn has_room(&mut self, cx: &Context<impl Consensus>, bytes: usize) -> bool {
        let limit = cx.limits.forwarded_result_bytes;
        if self.bytes + bytes > limit {
            self.forwarded.retain(|id, _| cx.pending.get(*id).is_some());
            self.bytes = self.forwarded.values().sum();
        }
        self.bytes == 0 || self.bytes + bytes <= limit
    }
}
