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

use super::{Order, OrderResult, Output, Running};
use crate::consensus::{Configuration, Consensus, Input, Refusal};
use crate::storage::Disk;
use crate::types::{Instant, LogIndex, NodeId, Term, Ticket};

/// Maximum number of admin requests in progress.
const MAX_ORDERS: usize = 64;

/// Admin request in progress.
#[derive(Clone, Debug)]
struct UnderWay {
    theirs: Ticket,
    deadline: Instant,
    what: What,
    whose: Whose,
}

/// Sender of an admin request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Whose {
    Operator,
    /// Client that has sent a [request](super::members) to change this member. `enlist` is true if
    /// the member is to become a voter.
    Client {
        node: NodeId,
        enlist: bool,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum What {
    /// Transfer of the leadership that began in this term.
    Transfer { to: Option<NodeId>, term: Term },
    /// Change of membership. `begun` is the entry that begins it, once that is in the log.
    Change { begun: Option<(LogIndex, Term)> },
    /// Snapshot of the state at this index or later.
    Snapshot { from: LogIndex },
}

/// All admin requests in progress, by this replica's own request ID.
#[derive(Clone, Debug, Default)]
pub struct Orders {
    under_way: BTreeMap<Ticket, UnderWay>,
    /// Transfer of the leadership before a stop, while it is in progress.
    farewell: Option<Ticket>,
}

impl Orders {
    /// True if `ticket` belongs to an admin request, or to the transfer before a stop.
    pub fn knows(&self, ticket: Ticket) -> bool {
        self.under_way.contains_key(&ticket) || self.farewell == Some(ticket)
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        self.under_way.values().map(|order| order.deadline).min()
    }

    /// Records the entry that begins the change requested by `ticket`.
    pub fn begun(&mut self, ticket: Ticket, index: LogIndex, term: Term) {
        if let Some(UnderWay { what: What::Change { begun }, .. }) = self.under_way.get_mut(&ticket)
        {
            *begun = Some((index, term));
        }
    }

    /// Returns the admin requests for which `end` returns a result.
    fn ended(&self, end: impl Fn(&What) -> Option<OrderResult>) -> Vec<(Ticket, OrderResult)> {
        let ended = |(ticket, order): (&Ticket, &UnderWay)| Some((*ticket, end(&order.what)?));
        self.under_way.iter().filter_map(ended).collect()
    }
}

impl<C: Consensus, D: Disk> Running<C, D> {
    /// Handles an admin request.
    pub(super) fn order(&mut self, now: Instant, theirs: Ticket, order: Order, timeout: Duration) {
        if self.stopping || self.orders.under_way.len() >= MAX_ORDERS {
            let message = match self.stopping {
                true => "this node is stopping; try another node".to_owned(),
                false => {
                    format!("{MAX_ORDERS} admin requests are in progress: wait for one to end")
                }
            };
            let result = OrderResult::Refused { leader: None, message };
            self.outputs.push(Output::OrderDone { ticket: theirs, result });
            return;
        }
        let what = match &order {
            Order::Transfer { to } => What::Transfer { to: *to, term: self.core.checkpoint().term },
            Order::ChangeMembership { .. } => What::Change { begun: None },
            Order::TakeSnapshot => What::Snapshot { from: self.machine.applied_index() },
        };
        let (ticket, deadline) = (self.pending.draw(), now + timeout);
        let whose = Whose::Operator;
        self.orders.under_way.insert(ticket, UnderWay { theirs, deadline, what, whose });
        match order {
            Order::Transfer { to } => self.step(now, Input::Transfer { ticket, to }),
            Order::ChangeMembership { changes } => {
                self.step(now, Input::ChangeMembership { ticket, changes });
            }
            Order::TakeSnapshot => self.snapshot_wanted(),
        }
    }

    /// Registers a change that the core is about to get under `ticket`. Its result answers
    /// `request`.
    pub(super) fn change_for_client(
        &mut self,
        ticket: Ticket,
        request: Ticket,
        (node, enlist): (NodeId, bool),
        deadline: Instant,
    ) {
        let (what, whose) = (What::Change { begun: None }, Whose::Client { node, enlist });
        let order = UnderWay { theirs: request, deadline, what, whose };
        self.orders.under_way.insert(ticket, order);
    }

    /// Hands over the leadership before this replica stops, so that the others need no election.
    pub(super) fn say_farewell(&mut self, now: Instant) {
        if self.core.leader() == Some(self.id) && self.orders.farewell.is_none() {
            let ticket = self.pending.draw();
            self.orders.farewell = Some(ticket);
            self.step(now, Input::Transfer { ticket, to: None });
        }
    }

    /// True if this replica is still handing over its leadership before it stops.
    pub fn is_handing_over(&self) -> bool {
        self.orders.farewell.is_some() && self.core.leader() == Some(self.id)
    }

    /// Handles the core's refusal of an admin request.
    pub(super) fn order_refused(&mut self, now: Instant, ticket: Ticket, why: Refusal) {
        if self.orders.farewell == Some(ticket) {
            self.orders.farewell = None;
            return;
        }
        if let Some(UnderWay { theirs, whose: Whose::Client { .. }, .. }) =
            self.orders.under_way.get(&ticket)
        {
            let request = *theirs;
            self.orders.under_way.remove(&ticket);
            self.order_of_client_refused(now, request, why);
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
                OrderResult::Refused { leader, message }
            }
            // The successor may already have received the message, and may still take over.
            Refusal::TransferFailed { to } => OrderResult::Unknown(format!(
                "node {to} did not take over within an election timeout, so node {} is still the \
                 leader, although a message in flight may yet depose it: is node {to} up, and has \
                 it caught up?",
                self.id
            )),
            why => OrderResult::Refused { leader: Some(self.id), message: words(&why) },
        };
        self.end_order(ticket, result);
    }

    fn end_order(&mut self, ticket: Ticket, result: OrderResult) {
        match self.orders.under_way.remove(&ticket) {
            Some(UnderWay { theirs, whose: Whose::Operator, .. }) => {
                self.outputs.push(Output::OrderDone { ticket: theirs, result });
            }
            Some(UnderWay { theirs, whose: Whose::Client { node, enlist }, .. }) => {
                self.order_of_client_ended(theirs, (node, enlist), result);
            }
            None => {}
        }
    }

    fn end_orders(&mut self, end: impl Fn(&What) -> Option<OrderResult>) {
        for (ticket, result) in self.orders.ended(end) {
            self.end_order(ticket, result);
        }
    }

    /// Completes the transfers after which another node leads.
    pub(super) fn look_after_transfers(&mut self) {
        if self.orders.under_way.is_empty() {
            return;
        }
        let (id, now) = (self.id, self.core.checkpoint().term);
        let Some(leader) = self.core.leader().filter(|leader| *leader != id) else { return };
        self.end_orders(|what| match what {
            What::Transfer { to, term } if now > *term => Some(match to {
                Some(to) if *to != leader => OrderResult::Unknown(format!(
                    "node {id} has handed over, but node {leader} leads term {now}, not {to}"
                )),
                _ => OrderResult::Done(format!("node {leader} leads term {now}")),
            }),
            _ => None,
        });
    }

    /// Completes the changes of membership that end with the entry at `index`, which was applied.
    pub(super) fn order_applied(
        &mut self,
        index: LogIndex,
        term: Term,
        configuration: Option<&Configuration>,
    ) {
        if self.orders.under_way.is_empty() {
            return;
        }
        self.end_orders(|what| {
            let What::Change { begun: Some((at, in_term)) } = what else { return None };
            if *at == index && *in_term != term {
                let message = "another leader took over and overwrote the entry of the change: \
                               nothing was changed";
                return Some(OrderResult::Refused { leader: None, message: message.into() });
            }
            let configuration = configuration.filter(|c| *at <= index && c.outgoing.is_empty())?;
            Some(OrderResult::Done(members(configuration)))
        });
    }

    /// Ends the admin requests that a received snapshot affects. It has replaced the state up to
    /// `index`, so changes that began there can no longer be followed.
    pub(super) fn orders_swallowed(&mut self, index: LogIndex) {
        self.end_orders(|what| match what {
            What::Change { begun: Some((at, _)) } if *at <= index => {
                let why = "this node received a snapshot that may or may not contain the change: \
                           check the member list";
                Some(OrderResult::Unknown(why.into()))
            }
            What::Snapshot { from } if *from <= index => {
                Some(OrderResult::Done(format!("a snapshot covers the log up to entry {index}")))
            }
            _ => None,
        });
    }

    /// Ends the admin requests that wait for a snapshot. The snapshot of `index` is durable, or has
    /// failed.
    pub(super) fn snapshot_ended(&mut self, index: LogIndex, failed: Option<&str>) {
        self.end_orders(|what| match (what, failed) {
            (What::Snapshot { from }, None) if *from <= index => {
                Some(OrderResult::Done(format!("a snapshot covers the log up to entry {index}")))
            }
            (What::Snapshot { .. }, Some(why)) => Some(OrderResult::Refused {
                leader: None,
                message: format!("no snapshot could be taken: {why}"),
            }),
            _ => None,
        });
    }

    /// True if an admin request requires a snapshot beyond `index`.
    pub(super) fn is_snapshot_wanted(&self, index: LogIndex) -> bool {
        let wants =
            |order: &UnderWay| matches!(order.what, What::Snapshot { from } if from > index);
        self.orders.under_way.values().any(wants)
    }

    /// Answers the admin requests whose deadline has passed.
    pub(super) fn orders_expired(&mut self, now: Instant) {
        let expired = self.orders.under_way.iter().filter(|(_, order)| order.deadline <= now);
        let expired: Vec<_> = expired.map(|(ticket, o)| (*ticket, late(&o.what))).collect();
        for (ticket, result) in expired {
            self.end_order(ticket, result);
        }
    }
}

/// Returns the result of an admin request whose deadline has passed.
fn late(what: &What) -> OrderResult {
    OrderResult::Unknown(match what {
        What::Transfer { .. } => {
            "no other node became leader in time; the transfer may still happen".into()
        }
        What::Change { begun: Some((index, term)) } => format!(
            "the change is in the log at index {index} of term {term}, but did not complete in \
             time: check the member list"
        ),
        What::Change { begun: None } => "the leader did not start the change in time".into(),
        What::Snapshot { .. } => {
            "the snapshot was not durable in time; it is still in progress".into()
        }
    })
}

/// Explains a refusal by the core, and what the operator can do.
fn words(why: &Refusal) -> String {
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

fn members(configuration: &Configuration) -> String {
    let list = |ids: &std::collections::BTreeSet<NodeId>| {
        ids.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ")
    };
    let voters = list(&configuration.voters);
    match configuration.learners.is_empty() {
        true => format!("the voters are {voters}"),
        false => format!("the voters are {voters}; learners: {}", list(&configuration.learners)),
    }
}
