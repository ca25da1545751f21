//! Request handling. The core of any replica serves reads. Writes go to the core if this replica
//! leads, and otherwise to the leader.

use std::time::Duration;

use super::active::MAX_SAMPLES;
use super::byzantine::is_byzantine;
use super::pending::{Origin, PendingRequest, Stage};
use super::{
    ActiveReplica, Consistency, MemberRequest, MemberResult, Output, PeerMessage, RefusalReason,
    Request, Response,
};
use crate::kv::auth::{Caller, EntryResult, Envelope, Requirement};
use crate::kv::version::AUTH_VERSION;
use crate::kv::{Command, Operation, OperationResult, Query};
use crate::storage::Disk;
use kvraft_consensus::known_bugs::AccessBug;
use kvraft_consensus::types::{Instant, LeaseId, LogIndex, NodeId, RequestId, Term, TraceContext};
use kvraft_consensus::{Consensus, Input, Proposal, Refusal};

/// Retry delay returned with "busy".
pub(super) const RETRY_AFTER_MILLIS: u32 = 25;

impl<C: Consensus, D: Disk> ActiveReplica<C, D> {
    /// Handles a request of a local client.
    pub(super) fn on_client_request(
        &mut self,
        now: Instant,
        ticket: RequestId,
        request: Request,
        timeout: Duration,
        trace: Option<TraceContext>,
    ) {
        let origin = Origin::Client { ticket };
        if is_byzantine::<C>()
            && let Some(response) = self.answer_from_session(&request)
        {
            return self.answer(origin, response);
        }
        let revokes = match self.admit(&request, None) {
            Ok(revokes) => revokes,
            Err(response) => {
                self.answer(origin, response);
                return;
            }
        };
        if let Request::Read { query, consistency: Consistency::Stale } = &request
            && self.has_passed_barrier()
        {
            let response = self.query(query);
            self.answer(origin, response);
            return;
        }
        self.accept(now, origin, (request, timeout, trace), revokes);
    }

    fn accept(
        &mut self,
        now: Instant,
        origin: Origin,
        (request, timeout, trace): (Request, Duration, Option<TraceContext>),
        revokes: Option<LeaseId>,
    ) {
        let (deadline, stage) = (now + timeout, Stage::Waiting);
        let pending =
            PendingRequest { origin, request, arrived: now, deadline, stage, revokes, trace };
        let ticket = self.pending.insert(pending);
        self.dispatch(now, ticket);
    }

    /// Handles a request relayed by another node. Only the leader accepts it, and no node relays it
    /// a second time.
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
    pub(super) fn on_relay(
        &mut self,
        now: Instant,
        (from, caller_id): (NodeId, RequestId),
        term: Term,
        (request, timeout, trace): (Request, Duration, Option<TraceContext>),
    ) {
        if !self.relay_filters.entry(from).or_default().is_new(caller_id) {
            return;
        }
        let origin = Origin::Peer { node: from, ticket: caller_id };
        // This node may have accepted the write before it restarted.
        if request.is_write() && self.first_led.is_none_or(|first| term < first) {
            let why = format!(
                "the write was forwarded to the leader, node {}, which has restarted since",
                self.id
            );
            self.answer(origin, Response::Unknown(why));
            return;
        }
        let admitted =
            self.admit(&request, Some(from)).and_then(|revokes| match self.handler_of(&request) {
                Some(id) if id == self.id => Ok(revokes),
                other => Err(no_leader(other)),
            });
        match admitted {
            Ok(revokes) => self.accept(now, origin, (request, timeout, trace), revokes),
            Err(response) => self.answer(origin, response),
        }
    }

    /// Adds an operation of the cluster itself to this turn's batch and returns its request ID.
    /// Returns `None` if this replica is stopping, the replicas' states differ, or the log has no
    /// room. The operation gets no response; its result appears in the state machine.
    pub(super) fn propose_internal(&mut self, operation: Operation) -> Option<RequestId> {
        let has_users = self.machine.version() >= AUTH_VERSION && !is_byzantine::<C>();
        let needs_caller = !operation.is_internal() && has_users;
        let command = Command { session: None, operation }.encode();
        let command = if needs_caller { Caller::System.wrap(&command) } else { command };
        let fits = command.len() as u64 + self.log_reserve <= self.log.room();
        if self.stopping || self.divergence.disagreed_at().is_some() || !fits {
            return None;
        }
        let ticket = self.pending.next_id();
        self.proposals.push(Proposal { ticket, command });
        Some(ticket)
    }

    /// Returns the member that must accept `request`. Leases and changes of membership depend on
    /// the leader's own clock and view, whichever member accepts proposals.
    fn handler_of(&self, request: &Request) -> Option<NodeId> {
        match request {
            Request::Write { .. } | Request::Read { .. } => self.core.proposal_target(),
            Request::Lease { .. } | Request::Member(_) => self.core.leader(),
        }
    }

    /// Passes a waiting request to the core or to the member that accepts it, if one is known.
    pub(super) fn dispatch(&mut self, now: Instant, ticket: RequestId) {
        let Some(pending) = self.pending.get(ticket) else { return };
        let relayed = matches!(pending.origin, Origin::Peer { .. });
        match (self.handler_of(&pending.request), &pending.request) {
            // The core asks the leader, local or remote, which index this replica must have
            // applied.
            (Some(_), Request::Read { .. }) => {
                self.pending.advance(ticket, Stage::Confirming);
                self.step(now, Input::Read { ticket });
            }
            (Some(id), Request::Lease { .. }) if id == self.id => {
                self.pending.advance(ticket, Stage::Confirming);
                self.step(now, Input::Read { ticket });
            }
            (Some(id), Request::Write { command }) if id == self.id => {
                let (command, revokes) = (command.clone(), pending.revokes);
                if let Some((index, term)) = self.pending.unapplied.find(&command) {
                    self.counters.retries_waiting += 1;
                    self.pending.advance(ticket, Stage::Proposed { index, term });
                    return;
                }
                if let Some(lease) = revokes {
                    self.on_client_revoke(now, ticket, lease);
                }
                self.pending.advance(ticket, Stage::Proposing);
                self.proposals.push(Proposal { ticket, command });
            }
            (Some(id), Request::Member(change)) if id == self.id => {
                let change = change.clone();
                self.on_member_request(now, ticket, &change);
            }
            (Some(to), request) if !relayed => {
                let (mut request, timeout) = (request.clone(), pending.deadline.since(now));
                if let Request::Write { command } = &mut request
                    && self.bugs.has_access(AccessBug::RelayLosesCaller)
                    && let Envelope { operation: None, command: bare, .. } = Envelope::open(command)
                {
                    *command = command.slice_ref(bare);
                }
                let trace = pending.trace.map(|trace| trace.part_of(self.id, ticket));
                self.counters.relayed += 1;
                let term = self.core.checkpoint().term;
                self.pending.advance(ticket, Stage::Relayed { to, term });
                let message = PeerMessage::Relay { ticket, term, request, timeout, trace };
                self.outputs.push(Output::Send { to, message });
            }
            (leader, _) if relayed => self.finish(ticket, no_leader(leader)),
            (_, _) => self.pending.advance(ticket, Stage::Waiting),
        }
    }

    /// Reacts to a new leader, or to a new term of the same leader.
    ///
    /// Waiting requests are dispatched. Requests relayed to the old leader may never get a
    /// response. A node that lost the leadership and regained it may have restarted in between. So
    /// relayed reads are sent again. Relayed writes are not: if the same node leads again, it may
    /// still answer them; otherwise their result is unknown.
    pub(super) fn handle_leader_change(&mut self, now: Instant) {
        let leader = self.core.leader().map(|id| (id, self.core.checkpoint().term));
        if leader == self.known_leader {
            return;
        }
        self.known_leader = leader;
        let Some((leader, term)) = leader else { return };
        for (ticket, to) in self.pending.relayed_elsewhere(leader, term) {
            let write = matches!(self.pending.get(ticket), Some(p) if p.request.is_write());
            if !write {
                self.pending.advance(ticket, Stage::Waiting);
            } else if to != leader {
                let why =
                    "the write was forwarded to a leader that was replaced before it answered";
                self.finish(ticket, Response::Unknown(why.into()));
            }
        }
        for ticket in self.pending.waiting() {
            self.dispatch(now, ticket);
        }
    }

    /// Handles the leader's response to a relayed request.
    pub(super) fn relay_answered(
        &mut self,
        now: Instant,
        from: NodeId,
        ticket: RequestId,
        response: Response,
    ) {
        let Some(pending) = self.pending.get(ticket) else { return };
        if !matches!(pending.stage, Stage::Relayed { to, .. } if to == from) {
            return;
        }
        use RefusalReason::{NoLeader, Repairing, Stopping};
        match response {
            // That node certainly did not accept the request, so it may go to the next known
            // leader.
            Response::Refused { why: NoLeader { .. } | Stopping | Repairing, .. }
                if self.handler_of(&pending.request) != Some(from) =>
            {
                self.pending.advance(ticket, Stage::Waiting);
                self.dispatch(now, ticket);
            }
            response => self.finish(ticket, response),
        }
    }

    /// Handles the core's refusal of a request.
    pub(super) fn core_refused(&mut self, now: Instant, ticket: RequestId, why: Refusal) {
        self.counters.proposals_refused += 1;
        if self.lease_refused(now, ticket) {
            return;
        }
        if self.membership.enlisting.remove(&ticket).is_some() {
            self.finish(ticket, promotion_unknown());
            return;
        }
        match why {
            Refusal::NotLeader { leader } => {
                let of_client = self
                    .pending
                    .get(ticket)
                    .is_some_and(|p| !matches!(p.origin, Origin::Peer { .. }));
                if of_client {
                    // The request has not been sent anywhere, so it waits for the next leader.
                    self.pending.advance(ticket, Stage::Waiting);
                    self.known_leader = None;
                } else {
                    self.finish(ticket, no_leader(leader));
                }
            }
            Refusal::ChangeUnderWay
            | Refusal::NotCaughtUp { .. }
            | Refusal::Invalid(_)
            | Refusal::TransferFailed { .. } => {}
            Refusal::Busy => {
                let why = RefusalReason::Busy { retry_after_millis: RETRY_AFTER_MILLIS };
                let message = "the leader has too many requests in flight".into();
                self.finish(ticket, Response::Refused { why, message });
            }
        }
    }

    /// Allows a read to be answered once `at` is applied.
    pub(super) fn read_confirmed(&mut self, now: Instant, ticket: RequestId, at: LogIndex) {
        self.barrier.confirm(at);
        if self.expiry_confirmed(ticket, at) {
            return;
        }
        self.pending.advance(ticket, Stage::Applying { at });
        if self.machine.applied_index() >= at {
            self.answer_read(now, ticket);
        }
    }

    /// Answers a read from the current state of the state machine.
    pub(super) fn answer_read(&mut self, now: Instant, ticket: RequestId) {
        match self.pending.get(ticket).map(|pending| &pending.request) {
            Some(Request::Read { query, .. }) => {
                let response = self.query(query);
                self.finish(ticket, response);
            }
            Some(Request::Lease { .. }) => self.answer_lease_request(now, ticket),
            // The requested address was in effect before the request arrived.
            Some(Request::Member(MemberRequest::Update { node, .. })) => {
                let done = MemberResult::Done { node: *node };
                self.finish(ticket, Response::Member(done));
            }
            Some(Request::Write { .. } | Request::Member(_)) | None => {}
        }
    }

    /// Answers an anonymous query. The node itself answers those of users.
    fn query(&self, query: &[u8]) -> Response {
        let query = Query::decode(query).map_err(|error| error.to_string()).and_then(|query| {
            let allowed = self.machine.authorize(&Caller::Anonymous, Requirement::Query(&query));
            allowed.map(|()| query).map_err(|error| error.to_string())
        });
        match query {
            Ok(query) => Response::Answer(self.machine.query(&query).encode()),
            Err(message) => Response::Refused { why: RefusalReason::Invalid, message },
        }
    }

    /// Answers the requests that were proposed at `index`, after the entry there has been applied.
    pub(super) fn entry_applied(
        &mut self,
        now: Instant,
        index: LogIndex,
        term: Term,
        result: Option<EntryResult>,
    ) {
        self.pending.unapplied.applied(index);
        for (proposed_in, ticket) in self.pending.proposed_at(index) {
            let enlisted = self.membership.enlisting.remove(&ticket);
            match &result {
                Some(result) if proposed_in == term => {
                    let Some(pending) = self.pending.get(ticket) else { continue };
                    if self.samples.commits.len() < MAX_SAMPLES {
                        self.samples.commits.push(now.since(pending.arrived));
                    }
                    let had_envelope = matches!(
                        &pending.request,
                        Request::Write { command } if Envelope::is_present(command)
                    );
                    let response = match (enlisted, result.outcome().map(|it| &it.effect)) {
                        (None, _) => Response::Written(result.encode(index, had_envelope)),
                        (Some(node), Some(OperationResult::Enlisted)) => {
                            Response::Member(MemberResult::Done { node })
                        }
                        (Some(_), _) => promotion_unknown(),
                    };
                    self.finish(ticket, response);
                }
                _ if enlisted.is_some() => self.finish(ticket, promotion_unknown()),
                // Another leader's entry is committed at this index, so this command never will be.
                _ => self.finish(ticket, no_leader(self.known_leader.map(|(id, _)| id))),
            }
        }
    }

    pub(super) fn finish(&mut self, ticket: RequestId, response: Response) {
        if let Some(pending) = self.pending.remove(ticket) {
            self.answer(pending.origin, response);
        }
    }
}

/// Returns the response for a member that was added but may remain a learner.
fn promotion_unknown() -> Response {
    let why = "the member was added, but it may not become a voter: check the member list";
    Response::Unknown(why.into())
}

pub(super) fn no_leader(leader: Option<NodeId>) -> Response {
    let message = match leader {
        Some(id) => format!("the leader is node {id}, not this node; nothing was written"),
        None => "no leader accepted the request; nothing was written".to_owned(),
    };
    Response::Refused { why: RefusalReason::NoLeader { leader }, message }
}
