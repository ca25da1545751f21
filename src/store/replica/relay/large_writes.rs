//! Large writes that a follower has relayed, and their retries.
//!
//! # The problem
//! 1. A client sends 1 MB to a follower, which relays it. The way to the leader and back takes
//!    longer than the client's attempt.
//! 2. The client correctly sends the same write again. The leader would
//!    [append nothing](crate::pending), but only after the copy has arrived.
//! 3. Each copy queues behind the one before, so no attempt ever gets its answer.
//!
//! # The rule
//! The relay of a large write in a session outlasts the attempt that caused it. A retry sends
//! nothing, and gets the response to that relay.
//!
//! The relay or its response may be lost, and no timeout can tell that from a slow link. So the
//! follower asks the leader, with an empty write under the relay's request ID that travels behind
//! it. The leader ignores the question while it works on the write, and refuses it otherwise. The
//! clients then learn that the outcome is unknown, and their next retry is relayed again.

use std::collections::BTreeMap;
use std::time::Duration;

use super::question;
use crate::context::Context;
use crate::pending::{Stage, stamp_and_caller};
use crate::transport::{is_large, write_allowance};
use kvraft_consensus::Consensus;
use kvraft_known_bugs::HostBug;
use kvraft_kv::SessionStamp;
use kvraft_kv::auth::Caller;
use kvraft_protocol::{RefusalReason, Request, Response};
use kvraft_types::{Instant, NodeId, RequestId, Term};

/// Interval between two questions about a write.
const QUESTION_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum number of writes that are remembered. Further ones are relayed like small ones.
const MAX_WRITES: usize = 256;

/// Large writes without a response, by the request ID of their relay.
#[derive(Clone, Debug, Default)]
pub struct LargeWrites(BTreeMap<RequestId, LargeWrite>);

#[derive(Clone, Debug)]
struct LargeWrite {
    stamp: (SessionStamp, Caller),
    leader: NodeId,
    term: Term,
    retries: Vec<RequestId>,
    next_question_at: Instant,
    was_questioned: bool,
    /// Time from which a retry travels again. An older leader does not report a lost response.
    expires: Instant,
}

impl LargeWrites {
    /// Registers a request that goes to `leader`. Returns the timeout for its relay, or `None` if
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
            && !cx.options.consensus.bugs.has_host(HostBug::RetriesTravelAgain);
        let Some(stamp) = is_tracked.then(|| stamp_and_caller(command)).flatten() else {
            return Some(timeout);
        };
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
            next_question_at: cx.now + QUESTION_INTERVAL,
            was_questioned: false,
            expires: cx.now + timeout + 2 * allowance,
        };
        self.0.insert(request_id, write);
        Some(timeout + allowance)
    }

    /// Ends the relay that `response` answers, and returns the retries that get it too.
    pub fn end(
        &mut self,
        from: NodeId,
        request_id: RequestId,
        response: &mut Response,
    ) -> Vec<RequestId> {
        use RefusalReason::{Busy, Invalid, Stopping};
        let is_answered = self.0.get(&request_id).is_some_and(|write| write.leader == from);
        let Some(write) = is_answered.then(|| self.0.remove(&request_id)).flatten() else {
            return Vec::new();
        };
        // These may refuse the question, which says nothing about the effect of the write.
        if write.was_questioned
            && matches!(response, Response::Refused { why: Invalid | Busy { .. } | Stopping, .. })
        {
            *response = Response::Unknown(format!(
                "the write was forwarded to node {from}, the leader, but it or the answer was lost"
            ));
        }
        write.retries
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        self.0.values().map(|write| write.next_question_at).min()
    }

    /// Asks about the writes for which a client waits, and forgets those that have expired.
    pub fn maintain(&mut self, cx: &mut Context<impl Consensus>) {
        self.0.retain(|request_id, write| {
            if cx.now < write.next_question_at {
                return true;
            }
            write.next_question_at = cx.now + QUESTION_INTERVAL;
            let stage = Stage::Relayed { to: write.leader, term: write.term };
            let waits = |id: &RequestId| cx.pending.get(*id).is_some_and(|it| it.stage == stage);
            write.retries.retain(waits);
            let is_awaited = waits(request_id) || !write.retries.is_empty();
            if is_awaited {
                write.was_questioned = true;
                cx.send(write.leader, question(*request_id, write.term));
            }
            is_awaited || cx.now < write.expires
        });
    }
}
