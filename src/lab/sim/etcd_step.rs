//! Events of the simulated clients of etcd's API.

use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;

use crate::SimulatedCore;
use crate::etcd_api::client::{EtcdClient, Observer, OpenCall, OpenStream, Purpose};
use crate::etcd_api::server::{ReplicaRequest, Server};
use crate::greed::admit_modest;
use crate::node::Node;
use crate::properties::{PropertyResult, PropertyViolation};
use crate::simulation::{ScheduledEvent, Simulation};
use kvraft_etcd_client::tap::may_take_effect;
use kvraft_grpc::direct::Status;
use kvraft_kv::{Command, SessionId, SessionStamp};
use kvraft_protocol::{Request, Response};
use kvraft_requests::{Call, CallRecorder, StreamPlan, WATCH, progress_request};
use kvraft_types::{LogIndex, RequestId};

/// Time after which a client looks again at a node that is down or paused.
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// Probabilities, before each call, that a client closes its stream, and that its node sends the
/// periodic notifications.
const CLOSE_CHANCE: f64 = 0.02;
const TICK_CHANCE: f64 = 0.1;

impl<C: SimulatedCore> Simulation<C> {
    pub(crate) fn etcd_client_acts(&mut self, index: usize) -> PropertyResult {
        let Some(mut client) = self.etcd.clients.remove(&index) else { return Ok(()) };
        let mut asked = Vec::new();
        if client.due.take_if(|due| *due <= self.now).is_some() {
            if client.greed.is_some() {
                self.greedy_client_acts(&mut client)?;
            } else if client.calls.is_empty() {
                self.begin_call(&mut client)?;
            }
            for call in std::mem::take(&mut client.calls) {
                asked.extend(self.continue_call(&mut client, call));
            }
            if let Some(due) = client.due {
                self.enqueue(due, ScheduledEvent::Client { client: index });
            }
        }
        // The replica may answer at once, so the client must be back in its place.
        self.etcd.clients.insert(index, client);
        for (node, ticket, asked) in asked {
            self.ask(node, ticket, asked.request, asked.timeout)?;
        }
        Ok(())
    }

    /// Passes a replica's response to the service that waits for it, if any does.
    pub(crate) fn etcd_call_hears(&mut self, ticket: RequestId, response: &Response) {
        for client in self.etcd.clients.values_mut() {
            let is_awaited = |(awaited, _): &mut (RequestId, _)| *awaited == ticket;
            let found = client.calls.iter_mut().find_map(|call| call.awaited.take_if(is_awaited));
            if let Some((_, slot)) = found {
                slot.set(Some(response.clone()));
                client.due = Some(self.now);
                let event = ScheduledEvent::Client { client: client.index };
                return self.enqueue(self.now, event);
            }
        }
    }

    /// Picks a random node. A client of etcd's API believes its node, so it avoids liars.
    pub(crate) fn connect(&mut self, client: &mut EtcdClient) -> Option<Rc<Server>> {
        let node = &self.nodes[client.random.below(self.nodes.len() as u64) as usize];
        self.etcd.connect(node).filter(|_| !self.properties.liars.contains(&node.id))
    }

    fn observer(&mut self, client: usize, server: &Server) -> (&Node<C>, Observer<'_>) {
        let node = &self.nodes[server.node];
        let observer = Observer {
            now: self.now,
            client,
            node: node.id,
            transcript: &mut self.clients.transcript,
            generator: &mut self.etcd.generator,
            coverage: &mut self.coverage,
            trace: &mut self.story,
        };
        (node, observer)
    }

    fn begin_call(&mut self, client: &mut EtcdClient) -> PropertyResult {
        if self.clients.closing || client.begun >= client.plan.operations {
            return Ok(());
        }
        let Some(server) = self.connect(client) else {
            client.wake_by(self.now + RETRY_DELAY);
            return Ok(());
        };
        self.use_stream(client)?;
        let Call { method, message, .. } = self.etcd.generator.next_call();
        let mut recorder = CallRecorder::new(method);
        recorder.request(&message, &mut self.observer(client.index, &server).1);
        let admitted = admit_modest(&server, method, client.plan.timeout)?;
        let purpose = Purpose::Recorded(Box::new(recorder));
        client.begin(self.now, server, admitted, (method, message.into()), purpose);
        Ok(())
    }

    /// Runs a client's call on its node. Returns the request that it makes to the replica, with the
    /// node's index.
    fn continue_call(
        &mut self,
        client: &mut EtcdClient,
        mut call: OpenCall,
    ) -> Option<(usize, RequestId, ReplicaRequest)> {
        let server = call.server.clone();
        let node = &self.nodes[server.node];
        let polled = if self.now >= call.deadline {
            Poll::Ready(Err(Status::deadline_exceeded("no answer")))
        } else if node.paused > 0 || call.awaited.is_some() {
            Poll::Pending
        } else {
            let poll = || call.task.as_mut().poll(&mut Context::from_waker(Waker::noop()));
            let broken = || Poll::Ready(Err(Status::unavailable("the connection broke")));
            server.run(node, poll).unwrap_or_else(broken)
        };
        if let Poll::Ready(result) = polled {
            self.end_call(client, call, result);
            return None;
        }
        let asked = server.take_request().map(|mut asked| {
            let ticket = self.clients.next_request_id(client.index);
            call.awaited = Some((ticket, asked.response.clone()));
            if C::FAULT_MODEL.capabilities().signatures {
                add_session(&mut asked.request, client.index, call.number);
            }
            (server.node, ticket, asked)
        });
        client.wake_by(if call.awaited.is_some() { call.deadline } else { self.now + RETRY_DELAY });
        client.calls.push(call);
        asked
    }

    fn end_call(&mut self, client: &mut EtcdClient, call: OpenCall, result: Result<Bytes, Status>) {
        let Purpose::Recorded(mut recorder) = call.purpose else {
            return client.greed.iter_mut().for_each(|greed| greed.end_call(&call, &result));
        };
        let (_, observer) = &mut self.observer(client.index, &call.server);
        match result {
            Ok(response) => recorder.response(&response, observer),
            Err(status) => {
                recorder.failure(status.message().to_owned(), may_take_effect(&status), observer)
            }
        }
        let pause = client.random.duration(client.plan.pause.clone());
        client.wake_by(self.now + pause);
    }

    /// Opens a stream, or sends and reads on it. A stream stays with its node, even a cut-off one.
    fn use_stream(&mut self, client: &mut EtcdClient) -> PropertyResult {
        let kept = client.stream.take().filter(|_| !client.random.chance(CLOSE_CHANCE));
        let is_new = kept.is_none();
        let open = if is_new { self.open_stream(client)? } else { kept };
        let Some(mut open) = open else { return Ok(()) };
        let server = open.server.clone();
        let (node, observer) = &mut self.observer(client.index, &server);
        let random = &mut client.random;
        let exchange = || {
            let mut must_send = is_new;
            while std::mem::take(&mut must_send) || random.chance(open.sends) {
                let request = observer.generator.next_watch_request(&mut open.plan);
                open.send(request, observer)?;
            }
            if random.chance(TICK_CHANCE) {
                open.stream.tick();
            }
            if random.chance(open.reads) { open.read_all(observer) } else { Ok(()) }
        };
        if node.paused > 0 || matches!(server.run(node, exchange), Some(Ok(()))) {
            client.stream = Some(open);
        }
        Ok(())
    }

    fn open_stream(
        &mut self,
        client: &mut EtcdClient,
    ) -> Result<Option<OpenStream>, PropertyViolation> {
        let Some(server) = self.connect(client) else { return Ok(None) };
        let admitted = admit_modest(&server, WATCH, client.plan.timeout)?;
        let stream = server.run(&self.nodes[server.node], || admitted.watch());
        Ok(stream.map(|stream| OpenStream {
            stream,
            server,
            recorder: CallRecorder::new(WATCH),
            plan: StreamPlan::default(),
            sends: [0.05, 0.3][client.random.below(2) as usize],
            reads: [1.0, 1.0, 0.1][client.random.below(3) as usize],
        }))
    }

    /// Checks that all leases expire once their clients have stopped.
    pub(crate) fn await_end_of_leases(&mut self) -> PropertyResult {
        if self.etcd.clients.is_empty() {
            return Ok(());
        }
        self.run_until("all leases have expired", |simulation| {
            let leaders = simulation.nodes.iter().filter(|node| node.leads);
            let mut states = leaders.filter_map(|node| node.replica.as_ref()?.state());
            simulation.etcd.clients.values().all(|client| client.calls.is_empty())
                && (!C::HAS_LEADER || states.any(|state| state.leases() == 0))
        })
    }

    /// Reads each stream to its end. The last notification shows the model any missing events.
    pub(crate) fn finish_watches(&mut self) {
        let clients = self.etcd.clients.values_mut();
        let streams = Vec::from_iter(clients.filter_map(|it| Some((it.index, it.stream.take()?))));
        for (client, mut open) in streams {
            let server = open.server.clone();
            let (node, observer) = &mut self.observer(client, &server);
            server
                .run(node, || open.send(progress_request(), observer).and(open.read_all(observer)));
        }
    }
}

/// Puts a write into a session, as a real node of a Byzantine cluster does for these clients.
fn add_session(request: &mut Request, client: usize, number: u64) {
    if let Request::Write { command } = request
        && let Ok(Command { operation, .. }) = Command::decode(command)
    {
        let stamp = SessionStamp {
            id: SessionId(1 + client as u128),
            sequence: number,
            acknowledged: number - 1,
            opened_at: LogIndex(0),
        };
        *command = Command { session: Some(stamp), operation }.encode();
    }
}
