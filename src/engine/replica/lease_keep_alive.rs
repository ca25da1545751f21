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

use super::pending::{Origin, Stage};
use super::serve::no_leader;
use super::{ActiveReplica, LeaseRequest, Request, Response};
use crate::kv::{Answer, LeaseStatus, Refusal};
use crate::storage::Disk;
use kvraft_consensus::Consensus;
use kvraft_consensus::types::{Instant, LeaseId, RequestId};

/// Number of requests waiting for one lease from which on expired requests are removed.
const PRUNE_THRESHOLD: usize = 64;

impl<C: Consensus, D: Disk> ActiveReplica<C, D> {
    /// Answers a lease request. The leadership was confirmed after the request arrived, and
    /// everything committed by then is applied.
    pub(super) fn answer_lease_request(&mut self, now: Instant, ticket: RequestId) {
        let Some(pending) = self.pending.get(ticket) else { return };
        let Request::Lease { id, ask } = pending.request else { return };
        if !self.tick_lessor(now) {
            match self.is_loading_leases() {
                true => self.defer_lease_request(id, ticket),
                false => self.retry_with_next_leader(ticket),
            }
            return;
        }
        let status = match (self.machine.lease(id), ask) {
            (None, _) => None,
            (Some(lease), LeaseRequest::TimeToLive) => Some(self.with_remaining_ttl(lease)),
            (Some(lease), LeaseRequest::KeepAlive) => match self.keep_alive(&lease) {
                true => Some(self.with_remaining_ttl(lease)),
                false => {
                    self.defer_lease_request(id, ticket);
                    return;
                }
            },
        };
        let answer = Answer {
            revision: self.machine.revision(),
            refused: status.is_none().then_some(Refusal::LeaseNotFound),
            leases: status.into_iter().collect(),
            ..Answer::default()
        };
        self.finish(ticket, Response::Answer(answer.encode()));
    }

    fn defer_lease_request(&mut self, id: LeaseId, ticket: RequestId) {
        self.pending.advance(ticket, Stage::Deciding);
        let waiting = self.lessor.waiting.entry(id).or_default();
        waiting.push(ticket);
        // Requests that timed out have been answered already. If no decision about the lease is
        // pending, nothing else removes them.
        if waiting.len() > PRUNE_THRESHOLD && waiting.len().is_power_of_two() {
            waiting.retain(|ticket| self.pending.get(*ticket).is_some());
        }
    }

    /// Renews a lease for its full time. Returns false if the response must wait for an entry.
    fn keep_alive(&mut self, lease: &LeaseStatus) -> bool {
        let LeaseStatus { id, granted, remaining, .. } = *lease;
        if self.lessor.revoking.contains_key(&id) {
            return false;
        }
        let Some(deadlines) = &mut self.lessor.deadlines else { return false };
        deadlines.renew(id, Duration::from_secs(granted));
        match self.lessor.checkpointing.get(&id) {
            Some(checkpoints) if checkpoints.clears => false,
            None if remaining == 0 => {
                self.counters.leases_renewed += 1;
                true
            }
            _ => {
                self.lessor.to_clear.insert(id);
                false
            }
        }
    }

    /// Returns the lease with its remaining time in whole seconds.
    fn with_remaining_ttl(&self, lease: LeaseStatus) -> LeaseStatus {
        let left = self.lessor.deadlines.as_ref().and_then(|it| it.left(lease.id));
        LeaseStatus { remaining: left.unwrap_or_default().as_secs(), ..lease }
    }

    /// Passes on an unanswered request after this replica has lost its leadership.
    pub(super) fn retry_with_next_leader(&mut self, ticket: RequestId) {
        match self.pending.get(ticket).map(|pending| pending.origin) {
            Some(Origin::Client { .. }) => {
                self.pending.advance(ticket, Stage::Waiting);
                // Makes the next turn dispatch the request again, even to the same leader.
                self.known_leader = None;
            }
            Some(Origin::Peer { .. }) => self.finish(ticket, no_leader(self.core.leader())),
            // The replica itself sends no keep-alives.
            Some(Origin::Itself) | None => {}
        }
    }
}
