//! Events of the threads that serve etcd's API on a simulated node.

use std::rc::Rc;
use std::time::Duration;

use crate::SimulatedCore;
use crate::clients::NO_CLIENT;
use crate::coverage::CoverageEvent;
use crate::etcd_api::server::{ReplicaRequest, Server};
use crate::properties::PropertyResult;
use crate::simulation::{ScheduledEvent, Simulation};
use kvraft_kv::Command;
use kvraft_kv::protocol::{Request, Response};
use kvraft_types::{Instant, RequestId};

/// Time after which the threads of a paused node look again.
const PAUSE_POLL_INTERVAL: Duration = Duration::from_millis(20);

impl<C: SimulatedCore> Simulation<C> {
    pub(crate) fn run_threads(&mut self, node: usize) -> PropertyResult {
        let Some(server) = self.etcd.servers.get(&node).cloned() else { return Ok(()) };
        if server.due.get() != Some(self.now) {
            return Ok(());
        }
        server.due.set(None);
        if self.nodes[node].paused > 0 {
            self.run_threads_by(&server, self.now + PAUSE_POLL_INTERVAL);
            return Ok(());
        }
        let overflows = server.own.hub.overflows();
        let requests = server.run(&self.nodes[node], self.now);
        self.coverage.add(CoverageEvent::WatchOverflowed, server.own.hub.overflows() - overflows);
        for client in server.answered_clients.take() {
            self.wake_etcd_client(client);
        }
        for ReplicaRequest { mut request, timeout, response } in requests {
            let ticket = self.clients.next_request_id(NO_CLIENT);
            server.awaited.borrow_mut().insert(ticket, response);
            if C::FAULT_MODEL.capabilities().signatures
                && let Request::Write { command } = &mut request
                && let Ok(Command { operation, .. }) = Command::decode(command)
            {
                *command =
                    Command { session: Some(self.etcd.begin_write(ticket)), operation }.encode();
            }
            self.ask(node, ticket, request, timeout)?;
        }
        self.arrange_threads(node);
        Ok(())
    }

    /// Must be called after each turn of a node.
    pub(crate) fn publish_copy(&mut self, node: usize) {
        if let Some(server) = self.etcd.servers.get(&node) {
            server.after_turn(&self.nodes[node]);
            self.arrange_threads(node);
        }
    }

    /// Passes a replica's response to the service that waits for it, if any does.
    pub(crate) fn thread_hears(&mut self, node: usize, ticket: RequestId, response: &Response) {
        let Some(server) = self.etcd.servers.get(&node) else { return };
        let Some(awaited) = server.awaited.borrow_mut().remove(&ticket) else { return };
        let _ = awaited.send(response.clone());
        self.etcd.end_write(ticket);
    }

    /// Must be called after anything that may have woken a task of the node.
    pub(crate) fn arrange_threads(&mut self, node: usize) {
        let Some(server) = self.etcd.servers.get(&node).cloned() else { return };
        if let Some(time) = server.next_run(self.now) {
            self.run_threads_by(&server, time.max(self.now));
        }
    }

    fn run_threads_by(&mut self, server: &Rc<Server>, time: Instant) {
        if server.due.get().is_none_or(|due| time < due) {
            server.due.set(Some(time));
            self.enqueue(time, ScheduledEvent::Threads { node: server.node });
        }
    }

    /// Ends the threads of a node that has crashed, and with them its clients' calls.
    pub(crate) fn stop_threads(&mut self, node: usize) {
        self.etcd.servers.remove(&node);
        let waiting = self.etcd.clients.values();
        let waiting = waiting.filter(|client| client.calls.iter().any(|c| c.server.node == node));
        for client in Vec::from_iter(waiting.map(|client| client.index)) {
            self.wake_etcd_client(client);
        }
    }

    /// Runs for at least `time`, and until no thread has work left.
    pub(crate) fn await_idle_threads(&mut self, time: Duration) -> PropertyResult {
        (0..self.nodes.len()).for_each(|node| self.arrange_threads(node));
        self.run(self.now + time, |_| false)?;
        let is_idle = |simulation: &mut Simulation<C>| {
            simulation.etcd.servers.values().all(|server| server.executor.is_idle(simulation.now))
        };
        if is_idle(self) { Ok(()) } else { self.run_until("all threads come to rest", is_idle) }
    }
}
