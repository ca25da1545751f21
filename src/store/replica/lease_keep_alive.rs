//! Keep-alives and other lease requests that only the leader can answer.
//!
//! # The rule
//! The leader confirms such a request like a linearizable read: a quorum must answer a round of
//! heartbeats that began after the request arrived. This proves that no other leader had been
//! elected by then. Ten thousand requests can share one round. The lease then lasts its full time
//! from that moment, which is after the call and before the response.
//!
//! The leader delays the response while an entry could make it false:
//!
//! - A revocation by the leader or by a client is in flight. The response depends on its result:
//!   usually the lease is gone.
//! - A checkpoint is in flight or applied. The next leader would give the lease only the time that
//!   the checkpoint records. So the leader first clears the checkpoint. One entry does this for all
//!   leases that are kept alive in the same turn.
//!
//! # Caveats
//! If the leadership ends while a request waits for such an entry, the request goes to the next
//! leader.

use std::time::Duration;

use super::context::Context;
use super::lessor::Lessor;
use super::pending::Stage;
use kvraft_core_api::Consensus;
use kvraft_kv::protocol::{LeaseRequest, Request, Response};
use kvraft_kv::{Answer, LeaseStatus, Refusal};
use kvraft_types::{LeaseId, RequestId};

/// Number of requests waiting for one lease from which on expired requests are removed.
const PRUNE_THRESHOLD: usize = 64;

impl Lessor {
    /// Answers a lease request. The leadership was confirmed after the request arrived, and
    /// everything committed by then is applied.
    pub(super) fn answer_request(
        &mut self,
        cx: &mut Context<impl Consensus>,
        request_id: RequestId,
    ) {
        let Some(pending) = cx.pending.get(request_id) else { return };
        let Request::Lease { id, ask } = pending.request else { return };
        if !self.tick(cx) {
            // A leader is still loading the deadlines.
            match cx.leads() {
                true => self.defer(cx, id, request_id),
                false => cx.retry_with_next_leader(request_id, cx.leader),
            }
            return;
        }
        let status = match (cx.state.lease(id), ask) {
            (None, _) => None,
            (Some(lease), LeaseRequest::TimeToLive) => Some(self.with_remaining_ttl(lease)),
            (Some(lease), LeaseRequest::KeepAlive) => match self.keep_alive(cx, &lease) {
                true => Some(self.with_remaining_ttl(lease)),
                false => {
                    self.defer(cx, id, request_id);
                    return;
                }
            },
        };
        let answer = Answer {
            revision: cx.state.usage().revision,
            refused: status.is_none().then_some(Refusal::LeaseNotFound),
            leases: status.into_iter().collect(),
            ..Answer::default()
        };
        cx.finish(request_id, Response::Answer(answer.encode()));
    }

    fn defer(&mut self, cx: &mut Context<impl Consensus>, id: LeaseId, request_id: RequestId) {
        cx.pending.advance(request_id, Stage::Deciding);
        let waiting = self.waiting.entry(id).or_default();
        waiting.push(request_id);
        // Requests that timed out have been answered already. If no decision about the lease is
        // pending, nothing else removes them.
        if waiting.len() > PRUNE_THRESHOLD && waiting.len().is_power_of_two() {
            waiting.retain(|request_id| cx.pending.get(*request_id).is_some());
        }
    }

    /// Renews a lease for its full time. Returns false if the response must wait for an entry.
    fn keep_alive(&mut self, cx: &mut Context<impl Consensus>, lease: &LeaseStatus) -> bool {
        let LeaseStatus { id, granted, remaining, .. } = *lease;
        if self.revoking.contains_key(&id) {
            return false;
        }
        let Some(deadlines) = &mut self.deadlines else { return false };
        deadlines.renew(id, Duration::from_secs(granted));
        match self.checkpointing.get(&id) {
            Some(checkpoints) if checkpoints.clears => false,
            None if remaining == 0 => {
                cx.counters.leases_renewed += 1;
                true
            }
            _ => {
                self.to_clear.insert(id);
                false
            }
        }
    }

    /// Returns the lease with its remaining time in whole seconds.
    fn with_remaining_ttl(&self, lease: LeaseStatus) -> LeaseStatus {
        let left = self.deadlines.as_ref().and_then(|it| it.left(lease.id));
        LeaseStatus { remaining: left.unwrap_or_default().as_secs(), ..lease }
    }
}
