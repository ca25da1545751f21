//! Events of the simulated clients of etcd's API.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;

use crate::SimulatedCore;
use crate::etcd_api::client::{EtcdClient, Observer, OpenCall, OpenStream, Purpose};
use crate::etcd_api::server::Server;
use crate::etcd_api::stream::ClientStream;
use crate::greed::admit_modest;
use crate::properties::{PropertyResult, refusals};
use crate::simulation::{ScheduledEvent, Simulation};
use kvraft_etcd_client::tap::may_take_effect;
use kvraft_grpc::direct::Status;
use kvraft_requests::{CallRecorder, StreamPlan, WATCH, progress_request};

/// Time after which a client looks again at a node that is down.
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// Probability, before each call, that a client closes its stream.
const CLOSE_CHANCE: f64 = 0.02;

/// Time that a slow client takes for each write to its stream.
const SLOW_READING: Duration = Duration::from_millis(300);

impl<C: SimulatedCore> Simulation<C> {
    pub(crate) fn etcd_client_acts(&mut self, index: usize) -> PropertyResult {
        let Some(mut client) = self.etcd.clients.remove(&index) else { return Ok(()) };
        if client.due.take_if(|due| *due <= self.now).is_some() {
            let was_idle = client.calls.is_empty();
            for call in std::mem::take(&mut client.calls) {
                self.continue_call(&mut client, call)?;
            }
            if client.greed.is_some() {
                self.greedy_client_acts(&mut client)?;
            } else if client.reading.is_some() {
                self.reader_acts(&mut client)?;
            } else if was_idle {
                self.begin_call(&mut client)?;
            }
            let deadlines = client.calls.iter().map(|call| call.deadline);
            client.due = deadlines.chain(client.due).min();
            if let Some(due) = client.due {
                self.enqueue(due, ScheduledEvent::Client { client: index });
            }
            (0..self.nodes.len()).for_each(|node| self.arrange_threads(node));
        }
        self.etcd.clients.insert(index, client);
        Ok(())
    }

    pub(crate) fn wake_etcd_client(&mut self, index: usize) {
        if let Some(client) = self.etcd.clients.get_mut(&index)
            && client.due.replace(self.now) != Some(self.now)
        {
            self.enqueue(self.now, ScheduledEvent::Client { client: index });
        }
    }

    /// Picks a random node. A client of etcd's API believes its node, so it avoids liars.
    pub(crate) fn connect(&mut self, client: &mut EtcdClient) -> Option<Rc<Server>> {
        let node = &self.nodes[client.random.below(self.nodes.len() as u64) as usize];
        if self.properties.liars.contains(&node.id) { None } else { self.etcd.connect(node) }
    }

    fn observer(&mut self, client: usize, server: &Server) -> Observer<'_> {
        Observer {
            now: self.now,
            client,
            node: self.nodes[server.node].id,
            transcript: &mut self.clients.transcript,
            generator: &mut self.etcd.generator,
            coverage: &mut self.coverage,
            trace: &mut self.story,
        }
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
        let call = self.etcd.generator.next_call();
        let mut recorder = Box::new(CallRecorder::new(call.method));
        recorder.request(&call.message, &mut self.observer(client.index, &server));
        let admitted = admit_modest(&server, None, call.method, client.plan.timeout)?;
        let state = self.nodes[server.node].replica.as_ref().and_then(|replica| replica.state());
        let version = state.map_or(0, |state| state.version());
        let message = call.message.clone().into();
        client.begin(
            self.now,
            server,
            admitted,
            message,
            Purpose::Recorded { recorder, call, version },
        );
        Ok(())
    }

    /// Ends a call that has a result, has timed out or has lost its node.
    fn continue_call(&mut self, client: &mut EtcdClient, call: OpenCall) -> PropertyResult {
        let result = match call.result.take() {
            Some(result) => result,
            None if !call.server.runs_on(&self.nodes[call.server.node]) => {
                Err(Status::unavailable("the connection broke"))
            }
            None if self.now >= call.deadline => Err(Status::deadline_exceeded("no answer")),
            None => {
                client.calls.push(call);
                return Ok(());
            }
        };
        self.end_call(client, call, result)
    }

    fn end_call(
        &mut self,
        client: &mut EtcdClient,
        open: OpenCall,
        result: Result<Bytes, Status>,
    ) -> PropertyResult {
        refusals::check_lack_of_room(open.has_written.get(), &result)?;
        match open.purpose {
            Purpose::Recorded { mut recorder, call, version } => {
                refusals::check_size(&open.server.budget.limits, version, &call, &result)?;
                let observer = &mut self.observer(client.index, &open.server);
                match result {
                    Ok(response) => recorder.response(&response, observer),
                    Err(status) => {
                        let may_take_effect = may_take_effect(&status);
                        recorder.failure(status.message().to_owned(), may_take_effect, observer);
                    }
                }
                let pause = client.random.duration(client.plan.pause.clone());
                client.wake_by(self.now + pause);
            }
            Purpose::Checked(read) => return self.check_read(&open.server, &read, result),
            Purpose::Unread | Purpose::Probe(_) => {
                client.greed.iter_mut().for_each(|greed| greed.end_call(&open, &result));
            }
        }
        Ok(())
    }

    /// Opens a stream, or sends and reads on it. A stream stays with its node, even a cut-off one.
    fn use_stream(&mut self, client: &mut EtcdClient) -> PropertyResult {
        if let Some(mut open) = client.stream.take() {
            let server = open.stream.server.clone();
            let has_ended = open.stream.is_closed() || !server.runs_on(&self.nodes[server.node]);
            let observer = &mut self.observer(client.index, &server);
            open.record_messages(observer);
            if !has_ended && !client.random.chance(CLOSE_CHANCE) {
                while client.random.chance(open.sends) {
                    open.send_next(observer);
                }
                client.stream = Some(open);
                return Ok(());
            }
        }
        let Some(server) = self.connect(client) else { return Ok(()) };
        let admitted = admit_modest(&server, None, WATCH, client.plan.timeout)?;
        let pause = if client.random.chance(0.3) { SLOW_READING } else { Duration::ZERO };
        let mut open = OpenStream {
            stream: ClientStream::open(server.clone(), admitted, pause),
            recorder: CallRecorder::new(WATCH),
            plan: StreamPlan::default(),
            sends: [0.05, 0.3][client.random.below(2) as usize],
        };
        open.send_next(&mut self.observer(client.index, &server));
        client.stream = Some(open);
        Ok(())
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

    /// Reads each stream to its end, and closes it. A last notification shows the model any missing
    /// events.
    pub(crate) fn finish_watches(&mut self) -> PropertyResult {
        if self.etcd.servers.is_empty() {
            return Ok(());
        }
        let mut streams = Vec::new();
        let mut readings = Vec::new();
        for client in self.etcd.clients.values_mut() {
            streams.extend(client.stream.take().map(|open| (client.index, open)));
            readings.extend(client.reading.take());
        }
        streams.iter().for_each(|(_, open)| open.stream.read_without_pause());
        self.await_idle_threads(SLOW_READING * 2)?;
        readings.into_iter().try_for_each(|mut reading| self.check_key_watches(&mut reading))?;
        for (client, open) in &mut streams {
            let observer = &mut self.observer(*client, &open.stream.server);
            open.record_messages(observer);
            open.send(progress_request(), observer);
        }
        self.await_idle_threads(Duration::ZERO)?;
        for (client, mut open) in streams {
            open.record_messages(&mut self.observer(client, &open.stream.server.clone()));
        }
        // The hubs may still hold events for the streams that have just been closed.
        self.await_idle_threads(Duration::ZERO)
    }
}
