//! Large writes that a follower has forwarded, and their retries.
//!
//! # The problem
//! 1. A client sends 1 MB to a follower, which forwards it. The way to the leader and back takes
//!    longer than the client's attempt.
//! 2. The client correctly sends the same write again. The leader would
//!    [append nothing](crate::pending), but only after the copy has arrived.
//! 3. Each copy queues behind the one before, so no attempt ever gets its answer.
//!
//! # The rule
//! The forward of a large write in a session outlasts the attempt that caused it. A retry sends
//! nothing, and gets the response to that forward.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::context::Context;
use crate::pending::stamp_and_caller;
use crate::transport::{is_large, write_allowance};
use kvraft_core_api::Consensus;
use kvraft_kv::SessionStamp;
use kvraft_kv::auth::Caller;
use kvraft_kv::protocol::Request;
use kvraft_types::known_bugs::HostBug;
use kvraft_types::{Instant, NodeId, RequestId, Term};

/// Maximum number of writes that are remembered. Further ones are forwarded like small ones.
const MAX_WRITES: usize = 256;

/// Large writes without a response, by the request ID of their forward.
#[derive(Clone, Debug, Default)]
pub struct LargeWrites(BTreeMap<RequestId, LargeWrite>);

#[derive(Clone, Debug)]
struct LargeWrite {
    stamp: (SessionStamp, Caller),
    leader: NodeId,
    term: Term,
    retries: Vec<RequestId>,
    /// Time from which a retry travels again. A leader does not report every lost response.
    expires: Instant,
}

impl LargeWrites {
    /// Registers a request that goes to `leader`. Returns the timeout for its forward, or `None` if
    /// an earlier copy is under way.
    pub fn begin(
        &mut self,
        cx: &Context<impl Consensus>,
        (request_id, request): (RequestId, &Request),
        leader: NodeId,
        timeout: Duration,
    ) -> Option<Duration> {
        let Request::Write { command } = request else { return Some(timeout) };
        let is_tracked = is_large(request)
            && cx.capabilities().stable_leader
            && !cx.options.consensus.bugs.is(HostBug::RetriesTravelAgain);
        let Some(stamp) = is_tracked.then(|| stamp_and_caller(command)).flatten() else {
            return Some(timeout);
        };
        self.prune(cx);
        let is_copy = |it: &&mut LargeWrite| {
            (&it.stamp, it.leader, it.term) == (&stamp, leader, cx.term) && cx.now < it.expires
        };
        if let Some(first) = self.0.values_mut().find(is_copy) {
            first.retries.push(request_id);
            return None;
        }
        if self.0.len() >= MAX_WRITES {
            return Some(timeout);
        }
        let allowance = write_allowance(command.len());
        let write = LargeWrite {
            stamp,
            leader,
            term: cx.term,
            retries: Vec::new(),
            expires: cx.now + timeout + 2 * allowance,
        };
        self.0.insert(request_id, write);
        Some(timeout + allowance)
    }

    /// Ends a forward that `from` has answered, and returns the retries that get the response too.
    pub fn end(&mut self, from: NodeId, request_id: RequestId) -> Vec<RequestId> {
        let is_answered = self.0.get(&request_id).is_some_and(|write| write.leader == from);
        let write = is_answered.then(|| self.0.remove(&request_id)).flatten();
        write.map(|write| write.retries).unwrap_or_default()
    }

    /// Returns the ID under which a request, or its earlier copy, was forwarded.
    pub fn forward_of(&self, request_id: RequestId) -> RequestId {
        let first = self.0.iter().find(|(_, write)| write.retries.contains(&request_id));
        first.map_or(request_id, |(forward, _)| *forward)
    }

    /// Forgets the retries that have ended, and the expired writes for which none waits.
    fn prune(&mut self, cx: &Context<impl Consensus>) {
        self.0.retain(|_, write| {
            write.retries.retain(|id| cx.pending.get(*id).is_some());
            !write.retries.is_empty() || cx.now < write.expires
        });
    }
}
