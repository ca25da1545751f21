//! Requests in flight, and their deadlines.
//!
//! Every request gets exactly one response, and the response is *true*. A refusal means that the
//! request certainly has no effect. If the request may have an effect, the response is "unknown".
//! The correct response at the deadline depends on the progress of the request, so this module
//! tracks it:
//!
//! ```text
//!               another replica leads                 the answer
//!   Waiting ─────────────────────────────► Forwarded ──────────► Applying{at} ──► answered
//!      │ ▲                                    │
//!      │ └─────── the leader refused it ──────┘
//!      │ this replica leads
//!      ├──────────► Proposing ─────► Proposed{index, term} ──► applied
//!      └──────────► Confirming ────► Applying{at} ───────────► answered
//!                                         │ ▲
//!                                         ▼ │  a decision about its lease is pending
//!                                       Deciding
//! ```

mod unapplied;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub use crate::forward_filter::ForwardFilter;
use kvraft_kv::protocol::{LeaseRequest, Request, Response};
use kvraft_types::{Instant, LeaseId, LogIndex, NodeId, Random, RequestId, Term, TraceContext};
use unapplied::Unapplied;
pub(crate) use unapplied::stamp_and_caller;

/// Request in flight.
#[derive(Clone, Debug)]
pub struct PendingRequest {
    pub origin: Origin,
    pub request: Request,
    pub arrived: Instant,
    pub deadline: Instant,
    pub stage: Stage,
    /// Response of the leader, which waits until this replica has applied the change.
    pub held: Option<Response>,
    /// Lease that the write revokes, if any.
    pub revokes: Option<LeaseId>,
    /// Parent context of a traced request.
    pub trace: Option<TraceContext>,
}

/// Recipient of the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// Client of this node, which identifies the request by `ticket`.
    Client { ticket: RequestId },
    /// Node that forwarded the request, which identifies it by `ticket`.
    Peer { node: NodeId, ticket: RequestId },
    /// This replica itself. It needs no response, because it sees the result in its own state.
    Itself,
}

/// Progress of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Waits until a leader is known. The request has not been sent anywhere.
    Waiting,
    /// Was forwarded to the leader, and waits for its response.
    Forwarded { to: NodeId, term: Term },
    /// Waits in this turn's batch of proposals, or is held by a core that is handing over the
    /// leadership. The request may still enter the log.
    Proposing,
    /// Waits for an entry in this replica's log, which may still be committed.
    Proposed { index: LogIndex, term: Term },
    /// Waits until a quorum confirms that this replica leads.
    Confirming,
    /// Waits until the state machine has applied `at`.
    Applying { at: LogIndex },
    /// Waits for a pending decision about its lease.
    Deciding,
}

/// All requests in flight, by request ID and by deadline.
#[derive(Debug, Default)]
pub struct PendingRequests {
    /// Boxed, because the map moves its values whenever the oldest one leaves.
    requests: BTreeMap<RequestId, Box<PendingRequest>>,
    deadlines: BTreeSet<(Instant, RequestId)>,
    waiting: BTreeSet<RequestId>,
    /// Several requests may wait for the same entry: see [`unapplied`].
    proposed: BTreeSet<(LogIndex, Term, RequestId)>,
    applying: BTreeSet<(LogIndex, RequestId)>,
    clients: BTreeMap<RequestId, RequestId>,
    traced: BTreeSet<RequestId>,
    last: RequestId,
    /// Commands in the log for which retries may wait.
    pub unapplied: Unapplied,
}

impl PendingRequests {
    /// Creates an empty set of requests. `seed` determines the first request ID, so that each run
    /// of this node uses different request IDs. Otherwise a leader's late response to a request of
    /// an earlier run could be taken for the response to a new one.
    pub fn starting_from(seed: u64) -> PendingRequests {
        let last = RequestId(Random::from_seed(!seed).bits() >> 2);
        PendingRequests { last, ..PendingRequests::default() }
    }

    pub fn count(&self) -> usize {
        self.requests.len()
    }

    /// Returns an unused request ID.
    pub fn next_id(&mut self) -> RequestId {
        self.last = RequestId(self.last.0 + 1);
        self.last
    }

    /// Adds a request and returns the ID that identifies it on this replica.
    pub fn insert(&mut self, pending: PendingRequest) -> RequestId {
        let request_id = self.next_id();
        self.deadlines.insert((pending.deadline, request_id));
        self.index(request_id, pending.stage);
        if let Origin::Client { ticket: caller_id } = pending.origin {
            self.clients.insert(caller_id, request_id);
        }
        if pending.is_traced() {
            self.traced.insert(request_id);
        }
        let replaced = self.requests.insert(request_id, Box::new(pending));
        assert!(replaced.is_none(), "request ID {request_id} is used twice");
        request_id
    }

    pub fn get(&self, request_id: RequestId) -> Option<&PendingRequest> {
        self.requests.get(&request_id).map(Box::as_ref)
    }

    /// True if a request from `origin` is in flight. Looks at every request.
    pub(crate) fn contains(&self, origin: Origin) -> bool {
        self.requests.values().any(|pending| pending.origin == origin)
    }

    /// Moves a request to `stage`.
    pub fn advance(&mut self, request_id: RequestId, stage: Stage) {
        let Some(pending) = self.requests.get_mut(&request_id) else { return };
        let before = std::mem::replace(&mut pending.stage, stage);
        self.unindex(request_id, before);
        self.index(request_id, stage);
    }

    /// Keeps the leader's response to a forwarded request until `at` is applied.
    pub(crate) fn hold(&mut self, request_id: RequestId, response: Response, at: LogIndex) {
        self.advance(request_id, Stage::Applying { at });
        if let Some(pending) = self.requests.get_mut(&request_id) {
            pending.held = Some(response);
        }
    }

    /// Removes a request, so that it can be answered.
    pub fn remove(&mut self, request_id: RequestId) -> Option<PendingRequest> {
        let pending = self.requests.remove(&request_id)?;
        let had_deadline = self.deadlines.remove(&(pending.deadline, request_id));
        assert!(had_deadline, "request {request_id} could never have timed out");
        self.unindex(request_id, pending.stage);
        if let Origin::Client { ticket: caller_id } = pending.origin {
            self.clients.remove(&caller_id);
        }
        if pending.is_traced() {
            self.traced.remove(&request_id);
        }
        Some(*pending)
    }

    fn index(&mut self, request_id: RequestId, stage: Stage) {
        let is_new = match stage {
            Stage::Waiting => self.waiting.insert(request_id),
            Stage::Proposed { index, term } => self.proposed.insert((index, term, request_id)),
            Stage::Applying { at } => self.applying.insert((at, request_id)),
            Stage::Forwarded { .. } | Stage::Proposing | Stage::Confirming | Stage::Deciding => {
                true
            }
        };
        assert!(is_new, "request {request_id} is in two stages");
    }

    fn unindex(&mut self, request_id: RequestId, stage: Stage) {
        let was_indexed = match stage {
            Stage::Waiting => self.waiting.remove(&request_id),
            Stage::Proposed { index, term } => self.proposed.remove(&(index, term, request_id)),
            Stage::Applying { at } => self.applying.remove(&(at, request_id)),
            Stage::Forwarded { .. } | Stage::Proposing | Stage::Confirming | Stage::Deciding => {
                true
            }
        };
        assert!(was_indexed, "request {request_id} would have stayed in {stage:?} forever");
    }

    /// Returns this replica's request ID for a client's request.
    pub fn of_client(&self, caller_id: RequestId) -> Option<RequestId> {
        self.clients.get(&caller_id).copied()
    }

    /// Returns the traced requests.
    pub fn traced(&self) -> impl Iterator<Item = (RequestId, &PendingRequest)> {
        self.traced.iter().filter_map(|request_id| Some((*request_id, self.get(*request_id)?)))
    }

    /// Returns the requests that wait for a leader.
    pub fn waiting(&self) -> Vec<RequestId> {
        self.waiting.iter().copied().collect()
    }

    /// Returns the requests that were forwarded to another node than `leader` or in another term
    /// than `term`, with their recipients.
    pub fn forwarded_elsewhere(&self, leader: NodeId, term: Term) -> Vec<(RequestId, NodeId)> {
        let elsewhere = self.forwarded().filter(|(_, to, then)| (*to, *then) != (leader, term));
        elsewhere.map(|(request_id, to, _)| (request_id, to)).collect()
    }

    /// Returns the forwarded requests in order, each with its recipient and term.
    pub(crate) fn forwarded(&self) -> impl DoubleEndedIterator<Item = (RequestId, NodeId, Term)> {
        self.requests.iter().filter_map(|(request_id, pending)| match pending.stage {
            Stage::Forwarded { to, term } => Some((*request_id, to, term)),
            _ => None,
        })
    }

    /// Lets a forwarded request wait for a leader again. Returns its new ID, because a node ignores
    /// an ID that it has seen.
    pub(crate) fn restart(&mut self, request_id: RequestId) -> Option<RequestId> {
        let pending = self.remove(request_id)?;
        Some(self.insert(PendingRequest { stage: Stage::Waiting, ..pending }))
    }

    /// Returns the requests proposed at `index` in any term. Their result is known once the entry
    /// there is applied.
    pub fn proposed_at(&self, index: LogIndex) -> Vec<(Term, RequestId)> {
        let range = (index, Term(0), RequestId(0))..=(index, Term(u64::MAX), RequestId(u64::MAX));
        self.proposed.range(range).map(|(_, term, request_id)| (*term, *request_id)).collect()
    }

    /// Returns the requests proposed at or below `index`.
    pub fn proposed_up_to(&self, index: LogIndex) -> Vec<RequestId> {
        let range = ..=(index, Term(u64::MAX), RequestId(u64::MAX));
        self.proposed.range(range).map(|(_, _, request_id)| *request_id).collect()
    }

    /// Returns the requests that can be answered once `applied` is applied.
    pub fn answerable(&self, applied: LogIndex) -> Vec<RequestId> {
        let range = ..=(applied, RequestId(u64::MAX));
        self.applying.range(range).map(|(_, request_id)| *request_id).collect()
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }

    /// Returns the requests whose deadline has passed.
    pub fn expired(&self, now: Instant) -> Vec<RequestId> {
        let range = ..=(now, RequestId(u64::MAX));
        self.deadlines.range(range).map(|(_, request_id)| *request_id).collect()
    }
}

impl PendingRequest {
    pub(super) fn new(
        arrived: Instant,
        origin: Origin,
        request: Request,
        timeout: Duration,
        trace: Option<TraceContext>,
    ) -> PendingRequest {
        let (deadline, stage) = (arrived + timeout, Stage::Waiting);
        PendingRequest {
            origin,
            request,
            arrived,
            deadline,
            stage,
            held: None,
            revokes: None,
            trace,
        }
    }

    /// True if the request is traced.
    fn is_traced(&self) -> bool {
        self.trace.is_some_and(|trace| trace.sampled)
    }

    /// Returns the correct response to a request whose deadline has passed.
    pub fn timed_out(&self) -> Response {
        use kvraft_kv::protocol::RefusalReason::{NoLeader, TimedOut};
        let refused = |why, message: &str| Response::Refused { why, message: message.into() };
        let write = self.request.is_write();
        let keeps_alive =
            matches!(self.request, Request::Lease { ask: LeaseRequest::KeepAlive, .. });
        match self.stage {
            // Only writes are proposed. A leader that is handing over the leadership holds them.
            Stage::Proposing => Response::Unknown(
                "the leader is holding the write during a leadership transfer, and may still \
                 accept it"
                    .into(),
            ),
            Stage::Waiting => refused(NoLeader { leader: None }, "no leader was known in time"),
            Stage::Proposed { index, term } => Response::Unknown(format!(
                "the write is in the log at index {index} of term {term}, but no majority \
                 confirmed it in time",
            )),
            Stage::Forwarded { to, .. } if write => Response::Unknown(format!(
                "the write was forwarded to node {to}, the leader, which did not answer in time",
            )),
            Stage::Forwarded { to, .. } if keeps_alive => Response::Unknown(format!(
                "the keep-alive was forwarded to node {to}, the leader, which did not answer in \
                 time",
            )),
            Stage::Deciding => Response::Unknown(
                "a pending revocation or checkpoint of the lease was not decided in time".into(),
            ),
            Stage::Forwarded { to, .. } => refused(
                TimedOut,
                &format!("node {to}, the leader, did not answer the read in time"),
            ),
            Stage::Confirming => refused(
                TimedOut,
                "no majority confirmed in time that this node still leads, so it must not answer",
            ),
            Stage::Applying { at } if self.held.is_some() => Response::Unknown(format!(
                "the leader has made the change, but this node did not reach index {at} in time",
            )),
            Stage::Applying { at } => {
                refused(TimedOut, &format!("the state did not reach index {at} in time"))
            }
        }
    }
}
