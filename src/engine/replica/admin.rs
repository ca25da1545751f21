//! Admin requests to one replica, and their results.
//!
//! # The rule
//! Like a client, an operator gets exactly one response, and the response is *true*. It depends on
//! what this replica has observed, not on what was requested:
//!
//! - A transfer is complete when this replica sees another node lead a newer term.
//! - A change of membership is complete when a configuration without outgoing voters is applied, at
//!   or after the entry that began the change.
//! - A snapshot is complete when a durable one covers everything that was applied at the time of
//!   the request.
//!
//! If an admin request was started but did not complete in time, its result is *unknown*.
//!
//! Replicas never forward admin requests. Only the leader can transfer the leadership or change
//! members, and any other replica names the leader in its refusal.

use std::collections::BTreeMap;
use std::time::Duration;

use super::byzantine::{is_byzantine, unsupported};
use super::{ActiveReplica, AdminRequest, AdminResult, Output};
use crate::storage::Disk;
use kvraft_consensus::types::{Instant, LogIndex, NodeId, RequestId, Term};
use kvraft_consensus::{Configuration, Consensus, Input, Refusal};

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
    /// Client that has sent a [request](super::describe_members) to change this member. `enlist` is
    /// true if the member is to become a voter.
    Client {
        node: NodeId,
        enlist: bool,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum AdminGoal {
    /// Transfer of the leadership that began in this term.
    Transfer { to: Option<NodeId>, term: Term },
    /// Change of membership. `begun` is the entry that begins it, once that is in the log.
    Change { begun: Option<(LogIndex, Term)> },
    /// Snapshot of the state at this index or later.
    Snapshot { from: LogIndex },
}

/// All admin requests in progress, by this replica's own request ID.
#[derive(Clone, Debug, Default)]
pub struct AdminRequests {
    pending: BTreeMap<RequestId, PendingAdmin>,
    /// Transfer of the leadership before a stop, while it is in progress.
    shutdown_transfer: Option<RequestId>,
}

impl AdminRequests {
    /// True if `ticket` belongs to an admin request, or to the transfer before a stop.
    pub fn knows(&self, ticket: RequestId) -> bool {
        self.pending.contains_key(&ticket) || self.shutdown_transfer == Some(ticket)
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        self.pending.values().map(|admin| admin.deadline).min()
    }

    /// Records the entry that begins the change requested by `ticket`.
    pub fn begun(&mut self, ticket: RequestId, index: LogIndex, term: Term) {
        if let Some(PendingAdmin { goal: AdminGoal::Change { begun }, .. }) =
            self.pending.get_mut(&ticket)
        {
            *begun = Some((index, term));
        }
    }

    /// Returns the admin requests for which `end` returns a result.
    fn ended(
        &self,
        end: impl Fn(&AdminGoal) -> Option<AdminResult>,
    ) -> Vec<(RequestId, AdminResult)> {
        let ended =
            |(ticket, admin): (&RequestId, &PendingAdmin)| Some((*ticket, end(&admin.goal)?));
        self.pending.iter().filter_map(ended).collect()
    }
}

impl<C: Consensus, D: Disk> ActiveReplica<C, D> {
    /// Handles an admin request.
    pub(super) fn on_admin_request(
        &mut self,
        now: Instant,
        reply_to: RequestId,
        admin: AdminRequest,
        timeout: Duration,
    ) {
        if self.stopping || self.admin.pending.len() >= MAX_ADMIN_REQUESTS {
            let message = match self.stopping {
                true => "this node is stopping; try another node".to_owned(),
                false => {
                    format!(
                        "{MAX_ADMIN_REQUESTS} admin requests are in progress: wait for one to end"
                    )
                }
            };
            let result = AdminResult::Refused { leader: None, message };
            self.outputs.push(Output::OrderDone { ticket: reply_to, result });
            return;
        }
        if is_byzantine::<C>() && admin == AdminRequest::TakeSnapshot {
            let message = unsupported("snapshots on request; for a backup, use `kvctl export`");
            let result = AdminResult::Refused { leader: None, message };
            return self.outputs.push(Output::OrderDone { ticket: reply_to, result });
        }
        let goal = match &admin {
            AdminRequest::Transfer { to } => {
                AdminGoal::Transfer { to: *to, term: self.core.checkpoint().term }
            }
            AdminRequest::ChangeMembership { .. } => AdminGoal::Change { begun: None },
            AdminRequest::TakeSnapshot => {
                AdminGoal::Snapshot { from: self.machine.applied_index() }
            }
        };
        let (ticket, deadline) = (self.pending.next_id(), now + timeout);
        let requester = Requester::Operator;
        self.admin.pending.insert(ticket, PendingAdmin { reply_to, deadline, goal, requester });
        match admin {
            AdminRequest::Transfer { to } => self.step(now, Input::Transfer { ticket, to }),
            AdminRequest::ChangeMembership { changes } => {
                self.step(now, Input::ChangeMembership { ticket, changes });
            }
            AdminRequest::TakeSnapshot => self.on_snapshot_request(),
        }
    }

    /// Registers a change that the core is about to get under `ticket`. Its result answers
    /// `request`.
    pub(super) fn change_for_client(
        &mut self,
        ticket: RequestId,
        request: RequestId,
        (node, enlist): (NodeId, bool),
        deadline: Instant,
    ) {
        let (goal, requester) =
            (AdminGoal::Change { begun: None }, Requester::Client { node, enlist });
        let admin = PendingAdmin { reply_to: request, deadline, goal, requester };
        self.admin.pending.insert(ticket, admin);
    }

    /// Hands over the leadership before this replica stops, so that the others need no election.
    pub(super) fn transfer_before_shutdown(&mut self, now: Instant) {
        if self.core.leader() == Some(self.id) && self.admin.shutdown_transfer.is_none() {
            let ticket = self.pending.next_id();
            self.admin.shutdown_transfer = Some(ticket);
            self.step(now, Input::Transfer { ticket, to: None });
        }
    }

    /// True if this replica is still handing over its leadership before it stops.
    pub fn is_handing_over(&self) -> bool {
        self.admin.shutdown_transfer.is_some() && self.core.leader() == Some(self.id)
    }

    /// Handles the core's refusal of an admin request.
    pub(super) fn admin_refused(&mut self, now: Instant, ticket: RequestId, why: Refusal) {
        if self.admin.shutdown_transfer == Some(ticket) {
            self.admin.shutdown_transfer = None;
            return;
        }
        if let Some(PendingAdmin { reply_to, requester: Requester::Client { .. }, .. }) =
            self.admin.pending.get(&ticket)
        {
            let request = *reply_to;
            self.admin.pending.remove(&ticket);
            self.member_request_refused(now, request, why);
            return;
        }
        let result = match why {
            Refusal::NotLeader { leader } => {
                let message = match leader {
                    Some(id) => {
                        format!("node {} is not the leader: ask the leader, node {id}", self.id)
                    }
                    None => format!(
                        "node {} is not the leader and knows of no leader: is a majority up?",
                        self.id
                    ),
                };
                AdminResult::Refused { leader, message }
            }
            // The successor may already have received the message, and may still take over.
            Refusal::TransferFailed { to } => AdminResult::Unknown(format!(
                "node {to} did not take over within an election timeout, so node {} is still the \
                 leader, although a message in flight may yet depose it: is node {to} up, and has \
                 it caught up?",
                self.id
            )),
            why => AdminResult::Refused { leader: Some(self.id), message: describe_refusal(&why) },
        };
        self.finish_admin_request(ticket, result);
    }

    fn finish_admin_request(&mut self, ticket: RequestId, result: AdminResult) {
        match self.admin.pending.remove(&ticket) {
            Some(PendingAdmin { reply_to, requester: Requester::Operator, .. }) => {
                self.outputs.push(Output::OrderDone { ticket: reply_to, result });
            }
            Some(PendingAdmin {
                reply_to, requester: Requester::Client { node, enlist }, ..
            }) => {
                self.member_request_finished(reply_to, (node, enlist), result);
            }
            None => {}
        }
    }

    fn finish_admin_requests(&mut self, end: impl Fn(&AdminGoal) -> Option<AdminResult>) {
        for (ticket, result) in self.admin.ended(end) {
            self.finish_admin_request(ticket, result);
        }
    }

    /// Completes the transfers after which another node leads.
    pub(super) fn complete_transfers(&mut self) {
        if self.admin.pending.is_empty() {
            return;
        }
        let (id, now) = (self.id, self.core.checkpoint().term);
        let Some(leader) = self.core.leader().filter(|leader| *leader != id) else { return };
        self.finish_admin_requests(|goal| match goal {
            AdminGoal::Transfer { to, term } if now > *term => Some(match to {
                Some(to) if *to != leader => AdminResult::Unknown(format!(
                    "node {id} has handed over, but node {leader} leads term {now}, not {to}"
                )),
                _ => AdminResult::Done(format!("node {leader} leads term {now}")),
            }),
            _ => None,
        });
    }

    /// Completes the changes of membership that end with the entry at `index`, which was applied.
    pub(super) fn complete_membership_changes(
        &mut self,
        index: LogIndex,
        term: Term,
        configuration: Option<&Configuration>,
    ) {
        if self.admin.pending.is_empty() {
            return;
        }
        self.finish_admin_requests(|goal| {
            let AdminGoal::Change { begun: Some((at, in_term)) } = goal else { return None };
            if *at == index && *in_term != term {
                let message = "another leader took over and overwrote the entry of the change: \
                               nothing was changed";
                return Some(AdminResult::Refused { leader: None, message: message.into() });
            }
            let configuration = configuration.filter(|c| *at <= index && c.outgoing.is_empty())?;
            Some(AdminResult::Done(describe_members(configuration)))
        });
    }

    /// Ends the admin requests that a received snapshot affects. It has replaced the state up to
    /// `index`, so changes that began there can no longer be followed.
    pub(super) fn finish_admin_after_install(&mut self, index: LogIndex) {
        self.finish_admin_requests(|goal| match goal {
            AdminGoal::Change { begun: Some((at, _)) } if *at <= index => {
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
    pub(super) fn snapshot_ended(&mut self, index: LogIndex, failed: Option<&str>) {
        self.finish_admin_requests(|goal| match (goal, failed) {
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
        self.admin.pending.values().any(wants)
    }

    /// Answers the admin requests whose deadline has passed.
    pub(super) fn expire_admin_requests(&mut self, now: Instant) {
        let expired = self.admin.pending.iter().filter(|(_, admin)| admin.deadline <= now);
        let expired: Vec<_> =
            expired.map(|(ticket, o)| (*ticket, timeout_result(&o.goal))).collect();
        for (ticket, result) in expired {
            self.finish_admin_request(ticket, result);
        }
    }
}

/// Returns the result of an admin request whose deadline has passed.
fn timeout_result(goal: &AdminGoal) -> AdminResult {
    AdminResult::Unknown(match goal {
        AdminGoal::Transfer { .. } => {
            "no other node became leader in time; the transfer may still happen".into()
        }
        AdminGoal::Change { begun: Some((index, term)) } => format!(
            "the change is in the log at index {index} of term {term}, but did not complete in \
             time: check the member list"
        ),
        AdminGoal::Change { begun: None } => "the leader did not start the change in time".into(),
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
    let list = |ids: &std::collections::BTreeSet<NodeId>| {
        ids.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ")
    };
    let voters = list(&configuration.voters);
    match configuration.learners.is_empty() {
        true => format!("the voters are {voters}"),
        false => format!("the voters are {voters}; learners: {}", list(&configuration.learners)),
    }
}
