//! Clients of a cluster in which a liar deceives clients. They ask all nodes, and follow the same
//! [rule](kvraft_kv::protocol::witnesses) as the real client.

use crate::SimulatedCore;
use crate::properties::PropertyResult;
use crate::simulation::{ScheduledEvent, Simulation};
use kvraft_kv::protocol::witnesses::{ResultTally, RoundEnd};
use kvraft_kv::protocol::{Consistency, RefusalReason, Request, Response};
use kvraft_replica::deception;
use kvraft_types::{Random, RequestId};

/// Way in which a deceiver treats one request.
#[derive(Clone, Copy, PartialEq)]
enum Deception {
    Forgery,
    StaleRead,
}

impl<C: SimulatedCore> Simulation<C> {
    /// Returns the request that a client sends to all nodes, or `None` if it asks only one.
    pub(crate) fn request_for_all(&mut self, client: usize) -> Option<Request> {
        let has_deceivers = !self.clients.deceivers.is_empty();
        let witnesses = C::FAULT_MODEL.witnesses(self.nodes.len());
        let client = &mut self.clients.clients[client];
        let pending = client.pending.as_mut().filter(|_| has_deceivers && !client.is_prober)?;
        if matches!(pending.request, Request::Read { consistency: Consistency::Stale, .. }) {
            return None;
        }
        let first_round = || ResultTally::new(pending.request.clone(), witnesses);
        Some(pending.tally.get_or_insert_with(first_round).request().clone())
    }

    /// Returns the request that the node with index `node` serves. A deceiver may answer a read at
    /// once from its own state, which agrees with an honest node that lags as much.
    pub(crate) fn as_served(&self, node: usize, ticket: RequestId, request: &Request) -> Request {
        let mut request = request.clone();
        if let Request::Read { consistency, .. } = &mut request
            && self.deception(node, ticket) == Some(Deception::StaleRead)
        {
            *consistency = Consistency::Stale;
        }
        request
    }

    fn deception(&self, node: usize, ticket: RequestId) -> Option<Deception> {
        let is_stale = Random::from_seed(ticket.0).chance(0.5);
        let deception = if is_stale { Deception::StaleRead } else { Deception::Forgery };
        self.clients.deceivers.contains(&self.nodes[node].id).then_some(deception)
    }

    /// Delivers the response of the node with index `node`. A client that has asked all nodes
    /// ignores failures, and tries again after its timeout.
    pub(crate) fn node_responds(
        &mut self,
        node: usize,
        ticket: RequestId,
        mut response: Response,
    ) -> PropertyResult {
        self.thread_hears(node, ticket, &response);
        if self.deception(node, ticket) == Some(Deception::Forgery) {
            response = deception::forge(response);
        }
        let Some(client) = self.clients.owner(ticket) else { return Ok(()) };
        let Some(pending) = &mut self.clients.clients[client].pending else { return Ok(()) };
        let end = match (&mut pending.tally, response) {
            (Some(tally), Response::Written(result) | Response::Answer(result)) => {
                tally.add(result)
            }
            (None, response)
            | (_, response @ Response::Refused { why: RefusalReason::Invalid, .. }) => {
                return self.client_hears(ticket, response);
            }
            _ => None,
        };
        match end {
            Some(RoundEnd::Agreed(result)) => {
                let is_write = pending.request.is_write();
                let respond = if is_write { Response::Written } else { Response::Answer };
                return self.client_hears(ticket, respond(result));
            }
            Some(RoundEnd::AskAgain) => {
                pending.ticket = None;
                self.story.record(self.now, || format!("client {client} must read again"));
                self.enqueue(self.now, ScheduledEvent::Client { client });
            }
            None => {}
        }
        Ok(())
    }
}
