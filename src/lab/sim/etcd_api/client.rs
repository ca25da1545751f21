//! State of a simulated client of etcd's API.

use std::rc::Rc;

use bytes::Bytes;

use super::server::{ResponseSlot, Server, Task};
use crate::coverage::{Coverage, FurtherEvent};
use crate::schedule::ClientPlan;
use crate::trace::Trace;
use crate::transcript::Transcript;
use kvraft_checker::history::message::{Header, Request, Response};
use kvraft_checker::store::describe_response;
use kvraft_grpc::direct::{DirectStream, Status};
use kvraft_requests::{CallRecorder, Generator, Sink, StreamPlan};
use kvraft_types::{Instant, NodeId, Random, RequestId};

/// Number of writes to its socket after which a stream must have nothing left to send.
const MAX_WRITES: usize = 10_000;

pub struct EtcdClient {
    pub index: usize,
    pub plan: ClientPlan,
    pub random: Random,
    /// Number of calls so far.
    pub begun: u64,
    /// Time of the next action. Events for other times are obsolete.
    pub due: Option<Instant>,
    pub call: Option<OpenCall>,
    pub stream: Option<OpenStream>,
}

impl EtcdClient {
    pub fn new(index: usize, plan: &ClientPlan) -> EtcdClient {
        let random = Random::from_seed(plan.seed);
        let due = Some(Instant::default());
        EtcdClient { index, plan: plan.clone(), random, begun: 0, due, call: None, stream: None }
    }
}

pub struct OpenCall {
    pub server: Rc<Server>,
    pub task: Task<Result<Bytes, Status>>,
    pub recorder: CallRecorder<'static>,
    pub deadline: Instant,
    /// Request to the replica for which the task waits.
    pub awaited: Option<(RequestId, ResponseSlot)>,
}

pub struct OpenStream {
    pub server: Rc<Server>,
    pub stream: DirectStream,
    pub recorder: CallRecorder<'static>,
    pub plan: StreamPlan,
    /// Probabilities with which the client sends a request, and reads, before each of its calls.
    pub sends: f64,
    pub reads: f64,
}

impl OpenStream {
    pub fn send(&mut self, request: Vec<u8>, observer: &mut Observer<'_>) -> Result<(), Status> {
        self.recorder.request(&request, observer);
        self.stream.send(request.into())
    }

    pub fn read_all(&mut self, observer: &mut Observer<'_>) -> Result<(), Status> {
        for _ in 0..MAX_WRITES {
            let Some(messages) = self.stream.receive()? else { return Ok(()) };
            messages.iter().for_each(|message| self.recorder.response(message, observer));
        }
        panic!("a stream of watches never stops sending");
    }
}

/// Everything that takes note of the messages between one client and one node.
pub struct Observer<'a> {
    pub now: Instant,
    pub client: usize,
    pub node: NodeId,
    pub transcript: &'a mut Transcript,
    pub generator: &'a mut Generator,
    pub coverage: &'a mut Coverage,
    pub trace: &'a mut Trace,
}

impl Sink for Observer<'_> {
    fn request(&mut self, request: Request) -> u64 {
        let Observer { now, client, node, .. } = *self;
        self.trace.record(now, || format!("client {client} asks {node}: {request}"));
        self.transcript.request(now, Some(node), request)
    }

    fn response(&mut self, id: u64, header: Header, response: Response) {
        self.trace.record(self.now, || {
            let kind = if matches!(response, Response::Watch(_)) { "watch" } else { "request" };
            format!("client {}'s {kind} {}", self.client, describe_response(&response, header.rev))
        });
        if let Some(event) = coverage_of(&response) {
            self.coverage.count_further(event);
        }
        self.generator.learn(header, &response);
        self.transcript.response(self.now, id, header, response);
    }
}

fn coverage_of(response: &Response) -> Option<FurtherEvent> {
    Some(match response {
        Response::Range { .. } => FurtherEvent::RangeRead,
        Response::Txn { .. } => FurtherEvent::Transaction,
        Response::Watch(message) if message.compacted != 0 => FurtherEvent::WatchCompacted,
        Response::Watch(message) if message.is_progress() => FurtherEvent::WatchProgress,
        Response::Watch(message) if !message.events.is_empty() => FurtherEvent::WatchEvents,
        _ => return None,
    })
}
