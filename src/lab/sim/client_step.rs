//! Events of the simulated clients.

use std::time::Duration;

use crate::clients::SimClient;
use crate::properties::PropertyResult;
use crate::simulation::{ScheduledEvent, Simulation};
use crate::{SimulatedCore, format};
use kvraft_kv::auth::Caller;
use kvraft_kv::protocol::{RefusalReason, Request, Response};
use kvraft_kv::version::AUTH_VERSION;
use kvraft_types::RequestId;

/// Time that a client waits beyond the timeout it gives the node.
const TIMEOUT_MARGIN: Duration = Duration::from_millis(100);

/// Client events of the simulation.
impl<C: SimulatedCore> Simulation<C> {
    /// Sends a client's next request, if it has one.
    pub fn client_acts(&mut self, client: usize) -> PropertyResult {
        if self.etcd.clients.contains_key(&client) {
            return self.etcd_client_acts(client);
        }
        let (now, setting) = (self.now, &self.schedule.setting);
        let values = (setting.keys, setting.value_bytes);
        self.leave_removed_node(client);
        let Some((ticket, node, mut request)) = self.clients.next(client, now, values) else {
            return Ok(());
        };
        let state = self.nodes[node].replica.as_ref().and_then(|replica| replica.state());
        if let Request::Write { command } = &mut request
            && self.clients.has_users
            && self.clients.clients[client].is_prober
            && state.is_some_and(|state| state.version() >= AUTH_VERSION)
        {
            *command = Caller::System.wrap(command);
        }
        let timeout = self.clients.clients[client].plan.timeout;
        if let Some(request) = self.request_for_all(client) {
            let text = || format!("client {client} asks all: {}", format::request(&request));
            self.story.record(now, text);
            for node in 0..self.nodes.len() {
                self.ask(node, ticket, self.as_served(node, ticket, &request), timeout)?;
            }
        } else {
            self.story.record(now, || {
                format!("client {client} asks {}: {}", node + 1, format::request(&request))
            });
            if !self.ask(node, ticket, request, timeout)? {
                return self.client_hears(ticket, node_down());
            }
        }
        let client_timeout = timeout + TIMEOUT_MARGIN;
        self.enqueue(self.now + client_timeout, ScheduledEvent::Patience { client, ticket });
        Ok(())
    }

    /// Moves a probe client to the leader once its node is removed. A membership change that was in
    /// a log when the faults ended can still be committed.
    fn leave_removed_node(&mut self, client: usize) {
        let SimClient { is_prober, node, .. } = self.clients.clients[client];
        if is_prober && self.nodes[node].removed {
            self.clients.clients[client].node = self.leader();
        }
    }

    /// Times out a client's request, unless it was answered.
    pub fn client_gives_up(&mut self, client: usize, ticket: RequestId) -> PropertyResult {
        match self.clients.owner(ticket) {
            Some(owner) if owner == client => {
                self.client_hears(ticket, Response::Unknown("no answer".into()))
            }
            _ => Ok(()),
        }
    }

    /// Reports a broken connection to a client whose only node is gone.
    pub fn client_loses(&mut self, ticket: RequestId) {
        let pending =
            self.clients.owner(ticket).and_then(|it| self.clients.clients[it].pending.as_ref());
        if pending.is_some_and(|pending| pending.tally.is_some()) {
            return;
        }
        // A broken connection does not show whether the request took effect.
        let response = Response::Unknown("the connection broke".into());
        let _ = self.client_hears(ticket, response);
    }

    /// Delivers a response to a client.
    pub fn client_hears(&mut self, ticket: RequestId, response: Response) -> PropertyResult {
        let Some(index) = self.clients.owner(ticket) else { return Ok(()) };
        let now = self.now;
        let nodes = self.nodes.len() as u64;
        let Simulation { clients, coverage, story, .. } = self;
        let next = clients.handle_response(index, now, &response, nodes, coverage, story)?;
        self.enqueue(now + next, ScheduledEvent::Client { client: index });
        Ok(())
    }
}

fn node_down() -> Response {
    let why = RefusalReason::NoLeader { leader: None };
    Response::Refused { why, message: "the node is down".into() }
}
