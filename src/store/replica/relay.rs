//! Relays: the requests that a follower forwards to the leader.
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
//!
//! Large writes have further rules, in `relay/large_writes.rs`.

mod large_writes;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

use super::PeerMessage;
use super::context::{Context, invalid};
use super::pending::{Origin, PendingRequest, RelayFilter, Stage};
use super::transport::is_question;
use kvraft_consensus::Consensus;
use kvraft_protocol::{MemberRequest, MemberResult, Request, Response};
use kvraft_types::{Instant, LogIndex, NodeId, RequestId, Term};
use large_writes::LargeWrites;

/// Delay before an unanswered question to a leader is repeated.
const PROBE_INTERVAL: Duration = Duration::from_millis(50);

/// Maximum number of questions whose answer is still awaited, including the repeated ones.
const MAX_OPEN_PROBES: usize = 256;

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
    /// Request IDs that each node has recently relayed here.
    filters: BTreeMap<NodeId, RelayFilter>,
    /// First term that this replica has led since its start.
    pub(super) first_led: Option<Term>,
    pub(super) large_writes: LargeWrites,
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
        [answer, question, self.large_writes.next_deadline()].into_iter().flatten().min()
    }

    /// Removes and returns the responses whose entry is applied or whose deadline has passed.
    fn release(&mut self, now: Instant, applied: LogIndex) -> Vec<HeldResponse> {
        let mut released = Vec::new();
        while let Some(first) = self.held.first_entry().filter(|entry| entry.key().0 <= applied) {
            let ((at, request_id), held) = first.remove_entry();
            self.deadlines.remove(&(held.deadline, at, request_id));
            released.push(held);
        }
        while let Some(next) = self.deadlines.first().copied().filter(|next| next.0 <= now) {
            self.deadlines.remove(&next);
            released.extend(self.held.remove(&(next.1, next.2)));
        }
        released
    }

    /// Returns true if a request that was relayed here in `term` is new. Otherwise handles it.
    ///
    /// A refusal must be true, and a write must be accepted only once, although the network may
    /// duplicate it:
    /// 1. S2 relays a write to S1, which leads term 4. The network duplicates the message.
    /// 2. S1 appends the first copy to its log and restarts. It forgets which relays it has seen.
    /// 3. The second copy arrives. S1 must neither answer "nothing was written" nor accept the
    ///    write again, because the first copy is committed later.
    ///
    /// So the relay names the term, and a node that has not led that term since its last start
    /// answers "unknown".
    pub(super) fn is_new(
        &mut self,
        cx: &mut Context<impl Consensus>,
        relayed: &PendingRequest,
        term: Term,
    ) -> bool {
        let is_new = !relayed.request.is_write() || self.first_led.is_some_and(|it| it <= term);
        if let Origin::Peer { node, ticket: request_id } = relayed.origin
            && !self.filters.entry(node).or_default().is_new(request_id)
        {
            // The follower asks about a large write whose response it has not received.
            if is_new && is_question(&relayed.request) && !cx.pending.contains(relayed.origin) {
                cx.answer(relayed.origin, invalid("the write has been answered already"));
            }
            return false;
        }
        if !is_new {
            cx.answer(relayed.origin, leader_restarted(cx.id));
        }
        is_new
    }

    /// Returns true if a client waits for this response. Handles the answer to a question.
    pub(super) fn is_awaited(
        &mut self,
        cx: &mut Context<impl Consensus>,
        from: NodeId,
        request_id: RequestId,
        response: &Response,
    ) -> bool {
        if let Some((leader, term)) = self.restart_probes.remove(&request_id) {
            self.restart_probes.retain(|_, question| *question != (leader, term));
            if leader == from && matches!(response, Response::Unknown(_)) {
                on_leader_restart(cx, leader, term);
            }
        }
        let stage = cx.pending.get(request_id).map(|pending| pending.stage);
        matches!(stage, Some(Stage::Relayed { to, .. }) if to == from)
    }

    /// Passes on the response of a leader that had applied `at`, or holds it back.
    pub(super) fn deliver(
        &mut self,
        cx: &mut Context<impl Consensus>,
        request_id: RequestId,
        response: Response,
        at: LogIndex,
    ) {
        let Some(pending) = cx.pending.remove(request_id) else { return };
        // A removed node does not receive the entry that removes it.
        let leaves = pending.request == Request::Member(MemberRequest::Remove { node: cx.id });
        let is_done =
            matches!(response, Response::Written(_) | Response::Member(MemberResult::Done { .. }));
        let has_room = self.held.len() < cx.options.max_requests;
        if !is_done || leaves || at <= cx.state.index() || !has_room {
            return cx.answer(pending.origin, response);
        }
        // A response at the very end of the client's timeout would arrive too late.
        let deadline = pending.arrived + pending.deadline.since(pending.arrived) * 9 / 10;
        self.deadlines.insert((deadline, at, request_id));
        self.held
            .insert((at, request_id), HeldResponse { origin: pending.origin, response, deadline });
    }

    /// Answers the clients whose writes are applied here or whose deadline has passed, and repeats
    /// open questions to leaders.
    pub(super) fn maintain(&mut self, cx: &mut Context<impl Consensus>) {
        self.repeat_restart_probes(cx);
        self.large_writes.maintain(cx);
        for HeldResponse { origin, response, .. } in self.release(cx.now, cx.state.index()) {
            cx.answer(origin, response);
        }
    }

    /// Asks a leader that leads again whether it has restarted, if writes wait for its response.
    pub(super) fn probe_for_restarts(&mut self, cx: &mut Context<impl Consensus>) {
        self.restart_probes.clear();
        let Some(leader) = cx.leader else { return };
        for earlier in cx.pending.writes_relayed_before(leader, cx.term) {
            self.send_restart_probe(cx, leader, earlier);
        }
    }

    /// Asks `leader` whether it has restarted since it led `term`.
    fn send_restart_probe(&mut self, cx: &mut Context<impl Consensus>, leader: NodeId, term: Term) {
        let request_id = cx.pending.next_id();
        self.restart_probes.insert(request_id, (leader, term));
        if self.restart_probes.len() > MAX_OPEN_PROBES {
            self.restart_probes.pop_first();
        }
        self.next_probe_at = None;
        cx.send(leader, question(request_id, term));
    }

    /// Repeats unanswered questions under new request IDs, because a leader ignores IDs that it has
    /// seen. The earlier IDs stay open: on a slow link, their answers are still on the way.
    fn repeat_restart_probes(&mut self, cx: &mut Context<impl Consensus>) {
        if self.restart_probes.is_empty() {
            return;
        }
        if self.next_probe_at.is_some_and(|at| at <= cx.now) {
            let questions: BTreeSet<_> = self.restart_probes.values().copied().collect();
            for (leader, term) in questions {
                self.send_restart_probe(cx, leader, term);
            }
        }
        self.next_probe_at.get_or_insert(cx.now + PROBE_INTERVAL);
    }
}

/// Returns an empty write for the leader of `term`.
fn question<M>(ticket: RequestId, term: Term) -> PeerMessage<M> {
    let request = Request::Write { command: Bytes::new() };
    PeerMessage::Relay { ticket, term, request, timeout: Duration::ZERO, trace: None }
}

/// Answers the writes relayed to `leader` up to `term` with "unknown", because the leader has
/// restarted and forgotten them.
fn on_leader_restart(cx: &mut Context<impl Consensus>, leader: NodeId, term: Term) {
    let Some((leads, in_term)) = cx.known_leader else { return };
    for (request_id, to) in cx.pending.relayed_elsewhere(leads, in_term) {
        let stage = cx.pending.get(request_id).map(|pending| pending.stage);
        if to == leader && matches!(stage, Some(Stage::Relayed { term: then, .. }) if then <= term)
        {
            cx.finish(request_id, leader_restarted(leader));
        }
    }
}

/// Returns the response to a write that `leader` may have accepted before it restarted.
pub(super) fn leader_restarted(leader: NodeId) -> Response {
    Response::Unknown(format!(
        "the write was forwarded to the leader, node {leader}, which has restarted since"
    ))
}
