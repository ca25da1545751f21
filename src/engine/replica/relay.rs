//! Relays: the requests that a follower forwards to the leader, from the follower's point of view.
//!
//! # Read your writes
//! A leader acknowledges a write when it has applied it. The follower that relayed the write has
//! usually not applied it yet, so a client that reads or watches there would miss its own write.
//! The leader's response therefore names the last entry that the leader had applied. The follower
//! informs its core that everything up to that entry is committed, and answers the client once it
//! has applied as much.
//!
//! The write is committed in any case. If the client's timeout is about to expire because the
//! follower lacks much of the log, the client is told of the success anyway.
//!
//! # A leader that restarts
//! 1. S2 relays a write to S1, which leads term 4.
//! 2. S1 restarts and is elected again, in term 5. It has forgotten the write, which may be in its
//!    log.
//! 3. S2's client waits until its request times out.
//!
//! S2 cannot distinguish this S1 from one that lost the leadership for a moment and will still
//! answer. So S2 asks, by sending an empty write for term 4. No leader accepts an empty write. A
//! leader that has restarted since term 4 answers "unknown", as to every write of that term; any
//! other leader answers "invalid". The question may be lost with a connection that broke when S1
//! restarted, so S2 repeats it until it gets an answer.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

use super::pending::{Origin, Stage};
use super::{ActiveReplica, MemberRequest, MemberResult, Output, PeerMessage, Request, Response};
use crate::storage::Disk;
use kvraft_consensus::types::{Instant, LogIndex, NodeId, RequestId, Term};
use kvraft_consensus::{Consensus, Input};

/// Delay before an unanswered question to a leader is repeated.
const PROBE_INTERVAL: Duration = Duration::from_millis(50);

/// Relayed requests and open questions of a follower.
#[derive(Clone, Debug, Default)]
pub struct Relays {
    /// Responses held back until an entry is applied here, by the index of that entry.
    held: BTreeMap<(LogIndex, RequestId), HeldResponse>,
    deadlines: BTreeSet<(Instant, LogIndex, RequestId)>,
    /// Open questions to leaders: whether the leader has restarted since it led the term.
    restart_probes: BTreeMap<RequestId, (NodeId, Term)>,
    /// Time to repeat the open questions; `None` if they were sent in this turn.
    next_probe_at: Option<Instant>,
}

/// Response to a write that is committed but not applied here yet.
#[derive(Clone, Debug)]
struct HeldResponse {
    origin: Origin,
    response: Response,
    deadline: Instant,
}

impl Relays {
    /// Time at which the next held response must be sent, or an open question repeated.
    pub fn next_deadline(&self) -> Option<Instant> {
        let answer = self.deadlines.first().map(|(deadline, ..)| *deadline);
        let question = self.next_probe_at.filter(|_| !self.restart_probes.is_empty());
        [answer, question].into_iter().flatten().min()
    }

    fn hold(&mut self, at: LogIndex, ticket: RequestId, held: HeldResponse) {
        self.deadlines.insert((held.deadline, at, ticket));
        self.held.insert((at, ticket), held);
    }

    /// Removes and returns the responses whose entry is applied or whose deadline has passed.
    fn release(&mut self, now: Instant, applied: LogIndex) -> Vec<HeldResponse> {
        let mut released = Vec::new();
        while let Some(first) = self.held.first_entry().filter(|entry| entry.key().0 <= applied) {
            let ((at, ticket), held) = first.remove_entry();
            self.deadlines.remove(&(held.deadline, at, ticket));
            released.push(held);
        }
        while let Some(next) = self.deadlines.first().copied().filter(|next| next.0 <= now) {
            self.deadlines.remove(&next);
            released.extend(self.held.remove(&(next.1, next.2)));
        }
        released
    }
}

impl<C: Consensus, D: Disk> ActiveReplica<C, D> {
    /// Handles the leader's response to a relayed request. `applied` holds the leader's term and
    /// the last index that it had applied.
    pub(super) fn relay_replied(
        &mut self,
        now: Instant,
        from: NodeId,
        ticket: RequestId,
        response: Response,
        applied: Option<(Term, LogIndex)>,
    ) {
        if let Some((leader, term)) = self.relays.restart_probes.remove(&ticket) {
            if leader == from && matches!(response, Response::Unknown(_)) {
                self.on_leader_restart(leader, term);
            }
            return;
        }
        let stage = self.pending.get(ticket).map(|pending| pending.stage);
        if !matches!(stage, Some(Stage::Relayed { to, .. }) if to == from) {
            return;
        }
        if let Some((term, index)) = applied.filter(|it| it.1 > self.machine.applied_index()) {
            self.step(now, Input::Committed { term, index });
        }
        match applied.filter(|it| it.1 > self.machine.applied_index()) {
            Some((_, at)) if self.must_be_applied_here(ticket, &response) => {
                let Some(pending) = self.pending.remove(ticket) else { return };
                // A response at the very end of the client's timeout would arrive too late.
                let time = pending.deadline.since(pending.arrived) * 9 / 10;
                let (origin, deadline) = (pending.origin, pending.arrived + time);
                self.relays.hold(at, ticket, HeldResponse { origin, response, deadline });
            }
            _ => self.relay_answered(now, from, ticket, response),
        }
    }

    /// True if the client of `ticket` expects to see the acknowledged change on this replica.
    fn must_be_applied_here(&self, ticket: RequestId, response: &Response) -> bool {
        // A removed node does not receive the entry that removes it.
        let leaves = Request::Member(MemberRequest::Remove { node: self.id });
        let request = self.pending.get(ticket).map(|pending| &pending.request);
        let is_done =
            matches!(response, Response::Written(_) | Response::Member(MemberResult::Done { .. }));
        is_done && request != Some(&leaves) && self.relays.held.len() < self.max_requests
    }

    /// Answers the clients whose writes are applied here or whose deadline has passed, and repeats
    /// open questions to leaders.
    pub(super) fn answer_relayed_writes(&mut self, now: Instant) {
        self.repeat_restart_probes(now);
        for HeldResponse { origin, response, .. } in
            self.relays.release(now, self.machine.applied_index())
        {
            self.answer(origin, response);
        }
    }

    /// Asks a leader that leads again whether it has restarted, if writes wait for its response.
    pub(super) fn probe_for_restarts(&mut self) {
        let leader = self.core.leader().map(|id| (id, self.core.checkpoint().term));
        if leader == self.known_leader {
            return;
        }
        self.relays.restart_probes.clear();
        let Some((leader, term)) = leader else { return };
        for earlier in self.pending.writes_relayed_before(leader, term) {
            self.send_restart_probe(leader, earlier);
        }
    }

    /// Asks `leader` whether it has restarted since it led `term`.
    fn send_restart_probe(&mut self, leader: NodeId, term: Term) {
        let ticket = self.pending.next_id();
        self.relays.restart_probes.insert(ticket, (leader, term));
        self.relays.next_probe_at = None;
        let (request, timeout) = (Request::Write { command: Bytes::new() }, Duration::ZERO);
        let message = PeerMessage::Relay { ticket, term, request, timeout, trace: None };
        self.outputs.push(Output::Send { to: leader, message });
    }

    /// Repeats unanswered questions under new request IDs, because a leader ignores IDs that it has
    /// seen.
    fn repeat_restart_probes(&mut self, now: Instant) {
        if self.relays.restart_probes.is_empty() {
            return;
        }
        if self.relays.next_probe_at.is_some_and(|at| at <= now) {
            for (leader, term) in std::mem::take(&mut self.relays.restart_probes).into_values() {
                self.send_restart_probe(leader, term);
            }
        }
        self.relays.next_probe_at.get_or_insert(now + PROBE_INTERVAL);
    }

    /// Answers the writes relayed to `leader` up to `term` with "unknown", because the leader has
    /// restarted and forgotten them.
    fn on_leader_restart(&mut self, leader: NodeId, term: Term) {
        let Some((leads, in_term)) = self.known_leader else { return };
        for (ticket, to) in self.pending.relayed_elsewhere(leads, in_term) {
            let stage = self.pending.get(ticket).map(|pending| pending.stage);
            if to == leader
                && matches!(stage, Some(Stage::Relayed { term: then, .. }) if then <= term)
            {
                let why = format!(
                    "the write was forwarded to the leader, node {leader}, which has restarted \
                     since"
                );
                self.finish(ticket, Response::Unknown(why));
            }
        }
    }
}
