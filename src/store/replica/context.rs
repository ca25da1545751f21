//! Shared context of a replica's parts: facts that they read, and queues for their decisions.
//!
//! Parts queue their inputs for the core here, so they can be tested without a core.

use std::collections::{BTreeSet, VecDeque};

use crate::latency_samples::Samples;
use crate::pending::{Origin, PendingRequests, Stage};
use crate::recent_responses::RecentResponses;
use crate::snapshot_notice::Notices;
use crate::status::Counters;
use crate::{Fatal, Options, Output, PeerMessage};
use kvraft_core_api::{Capabilities, Configuration, Consensus, Input, Proposal};
use kvraft_kv::protocol::{RefusalReason, Request, Response};
use kvraft_kv::{AppliedState, Operation, StateMachineOptions};
use kvraft_types::limits::Limits;
use kvraft_types::{Instant, LogIndex, NodeId, RequestId, Term};

pub struct Context<C: Consensus> {
    pub now: Instant,
    pub id: NodeId,
    pub options: Options,
    pub(crate) limits: Limits,
    pub state: AppliedState,
    /// The core's view after its last step.
    pub leader: Option<NodeId>,
    pub proposal_target: Option<NodeId>,
    pub term: Term,
    pub configuration: Configuration,
    /// Number of log bytes that are guaranteed to fit on the disk.
    pub room: u64,
    /// Size of the largest write of this turn that has found no room.
    pub(crate) wanted_room: u64,
    pub stopping: bool,
    /// Index at which the replicas' states differed and none had a majority.
    pub disagreed_at: Option<LogIndex>,
    pub pending: PendingRequests,
    /// Leader and term for which the waiting requests were last dispatched.
    pub known_leader: Option<(NodeId, Term)>,
    /// Writes of this turn, which become one batch.
    pub proposals: Vec<Proposal>,
    pub inputs: VecDeque<Input<C>>,
    pub outputs: Vec<Output<C::Message>>,
    pub failure: Option<Fatal>,
    pub counters: Counters,
    pub samples: Samples,
    pub(crate) notices: Notices,
    pub(crate) recent_responses: RecentResponses,
}

impl<C: Consensus> Context<C> {
    pub fn new(now: Instant, options: Options) -> Self {
        let id = options.consensus.id;
        let machine = StateMachineOptions { replica: id.0, ..options.machine };
        Context {
            now,
            id,
            state: AppliedState::new(machine, C::FAULT_MODEL),
            pending: PendingRequests::starting_from(options.consensus.seed),
            options,
            limits: Limits::DEFAULT,
            leader: None,
            proposal_target: None,
            term: Term(0),
            configuration: Configuration::default(),
            room: 0,
            wanted_room: 0,
            stopping: false,
            disagreed_at: None,
            known_leader: None,
            proposals: Vec::new(),
            inputs: VecDeque::new(),
            outputs: Vec::new(),
            failure: None,
            counters: Counters::default(),
            samples: Samples::default(),
            notices: Notices::default(),
            recent_responses: RecentResponses::default(),
        }
    }

    pub fn capabilities(&self) -> Capabilities {
        C::FAULT_MODEL.capabilities()
    }

    pub fn leads(&self) -> bool {
        self.leader == Some(self.id)
    }

    /// True if `node` receives the log.
    pub fn is_member(&self, node: NodeId) -> bool {
        let Configuration { voters, outgoing, learners, .. } = &self.configuration;
        [voters, outgoing, learners].iter().any(|set| set.contains(&node))
    }

    /// Returns all members except this one.
    pub fn others(&self) -> BTreeSet<NodeId> {
        let mut others = self.configuration.members();
        others.remove(&self.id);
        others
    }

    /// Returns the learners that are to become voters.
    pub fn enlisted(&self) -> impl Iterator<Item = NodeId> {
        let info = self.state.cluster_info();
        let is_enlisted = |id: &NodeId| info.member(*id).is_some_and(|member| member.is_enlisted);
        self.configuration.learners.iter().copied().filter(is_enlisted)
    }

    /// True if the log can take `bytes` and keep its reserve.
    pub fn has_room(&self, bytes: usize) -> bool {
        bytes as u64 + self.options.log_reserve <= self.room
    }

    /// Same as [`Context::has_room`], but has the log extended if it lacks room.
    pub(crate) fn ask_for_room(&mut self, bytes: usize) -> bool {
        if !self.has_room(bytes) {
            self.wanted_room = self.wanted_room.max(bytes as u64 + self.options.log_reserve);
        }
        self.has_room(bytes)
    }

    /// Returns the member that must accept `request`. Leases and changes of membership depend on
    /// the leader's own clock and view, whichever member accepts proposals.
    pub fn handler_of(&self, request: &Request) -> Option<NodeId> {
        match request {
            Request::Write { .. } | Request::Read { .. } => self.proposal_target,
            Request::Lease { .. } | Request::Member(_) => self.leader,
        }
    }

    /// Adds an operation of the cluster itself to this turn's batch and returns its request ID.
    /// Returns `None` if this replica is stopping, the replicas' states differ, or the log has no
    /// room. The operation gets no response; its result appears in the state machine.
    pub fn propose(&mut self, operation: Operation) -> Option<RequestId> {
        let command = self.state.encode_write(operation);
        if self.stopping || self.disagreed_at.is_some() || !self.has_room(command.len()) {
            return None;
        }
        let request_id = self.pending.next_id();
        self.proposals.push(Proposal { ticket: request_id, command });
        Some(request_id)
    }

    pub fn send(&mut self, to: NodeId, message: PeerMessage<C::Message>) {
        self.outputs.push(Output::Send { to, message });
    }

    /// Counts and reports a message that no correct member sends.
    pub fn reject(&mut self, from: NodeId, why: String) {
        self.counters.peers_rejected += 1;
        self.outputs.push(Output::PeerRejected { from, why });
    }

    pub fn answer(&mut self, origin: Origin, response: Response) {
        match origin {
            Origin::Client { ticket: request_id } => {
                self.outputs.push(Output::Reply { ticket: request_id, response })
            }
            Origin::Peer { node, ticket: request_id } => {
                self.recent_responses.add((node, request_id), &response, &self.limits);
                self.reply(node, request_id, response);
            }
            Origin::Itself => {}
        }
    }

    /// Sends a response to a node's forward, without keeping it.
    pub(crate) fn reply(&mut self, node: NodeId, ticket: RequestId, response: Response) {
        let applied = Some((self.term, self.state.index()));
        self.send(node, PeerMessage::ForwardReply { ticket, response, applied });
    }

    /// Answers a pending request.
    pub fn finish(&mut self, request_id: RequestId, response: Response) {
        if let Some(pending) = self.pending.remove(request_id) {
            self.answer(pending.origin, response);
        }
    }

    /// Passes on a request that has had no effect, because `leader` leads instead of this replica.
    pub fn retry_with_next_leader(&mut self, request_id: RequestId, leader: Option<NodeId>) {
        match self.pending.get(request_id).map(|pending| pending.origin) {
            Some(Origin::Peer { .. }) | None => self.finish(request_id, no_leader(leader)),
            Some(Origin::Client { .. } | Origin::Itself) => {
                self.pending.advance(request_id, Stage::Waiting);
                // Makes the next turn dispatch the request again, even to the same leader.
                self.known_leader = None;
            }
        }
    }
}

pub fn busy(message: impl Into<String>) -> Response {
    let why = RefusalReason::Busy { retry_after_millis: 25 };
    Response::Refused { why, message: message.into() }
}

pub fn invalid(message: impl Into<String>) -> Response {
    Response::Refused { why: RefusalReason::Invalid, message: message.into() }
}

pub fn no_leader(leader: Option<NodeId>) -> Response {
    let message = match leader {
        Some(id) => format!("the leader is node {id}, not this node; nothing was written"),
        None => "no leader accepted the request; nothing was written".to_owned(),
    };
    Response::Refused { why: RefusalReason::NoLeader { leader }, message }
}
