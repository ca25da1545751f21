//! Request handling. The core of any replica serves reads. Writes go to the core if this replica
//! leads, and otherwise to the leader.

use super::Options;
use super::PeerMessage;
use super::admin::AdminRequests;
use super::admission::admit;
use super::byzantine::timed_out;
use super::context::{Context, busy, invalid, no_leader};
use super::forward::{self, Forwards};
use super::latency_samples::MAX_SAMPLES;
use super::lessor::Lessor;
use super::member_requests::Membership;
use super::pending::{Origin, PendingRequest, Stage};
use super::quorum_guard::{Objection, QuorumGuard};
use super::quota::QuotaGuard;
use super::result_window::ResultWindow;
use super::start_barrier::StartBarrier;
use kvraft_core_api::{Consensus, Entry, Input, Payload, Proposal, Refusal};
use kvraft_kv::AppliedState;
use kvraft_kv::auth::{EntryResult, Envelope};
use kvraft_kv::protocol::{
    Consistency, MemberRefusal, MemberRequest, MemberResult, RefusalReason, Request, Response,
    explain_missing_quorum,
};
use kvraft_types::known_bugs::AccessBug;
use kvraft_types::{LogIndex, NodeId, RequestId, Term};

/// Passes each request, and each answer of the core, to the part that handles it.
pub struct Router {
    pub barrier: StartBarrier,
    pub quota: QuotaGuard,
    pub forwards: Forwards,
    pub result_window: ResultWindow,
    pub lessor: Lessor,
    pub admin: AdminRequests,
    pub membership: Membership,
    pub guard: QuorumGuard,
}

impl Router {
    pub fn new(options: &Options) -> Router {
        let (barrier, forwards, lessor, admin, membership) = Default::default();
        Router {
            barrier,
            quota: QuotaGuard::of(options.quota),
            forwards,
            result_window: ResultWindow::default(),
            lessor,
            admin,
            membership,
            guard: QuorumGuard::default(),
        }
    }

    /// Handles a request of a local client, or one that a peer has forwarded. Only the leader
    /// accepts a forwarded request, and no node forwards it a second time.
    pub fn begin(
        &mut self,
        cx: &mut Context<impl Consensus>,
        mut pending: PendingRequest,
        is_disk_full: impl FnOnce() -> bool,
    ) {
        let origin = pending.origin;
        // A retry of an applied write gets the first result, and needs no new entry (paper §8).
        if let Request::Write { command } = &pending.request
            && let Some(outcome) = cx.state.saved_outcome(command)
        {
            return cx.answer(origin, Response::Written(outcome));
        }
        // Once a write is in the log it cannot be taken back, so all limits are checked before.
        if let Err(response) = admit(cx, &mut self.quota, &mut pending, is_disk_full) {
            return cx.answer(origin, response);
        }
        let handler = cx.handler_of(&pending.request);
        match (origin, &pending.request) {
            // The sender has an outdated leader. It learns the new one, and decides what to repeat.
            (Origin::Peer { .. }, _) if handler != Some(cx.id) => {
                cx.answer(origin, no_leader(handler))
            }
            (Origin::Client { .. }, Request::Read { query, consistency: Consistency::Stale })
                if self.barrier.is_passed(cx) =>
            {
                cx.answer(origin, answer_query(&cx.state, query))
            }
            _ => self.accept(cx, pending),
        }
    }

    pub fn accept(&mut self, cx: &mut Context<impl Consensus>, pending: PendingRequest) {
        let request_id = cx.pending.insert(pending);
        self.dispatch(cx, request_id);
    }

    /// Handles the response of the leader `from`, which had applied `at`, to a forwarded request.
    pub fn forward_answered(
        &mut self,
        cx: &mut Context<impl Consensus>,
        (from, at): (NodeId, LogIndex),
        request_id: RequestId,
        response: Response,
    ) {
        use RefusalReason::{NoLeader, Repairing, Stopping, TimedOut};
        let Some(pending) = cx.pending.get(request_id) else { return };
        // Only a refused request may be sent again, because it certainly has no effect.
        let is_stepping_down = matches!(
            response,
            Response::Refused { why: NoLeader { .. } | Stopping | Repairing, .. }
        );
        let has_successor = cx.handler_of(&pending.request) != Some(from);
        let was_lost = matches!(response, Response::Refused { why: TimedOut, .. });
        let has_time_left = cx.now < pending.deadline;
        if is_stepping_down && !has_successor && cx.capabilities().stable_leader {
            // The request waits here, and the next change of the leader dispatches it.
            cx.pending.restart(request_id);
        } else if (is_stepping_down && has_successor) || (was_lost && has_time_left) {
            if let Some(request_id) = cx.pending.restart(request_id) {
                self.dispatch(cx, request_id);
            }
        } else {
            forward::deliver(cx, request_id, response, at);
        }
    }

    /// Answers the requests whose deadline has passed.
    pub fn expire(&mut self, cx: &mut Context<impl Consensus>) {
        for request_id in cx.pending.expired(cx.now) {
            let Some(pending) = cx.pending.remove(request_id) else { continue };
            // A write that has left this node may still commit, so its outcome is unknown.
            let response = if !cx.capabilities().stable_leader {
                timed_out(&pending)
            } else if pending.stage == Stage::Waiting && self.result_window.holds(request_id) {
                ResultWindow::refusal()
            } else {
                pending.timed_out()
            };
            cx.answer(pending.origin, response);
        }
        self.admin.expire(cx);
    }

    /// Records that the core has appended a request to the log.
    pub fn accepted(
        &mut self,
        cx: &mut Context<impl Consensus>,
        request_id: RequestId,
        index: LogIndex,
        term: Term,
    ) {
        if self.admin.knows(request_id) {
            return self.admin.begun(cx, request_id, index, term);
        }
        cx.counters.proposals_accepted += 1;
        self.lessor.accepted(request_id, index);
        // An index alone does not identify the entry, because another leader may replace it.
        cx.pending.advance(request_id, Stage::Proposed { index, term });
    }

    /// Passes a refusal of the core to the part that has made the request.
    pub fn refused(
        &mut self,
        cx: &mut Context<impl Consensus>,
        request_id: RequestId,
        why: Refusal,
    ) {
        if self.barrier == StartBarrier::Requested(request_id) {
            self.barrier = StartBarrier::Unknown;
        } else if let Some(request) = self.admin.take_client_request(request_id) {
            if let Some(why) = self.membership.refused(cx, request, why) {
                self.request_refused(cx, request, why);
            }
        } else if self.admin.knows(request_id) {
            self.admin.refused(cx, request_id, why);
        } else {
            self.request_refused(cx, request_id, why);
        }
    }

    /// Handles a change of the members that the guard has kept from the core.
    pub fn change_refused(
        &mut self,
        cx: &mut Context<impl Consensus>,
        request_id: RequestId,
        objection: Objection,
    ) {
        let absent = match objection {
            Objection::Held => return,
            Objection::Busy => return self.refused(cx, request_id, Refusal::ChangeUnderWay),
            Objection::NoQuorum(absent) => absent,
        };
        if let Some(request) = self.admin.take_client_request(request_id) {
            let refused = MemberResult::Refused(MemberRefusal::Unhealthy);
            return cx.finish(request, Response::Member(refused));
        }
        self.refused(cx, request_id, Refusal::Invalid(explain_missing_quorum(&absent)));
    }

    /// Ends the requests that a received snapshot covers.
    pub fn installed(&mut self, cx: &mut Context<impl Consensus>) {
        let index = cx.state.index();
        cx.pending.unapplied.applied(index);
        for request_id in cx.pending.proposed_up_to(index) {
            let why = "this node received a snapshot that may or may not contain the write";
            cx.finish(request_id, Response::Unknown(why.into()));
        }
        self.admin.installed(cx, index);
        self.answer_applied(cx);
    }

    /// Answers the reads and the forwarded writes that have waited for the applied entries.
    pub fn answer_applied(&mut self, cx: &mut Context<impl Consensus>) {
        for request_id in cx.pending.answerable(cx.state.index()) {
            match cx.pending.get(request_id).and_then(|pending| pending.held.clone()) {
                Some(response) => cx.finish(request_id, response),
                None => self.answer_read(cx, request_id),
            }
        }
    }

    /// Passes a waiting request to the core or to the member that accepts it, if one is known.
    pub fn dispatch(&mut self, cx: &mut Context<impl Consensus>, request_id: RequestId) {
        let Some(pending) = cx.pending.get(request_id) else { return };
        let is_forwarded = matches!(pending.origin, Origin::Peer { .. });
        match (cx.handler_of(&pending.request), &pending.request) {
            // The core asks the leader, local or remote, which index this replica must have
            // applied.
            (Some(_), Request::Read { .. }) => {
                cx.pending.advance(request_id, Stage::Confirming);
                cx.inputs.push_back(Input::Read { ticket: request_id });
            }
            (Some(id), Request::Lease { .. }) if id == cx.id => {
                cx.pending.advance(request_id, Stage::Confirming);
                cx.inputs.push_back(Input::Read { ticket: request_id });
            }
            (Some(id), Request::Write { command }) if id == cx.id => {
                let command = command.clone();
                let revokes = pending.revokes;
                // A retry waits for the entry of its first attempt, instead of doubling the load.
                if let Some((index, term)) = cx.pending.unapplied.find(&command) {
                    cx.counters.retries_waiting += 1;
                    cx.pending.advance(request_id, Stage::Proposed { index, term });
                    return;
                }
                if let Some(lease) = revokes {
                    self.lessor.on_client_revoke(cx, request_id, lease);
                }
                cx.pending.advance(request_id, Stage::Proposing);
                cx.proposals.push(Proposal { ticket: request_id, command });
            }
            (Some(id), Request::Member(_)) if id == cx.id => self.membership.queue(cx, request_id),
            // Two nodes that take each other for the leader would pass a request back and forth.
            (Some(to), _) if !is_forwarded => self.forward(cx, request_id, to),
            (leader, _) if is_forwarded => cx.finish(request_id, no_leader(leader)),
            (_, _) => cx.pending.advance(request_id, Stage::Waiting),
        }
    }

    /// Sends a request of this node to the leader `to`.
    fn forward(&mut self, cx: &mut Context<impl Consensus>, id: RequestId, to: NodeId) {
        let pending = cx.pending.get(id).expect("only a pending request is dispatched");
        if !self.result_window.admit(cx, id, &pending.request) {
            return cx.pending.advance(id, Stage::Waiting);
        }
        let mut request = pending.request.clone();
        if let Request::Write { command } = &mut request
            && cx.options.consensus.bugs.is(AccessBug::RelayLosesCaller)
            && let Envelope { operation: None, command: bare, .. } = Envelope::open(command)
        {
            *command = command.slice_ref(bare);
        }
        let timeout = pending.deadline.since(cx.now);
        let trace = pending.trace.map(|trace| trace.part_of(cx.id, id));
        let term = cx.term;
        // From here on the request may take effect, so a timeout can no longer be a refusal.
        cx.pending.advance(id, Stage::Forwarded { to, term });
        self.forwards.receiver = Some(to);
        match self.forwards.large_writes.begin(cx, (id, &request), to, timeout) {
            Some(timeout) => {
                cx.counters.forwarded += 1;
                cx.send(to, PeerMessage::Forward { ticket: id, term, request, timeout, trace });
            }
            None => cx.counters.retries_waiting += 1,
        }
    }

    /// Reacts to a new leader, or to a new term of the same leader.
    ///
    /// Returns the requests to dispatch. Requests forwarded to the old leader may never get a
    /// response. A node that lost the leadership and regained it may have restarted in between. So
    /// forwarded reads are sent again. Forwarded writes are not, because they may have an effect.
    pub fn handle_leader_change<C: Consensus>(
        &mut self,
        cx: &mut Context<C>,
        core: &C,
    ) -> Vec<RequestId> {
        let leader = cx.leader.map(|id| (id, cx.term));
        if leader == cx.known_leader {
            return Vec::new();
        }
        cx.known_leader = leader;
        let Some((leader, term)) = leader else { return Vec::new() };
        self.forwards.give_up_on_old_leaders(cx, core);
        for (request_id, _) in cx.pending.forwarded_elsewhere(leader, term) {
            if cx.pending.get(request_id).is_some_and(|pending| !pending.request.is_write()) {
                cx.pending.restart(request_id);
            }
        }
        cx.pending.waiting()
    }

    fn request_refused(
        &mut self,
        cx: &mut Context<impl Consensus>,
        request_id: RequestId,
        why: Refusal,
    ) {
        cx.counters.proposals_refused += 1;
        if self.lessor.refused(cx, request_id) {
            return;
        }
        match why {
            Refusal::NotLeader { leader } => cx.retry_with_next_leader(request_id, leader),
            Refusal::ChangeUnderWay
            | Refusal::NotCaughtUp { .. }
            | Refusal::Invalid(_)
            | Refusal::TransferFailed { .. } => {}
            Refusal::Busy => {
                cx.finish(request_id, busy("the leader has too many requests in flight"))
            }
        }
    }

    /// Allows a read to be answered once `at` is applied.
    pub fn read_confirmed(
        &mut self,
        cx: &mut Context<impl Consensus>,
        request_id: RequestId,
        at: LogIndex,
    ) {
        self.barrier.confirm(at);
        if self.lessor.expiry_confirmed(request_id, at) {
            return;
        }
        cx.pending.advance(request_id, Stage::Applying { at });
        if cx.state.index() >= at {
            self.answer_read(cx, request_id);
        }
    }

    /// Answers a read from the current state of the state machine.
    fn answer_read(&mut self, cx: &mut Context<impl Consensus>, request_id: RequestId) {
        match cx.pending.get(request_id).map(|pending| &pending.request) {
            Some(Request::Read { query, .. }) => {
                cx.finish(request_id, answer_query(&cx.state, query))
            }
            Some(Request::Lease { .. }) => self.lessor.answer_request(cx, request_id),
            // The requested address was in effect before the request arrived.
            Some(Request::Member(MemberRequest::Update { node, .. })) => {
                let done = MemberResult::Done { node: *node };
                cx.finish(request_id, Response::Member(done));
            }
            Some(Request::Write { .. } | Request::Member(_)) | None => {}
        }
    }

    /// Answers the requests that wait for an entry that was just applied.
    pub fn applied(
        &mut self,
        cx: &mut Context<impl Consensus>,
        entry: &Entry,
        result: Option<EntryResult>,
    ) {
        let Entry { index, term, .. } = *entry;
        assert!(index <= cx.state.index(), "a write is answered only after it is applied");
        if let (Payload::Command(command), Some(result)) = (&entry.payload, &result) {
            self.lessor.applied(cx, (index, term), command, result.outcome());
        }
        cx.pending.unapplied.applied(index);
        for (proposed_in, request_id) in cx.pending.proposed_at(index) {
            // Entries with the same index and term are the same entry (Log Matching, figure 3).
            // Only now is the write on a majority of disks, so only now is it acknowledged.
            let is_own_entry = proposed_in == term;
            match &result {
                Some(result) if is_own_entry => {
                    let Some(pending) = cx.pending.get(request_id) else { continue };
                    if cx.samples.commits.len() < MAX_SAMPLES {
                        cx.samples.commits.push(cx.now.since(pending.arrived));
                    }
                    let had_envelope = matches!(
                        &pending.request,
                        Request::Write { command } if Envelope::is_present(command)
                    );
                    cx.finish(request_id, Response::Written(result.encode(index, had_envelope)));
                }
                // Another leader's entry is committed at this index, so this command never will be.
                _ => cx.finish(request_id, no_leader(cx.known_leader.map(|(id, _)| id))),
            }
        }
        self.admin.applied(cx, entry);
    }
}

fn answer_query(state: &AppliedState, query: &[u8]) -> Response {
    state.query(query).map_or_else(invalid, Response::Answer)
}
