//! Admin requests to one replica, and their results.
//!
//! # The rule
//! Like a client, an operator gets exactly one response, and the response is *true*. It depends on
//! what this replica has observed, not on what was requested:
//!
//! - A transfer is complete when this replica sees another node lead a newer term.
//! - A change of membership is complete when a configuration without outgoing voters is applied, at
//!   or after the entry that began the change. A new member that is to vote must also be
//!   [enlisted](super::member_requests).
//! - A snapshot is complete when a durable one covers everything that was applied at the time of
//!   the request.
//!
//! If an admin request was started but did not complete in time, its result is *unknown*.
//!
//! Replicas never forward admin requests. Only the leader can transfer the leadership or change
//! members, and any other replica names the leader in its refusal.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Output;
use super::context::Context;
use kvraft_core_api::{Configuration, Consensus, Entry, Input, MembershipChange, Refusal};
use kvraft_kv::Operation;
use kvraft_kv::protocol::{
    AdminRequest, AdminResult, MemberResult, RefusalReason, Response, new_voter, unsupported,
};
use kvraft_kv::version::CLUSTER_INFO_VERSION;
use kvraft_types::{Instant, LogIndex, NodeId, RequestId, Term};

/// Maximum number of admin requests in progress.
const MAX_ADMIN_REQUESTS: usize = 64;

/// Admin request in progress.
#[derive(Clone, Debug)]
struct PendingAdmin {
    reply_to: RequestId,
    deadline: Instant,
    goal: AdminGoal,
    requester: Requester,
}

/// Sender of an admin request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Requester {
    Operator,
    /// Client that has sent a [request](super::member_requests) to change this member.
    Client(NodeId),
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum AdminGoal {
    /// Transfer of the leadership that began in this term.
    Transfer { to: Option<NodeId>, term: Term },
    /// Change of membership. `begun` is the entry that begins it, once that is in the log.
    /// `enlist` is the new member, if it is to become a voter.
    Change { begun: Option<(LogIndex, Term)>, enlist: Option<NodeId> },
    /// Snapshot of the state at this index or later.
    Snapshot { from: LogIndex },
}

/// All admin requests in progress, by this replica's own request ID.
#[derive(Clone, Debug, Default)]
pub struct AdminRequests {
    pending: BTreeMap<RequestId, PendingAdmin>,
    /// Transfer of the leadership before a stop, while it is in progress.
    shutdown_transfer: Option<RequestId>,
    /// Time until which requests may arrive from peers that did not know the successor yet.
    linger_until: Option<Instant>,
}

impl AdminRequests {
    /// True if `request_id` belongs to an admin request, or to the transfer before a stop.
    pub fn knows(&self, request_id: RequestId) -> bool {
        self.pending.contains_key(&request_id) || self.shutdown_transfer == Some(request_id)
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        self.pending.values().map(|admin| admin.deadline).chain(self.linger_until).min()
    }

    /// Records the entry that begins the change requested by `request_id`.
    pub(super) fn begun(
        &mut self,
        cx: &mut Context<impl Consensus>,
        request_id: RequestId,
        index: LogIndex,
        term: Term,
    ) {
        if let Some(PendingAdmin { goal: AdminGoal::Change { begun, enlist }, .. }) =
            self.pending.get_mut(&request_id)
        {
            *begun = Some((index, term));
            // This entry follows in the same term, so it is never committed without the addition.
            if let Some(node) = *enlist {
                cx.propose(Operation::Enlist { node });
            }
        }
    }

    /// Handles an admin request. Returns true if it waits for a snapshot.
    pub(super) fn begin(
        &mut self,
        cx: &mut Context<impl Consensus>,
        reply_to: RequestId,
        admin: AdminRequest,
        timeout: Duration,
    ) -> bool {
        let refusal = if cx.stopping {
            Some("this node is stopping; try another node".to_owned())
        } else if self.pending.len() >= MAX_ADMIN_REQUESTS {
            Some(format!(
                "{MAX_ADMIN_REQUESTS} admin requests are in progress: wait for one to end"
            ))
        } else {
            (admin == AdminRequest::TakeSnapshot && !cx.capabilities().independent_snapshots)
                .then(|| unsupported("snapshots on request; for a backup, use `kvctl export`"))
        };
        if let Some(message) = refusal {
            let result = AdminResult::Refused { leader: None, message };
            cx.outputs.push(Output::OrderDone { ticket: reply_to, result });
            return false;
        }
        let ticket = cx.pending.next_id();
        let goal = match admin {
            AdminRequest::Transfer { to } => {
                cx.inputs.push_back(Input::Transfer { ticket, to });
                AdminGoal::Transfer { to, term: cx.term }
            }
            AdminRequest::ChangeMembership { changes } => request_change(cx, ticket, changes),
            AdminRequest::TakeSnapshot => AdminGoal::Snapshot { from: cx.state.index() },
        };
        let waits_for_snapshot = matches!(goal, AdminGoal::Snapshot { .. });
        let deadline = cx.now + timeout;
        let requester = Requester::Operator;
        self.pending.insert(ticket, PendingAdmin { reply_to, deadline, goal, requester });
        waits_for_snapshot
    }

    /// Begins the `changes` of `node` that a client has asked for with the request `reply_to`.
    pub(super) fn change_for_client(
        &mut self,
        cx: &mut Context<impl Consensus>,
        (reply_to, deadline): (RequestId, Instant),
        node: NodeId,
        changes: Vec<MembershipChange>,
    ) {
        let ticket = cx.pending.next_id();
        let goal = request_change(cx, ticket, changes);
        let requester = Requester::Client(node);
        self.pending.insert(ticket, PendingAdmin { reply_to, deadline, goal, requester });
    }

    /// Hands over the leadership before this replica stops, so that the others need no election.
    pub(super) fn transfer_before_shutdown(&mut self, cx: &mut Context<impl Consensus>) {
        if cx.leads() && self.shutdown_transfer.is_none() {
            let request_id = cx.pending.next_id();
            self.shutdown_transfer = Some(request_id);
            cx.inputs.push_back(Input::Transfer { ticket: request_id, to: None });
        }
    }

    /// Ends the transfer before a stop a round trip after the successor is known.
    pub(super) fn follow_shutdown_transfer<C: Consensus>(&mut self, cx: &Context<C>, core: &C) {
        if self.shutdown_transfer.is_none() || cx.leads() {
            return;
        }
        if self.linger_until.is_none() && cx.leader.is_some() {
            let timings = cx.others().into_iter().filter_map(|peer| core.peer_timing(peer));
            let heartbeat = cx.options.consensus.heartbeat_interval;
            let longest = timings.map(|it| it.loss_timeout).fold(heartbeat, Duration::max);
            self.linger_until = Some(cx.now + longest);
        }
        if self.linger_until.take_if(|until| *until <= cx.now).is_some() && cx.pending.count() == 0
        {
            self.shutdown_transfer = None;
        }
    }

    /// True if this replica is still handing over its leadership before it stops. That includes
    /// answering the requests that its followers have forwarded.
    pub(super) fn is_handing_over(&self) -> bool {
        self.shutdown_transfer.is_some()
    }

    /// Forgets a change that a client has requested, and returns the ID of that request.
    pub(super) fn take_client_request(&mut self, request_id: RequestId) -> Option<RequestId> {
        self.pending.get(&request_id).filter(|it| it.requester != Requester::Operator)?;
        Some(self.pending.remove(&request_id)?.reply_to)
    }

    /// Handles the core's refusal of an operator's request.
    pub(super) fn refused(
        &mut self,
        cx: &mut Context<impl Consensus>,
        request_id: RequestId,
        why: Refusal,
    ) {
        self.shutdown_transfer.take_if(|it| *it == request_id);
        let result = match why {
            Refusal::NotLeader { leader } => {
                let message = match leader {
                    Some(id) => {
                        format!("node {} is not the leader: ask the leader, node {id}", cx.id)
                    }
                    None => format!(
                        "node {} is not the leader and knows of no leader: is a majority up?",
                        cx.id
                    ),
                };
                AdminResult::Refused { leader, message }
            }
            // The successor may already have received the message, and may still take over.
            Refusal::TransferFailed { to } => AdminResult::Unknown(format!(
                "node {to} did not take over within an election timeout, so node {} is still the \
                 leader, although a message in flight may yet depose it: is node {to} up, and has \
                 it caught up?",
                cx.id
            )),
            why => AdminResult::Refused { leader: Some(cx.id), message: describe_refusal(&why) },
        };
        self.finish(cx, request_id, result);
    }

    fn finish(
        &mut self,
        cx: &mut Context<impl Consensus>,
        request_id: RequestId,
        result: AdminResult,
    ) {
        let Some(PendingAdmin { reply_to, requester, .. }) = self.pending.remove(&request_id)
        else {
            return;
        };
        let Requester::Client(node) = requester else {
            return cx.outputs.push(Output::OrderDone { ticket: reply_to, result });
        };
        let response = match result {
            AdminResult::Done(_) => Response::Member(MemberResult::Done { node }),
            AdminResult::Refused { leader, message } => {
                Response::Refused { why: RefusalReason::NoLeader { leader }, message }
            }
            AdminResult::Unknown(why) => Response::Unknown(why),
        };
        cx.finish(reply_to, response);
    }

    /// Ends the requests for which `end` returns a result.
    fn finish_all(
        &mut self,
        cx: &mut Context<impl Consensus>,
        end: impl Fn(&AdminGoal) -> Option<AdminResult>,
    ) {
        let ended = self.pending.iter().filter_map(|(id, it)| Some((*id, end(&it.goal)?)));
        for (request_id, result) in ended.collect::<Vec<_>>() {
            self.finish(cx, request_id, result);
        }
    }

    /// Completes the transfers after which another node leads.
    pub(super) fn complete_transfers(&mut self, cx: &mut Context<impl Consensus>) {
        if self.pending.is_empty() {
            return;
        }
        let (id, current) = (cx.id, cx.term);
        let Some(leader) = cx.leader.filter(|leader| *leader != id) else { return };
        self.finish_all(cx, |goal| match goal {
            AdminGoal::Transfer { to, term } if current > *term => Some(match to {
                Some(to) if *to != leader => AdminResult::Unknown(format!(
                    "node {id} has handed over, but node {leader} leads term {current}, not {to}"
                )),
                _ => AdminResult::Done(format!("node {leader} leads term {current}")),
            }),
            _ => None,
        });
    }

    /// Completes the changes of membership that end with `entry`.
    pub(super) fn applied(&mut self, cx: &mut Context<impl Consensus>, entry: &Entry) {
        if !self.pending.values().any(|admin| matches!(admin.goal, AdminGoal::Change { .. })) {
            return;
        }
        let members = cx.state.configuration.clone();
        let enlisted = BTreeSet::from_iter(cx.enlisted());
        self.finish_all(cx, |goal| {
            let AdminGoal::Change { begun: Some((at, in_term)), enlist } = goal else {
                return None;
            };
            if *at == entry.index && *in_term != entry.term {
                let message = "another leader took over and overwrote the entry of the change: \
                               nothing was changed";
                return Some(AdminResult::Refused { leader: None, message: message.into() });
            }
            let is_enlisted = enlist.is_none_or(|node| enlisted.contains(&node));
            let is_done = *at <= entry.index && members.outgoing.is_empty() && is_enlisted;
            is_done.then(|| AdminResult::Done(describe_members(&members)))
        });
    }

    /// Ends the admin requests that a received snapshot affects. It has replaced the state up to
    /// `index`, so changes that began there can no longer be followed.
    pub(super) fn installed(&mut self, cx: &mut Context<impl Consensus>, index: LogIndex) {
        self.finish_all(cx, |goal| match goal {
            AdminGoal::Change { begun: Some((at, _)), .. } if *at <= index => {
                let why = "this node received a snapshot that may or may not contain the change: \
                           check the member list";
                Some(AdminResult::Unknown(why.into()))
            }
            AdminGoal::Snapshot { from } if *from <= index => {
                Some(AdminResult::Done(format!("a snapshot covers the log up to entry {index}")))
            }
            _ => None,
        });
    }

    /// Ends the admin requests that wait for a snapshot. The snapshot of `index` is durable, or has
    /// failed.
    pub(super) fn snapshot_ended(
        &mut self,
        cx: &mut Context<impl Consensus>,
        index: LogIndex,
        failed: Option<&str>,
    ) {
        self.finish_all(cx, |goal| match (goal, failed) {
            (AdminGoal::Snapshot { from }, None) if *from <= index => {
                Some(AdminResult::Done(format!("a snapshot covers the log up to entry {index}")))
            }
            (AdminGoal::Snapshot { .. }, Some(why)) => Some(AdminResult::Refused {
                leader: None,
                message: format!("no snapshot could be taken: {why}"),
            }),
            _ => None,
        });
    }

    /// True if an admin request requires a snapshot beyond `index`.
    pub(super) fn is_snapshot_wanted(&self, index: LogIndex) -> bool {
        let wants =
            |it: &PendingAdmin| matches!(it.goal, AdminGoal::Snapshot { from } if from > index);
        self.pending.values().any(wants)
    }

    /// Answers the admin requests whose deadline has passed.
    pub(super) fn expire(&mut self, cx: &mut Context<impl Consensus>) {
        let expired = self.pending.iter().filter(|(_, admin)| admin.deadline <= cx.now);
        let expired: Vec<_> =
            expired.map(|(request_id, o)| (*request_id, timeout_result(&o.goal))).collect();
        for (request_id, result) in expired {
            self.finish(cx, request_id, result);
        }
    }
}

/// Passes a change of the members to the core.
fn request_change(
    cx: &mut Context<impl Consensus>,
    ticket: RequestId,
    mut changes: Vec<MembershipChange>,
) -> AdminGoal {
    let voter = new_voter(&changes);
    if voter.is_some() {
        changes.pop();
    }
    cx.inputs.push_back(Input::ChangeMembership { ticket, changes });
    let enlist = voter.filter(|_| cx.state.version() >= CLUSTER_INFO_VERSION);
    AdminGoal::Change { begun: None, enlist }
}

/// Returns the result of an admin request whose deadline has passed.
fn timeout_result(goal: &AdminGoal) -> AdminResult {
    AdminResult::Unknown(match goal {
        AdminGoal::Transfer { .. } => {
            "no other node became leader in time; the transfer may still happen".into()
        }
        AdminGoal::Change { begun: Some((index, term)), .. } => format!(
            "the change is in the log at index {index} of term {term}, but did not complete in \
             time: check the member list"
        ),
        AdminGoal::Change { begun: None, .. } => {
            "the leader did not start the change in time".into()
        }
        AdminGoal::Snapshot { .. } => {
            "the snapshot was not durable in time; it is still in progress".into()
        }
    })
}

/// Explains a refusal by the core, and what the operator can do.
fn describe_refusal(why: &Refusal) -> String {
    match why {
        Refusal::Busy => "the leader has too many requests in flight: try again".into(),
        Refusal::ChangeUnderWay => {
            "another membership change or leader transfer is in progress, or this leader's term \
             has just begun: wait a moment and try again"
                .into()
        }
        Refusal::NotCaughtUp { node } => {
            format!("node {node} is too far behind the leader's log: wait until it has caught up")
        }
        Refusal::Invalid(why) => why.clone(),
        Refusal::NotLeader { .. } | Refusal::TransferFailed { .. } => format!("{why:?}"),
    }
}

fn describe_members(configuration: &Configuration) -> String {
    let list =
        |ids: &BTreeSet<NodeId>| ids.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ");
    let voters = list(&configuration.voters);
    match configuration.learners.is_empty() {
        true => format!("the voters are {voters}"),
        false => format!("the voters are {voters}; learners: {}", list(&configuration.learners)),
    }
}
