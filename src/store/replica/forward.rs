//! Forwards: the requests that a follower forwards to the leader.
//!
//! # Read your writes
//! A leader acknowledges a write when it has applied it. The follower that forwarded the write has
//! usually not applied it yet, so a client that reads or watches there would miss its own write.
//! The leader's response therefore names the last entry that the leader had applied. The follower
//! informs its core that everything up to that entry is committed, and answers the client once it
//! has applied as much.
//!
//! If the follower lacks so much of the log that the client's time runs out, the outcome is
//! "unknown", as in etcd. A success would promise a state that this node cannot show yet.
//!
//! # Lost messages
//! A forward or its response may be lost, and a leader that restarts forgets its forwards. The
//! follower cannot simply send a write again, because one without a session could be applied twice.
//! So when a response is late, it sends a *question* about the forward:
//!
//! | the leader | its answer | the follower |
//! |---|---|---|
//! | works on the request | none | asks again later |
//! | has responded | the same response | passes it on |
//! | never got the request | a refusal, and it ignores the forward from now on | forwards it anew |
//! | has restarted | "unknown" | passes that on |
//! | no longer has the response | none, because that may still be on its way | times out |
//!
//! # A planned change of the leader
//! A leader that hands over refuses the writes that it has not appended. The follower keeps these
//! until it knows the successor, and sends them there. The old leader still answers the others, so
//! the follower does not give up on them as it does after a crash.
//!
//! Large writes have further rules, in `forward/large_writes.rs`.

mod large_writes;
mod questions;

use std::collections::BTreeMap;
use std::time::Duration;

use super::PeerMessage;
use super::context::Context;
use super::forward_filter::ForwardFilter;
use super::pending::{Origin, Stage};
use kvraft_core_api::Consensus;
use kvraft_kv::protocol::{MemberRequest, MemberResult, RefusalReason, Request, Response};
use kvraft_types::known_bugs::PeerBug;
use kvraft_types::{Instant, LogIndex, NodeId, RequestId, Term};
use large_writes::LargeWrites;
use questions::Questions;

/// Forwarded requests and open questions of a follower.
#[derive(Clone, Debug, Default)]
pub struct Forwards {
    questions: Questions,
    /// Receiver of the latest forward, until no response is outstanding.
    pub(super) receiver: Option<NodeId>,
    /// Request IDs that each node has forwarded here.
    filters: BTreeMap<NodeId, ForwardFilter>,
    /// First term that this replica has led since its start.
    pub(super) first_led: Option<Term>,
    pub(super) large_writes: LargeWrites,
    /// Leader that has handed over on purpose, and the time until which it may still answer.
    departing: Option<(NodeId, Instant)>,
}

impl Forwards {
    /// Time at which the next question is asked.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.questions.timer.map(|(due, _)| due)
    }

    /// Returns true if a request that `node` has forwarded in `term` is new. Otherwise handles it.
    ///
    /// A refusal must be true, and a write must be accepted only once, although the network may
    /// duplicate it:
    /// 1. S2 forwards a write to S1, which leads term 4. The network duplicates the message.
    /// 2. S1 appends the first copy to its log and restarts. It forgets which forwards it has seen.
    /// 3. The second copy arrives. S1 must neither answer "nothing was written" nor accept the
    ///    write again, because the first copy is committed later.
    ///
    /// So the forward names the term, and a node that has not led that term since its last start
    /// answers "unknown".
    pub(super) fn is_new(
        &mut self,
        cx: &mut Context<impl Consensus>,
        (node, id): (NodeId, RequestId),
        request: &Request,
        term: Term,
    ) -> bool {
        if request.is_write() && !self.remembers(term) {
            cx.reply(node, id, Response::Unknown(leader_restarted(cx.id)));
            return false;
        }
        // A copy gets no response of its own, because the first one may still take effect.
        self.filters.entry(node).or_default().is_new(id)
    }

    /// True if this run of the replica has seen all that the node has accepted in `term`.
    fn remembers(&self, term: Term) -> bool {
        self.first_led.is_some_and(|first| first <= term)
    }

    /// Answers the question of `node` about a request that it has forwarded in `term`.
    pub(super) fn answer_question(
        &mut self,
        cx: &mut Context<impl Consensus>,
        (node, id): (NodeId, RequestId),
        term: Term,
    ) {
        // An earlier run may have accepted the write, so a refusal could be false.
        if !self.remembers(term) {
            let why = leader_restarted(cx.id);
            let applied = Some((cx.term, cx.state.index()));
            return cx.send(node, PeerMessage::ForwardUnknown { ticket: id, why, applied });
        }
        let origin = Origin::Peer { node, ticket: id };
        if cx.pending.contains(origin) {
            return;
        }
        // This also marks the forward as seen. The follower will send the write under a new ID, so
        // the old one must have no effect if it arrives after all.
        let never_arrived = self.filters.entry(node).or_default().is_new(id);
        if never_arrived || cx.options.consensus.bugs.is(PeerBug::ForwardAppliedTwice) {
            let message = format!("the request did not reach node {}; nothing was written", cx.id);
            cx.answer(origin, Response::Refused { why: RefusalReason::TimedOut, message });
        } else if let Some(response) = cx.recent_responses.find(node, id).cloned() {
            cx.reply(node, id, response);
        }
    }

    /// Notes that the receiver of a forward has responded to it.
    pub(super) fn note_response(&mut self, request_id: RequestId) {
        self.questions.answered(request_id);
    }

    /// Asks about late responses.
    pub(super) fn maintain<C: Consensus>(&mut self, cx: &mut Context<C>, core: &C) {
        if let Some(receiver) = self.receiver
            && self.questions.timer.is_none_or(|(due, _)| due <= cx.now)
        {
            let heartbeat = cx.options.consensus.heartbeat_interval;
            let timeout = core.peer_timing(receiver).map_or(heartbeat, |it| it.loss_timeout);
            if let Some((_, last_late)) = self.questions.timer {
                self.give_up_on_old_leaders(cx, core);
                self.ask_about_late_forwards(cx, last_late, timeout);
            }
            let newest = cx.pending.forwarded().next_back();
            self.questions.timer = newest.map(|(id, ..)| (cx.now + timeout, id));
            self.receiver = newest.map(|(_, to, _)| to);
        }
    }

    /// Notes that the current leader is handing over on purpose.
    pub(super) fn note_planned_change(&mut self, cx: &Context<impl Consensus>) {
        // Its last entries are committed after one election, and the answers follow at once.
        let until = cx.now + 2 * cx.options.consensus.election_timeout.end;
        if let Some(leader) = cx.leader {
            self.departing = Some((leader, until));
        }
    }

    /// Ends the writes that were forwarded to a replaced leader, which may be dead. One that has
    /// handed over still answers them.
    pub(super) fn give_up_on_old_leaders<C: Consensus>(&self, cx: &mut Context<C>, core: &C) {
        let Some(leader) = cx.leader else { return };
        for (request_id, to) in cx.pending.forwarded_elsewhere(leader, cx.term) {
            let is_write = cx.pending.get(request_id).is_some_and(|it| it.request.is_write());
            let may_answer = to == leader
                || self.departing.is_some_and(|(node, until)| node == to && cx.now < until)
                || core.peer_timing(to).is_some_and(|it| it.is_handing_over);
            // The old leader may have appended the write, so it is neither refused nor sent again.
            if is_write && !may_answer {
                let why =
                    "the write was forwarded to a leader that was replaced before it answered";
                cx.finish(request_id, Response::Unknown(why.into()));
            }
        }
    }

    fn ask_about_late_forwards(
        &mut self,
        cx: &mut Context<impl Consensus>,
        last_late: RequestId,
        timeout: Duration,
    ) {
        let late = cx.pending.forwarded().take_while(|(id, ..)| *id <= last_late);
        let late = late.map(|(id, to, term)| (self.large_writes.forward_of(id), (to, term)));
        for (id, (to, term)) in self.questions.select(cx.now, timeout, late.collect()) {
            cx.send(to, PeerMessage::ForwardQuestion { ticket: id, term });
        }
    }
}

/// Passes on the response of a leader that had applied `at`, once this node has applied as much.
pub(super) fn deliver(
    cx: &mut Context<impl Consensus>,
    request_id: RequestId,
    response: Response,
    at: LogIndex,
) {
    let Some(pending) = cx.pending.get(request_id) else { return };
    // A removed node does not receive the entry that removes it.
    let leaves = pending.request == Request::Member(MemberRequest::Remove { node: cx.id });
    let is_done =
        matches!(response, Response::Written(_) | Response::Member(MemberResult::Done { .. }));
    if is_done && !leaves && cx.state.index() < at {
        cx.pending.hold(request_id, response, at);
    } else {
        cx.finish(request_id, response);
    }
}

/// Returns true if a client waits for a response of `from` to this request.
pub(super) fn is_awaited(cx: &Context<impl Consensus>, from: NodeId, id: RequestId) -> bool {
    let stage = cx.pending.get(id).map(|pending| pending.stage);
    matches!(stage, Some(Stage::Forwarded { to, .. }) if to == from)
}

/// Returns why the outcome is unknown of a write that `leader` may have accepted before it
/// restarted.
pub(super) fn leader_restarted(leader: NodeId) -> String {
    format!("the write was forwarded to the leader, node {leader}, which has restarted since")
}
