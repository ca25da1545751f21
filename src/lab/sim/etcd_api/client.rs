//! State of a simulated client of etcd's API.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;

use bytes::Bytes;
use prost::Message;

use super::executor::TaskGuard;
use super::server::Server;
use super::stream::ClientStream;
use crate::coverage::{Coverage, CoverageEvent};
use crate::schedule::{ClientApi, ClientPlan};
use crate::trace::Trace;
use crate::transcript::Transcript;
use kvraft_checker::history::message::{Header, Request, Response};
use kvraft_checker::store::describe_response;
use kvraft_grpc::direct::{DirectCall, DirectConnection, Status};
use kvraft_requests::{Call, CallRecorder, Generator, Sink, StreamPlan};
use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_schema::pb::etcdserverpb::request_op::Request::{RequestDeleteRange, RequestRange};
use kvraft_types::{Instant, LogIndex, NodeId, Random, Revision};

pub struct EtcdClient {
    pub index: usize,
    pub plan: ClientPlan,
    pub random: Random,
    /// Number of calls so far.
    pub begun: u64,
    /// Time of the next action. Events for other times are obsolete.
    pub due: Option<Instant>,
    /// Only a greedy client and a reader have more than one.
    pub calls: Vec<OpenCall>,
    pub stream: Option<OpenStream>,
    pub greed: Option<Greed>,
    pub reading: Option<Reading>,
}

impl EtcdClient {
    pub fn new(index: usize, plan: &ClientPlan) -> EtcdClient {
        EtcdClient {
            index,
            plan: plan.clone(),
            random: Random::from_seed(plan.seed),
            begun: 0,
            due: Some(Instant::default()),
            calls: Vec::new(),
            stream: None,
            greed: (plan.api == ClientApi::GreedyEtcd).then(Greed::default),
            reading: (plan.api == ClientApi::Reader).then(Reading::default),
        }
    }

    /// Makes its next action happen at `time`, or earlier.
    pub fn wake_by(&mut self, time: Instant) {
        self.due = Some(self.due.map_or(time, |due| due.min(time)));
    }

    pub fn begin(
        &mut self,
        now: Instant,
        server: Rc<Server>,
        admitted: DirectCall,
        message: Bytes,
        purpose: Purpose,
    ) {
        self.begun += 1;
        let result = Rc::new(Cell::new(None));
        let slot = Rc::clone(&result);
        let answered = Rc::clone(&server.answered_clients);
        let has_written = Rc::default();
        let answer = server.note_writes(admitted.clone().answer(message), Rc::clone(&has_written));
        let index = self.index;
        let _task = server.executor.spawn_guarded(async move {
            slot.set(Some(answer.await));
            answered.borrow_mut().push(index);
        });
        let deadline = now + self.plan.timeout;
        self.calls.push(OpenCall {
            server,
            _task,
            result,
            has_written,
            admitted,
            purpose,
            deadline,
        });
    }
}

pub struct OpenCall {
    pub server: Rc<Server>,
    _task: TaskGuard,
    pub result: Rc<Cell<Option<Result<Bytes, Status>>>>,
    /// True once the replica has applied a write of the call.
    pub has_written: Rc<Cell<bool>>,
    pub admitted: DirectCall,
    pub purpose: Purpose,
    pub deadline: Instant,
}

/// Use that a client makes of the response to a call.
pub enum Purpose {
    /// `version` is that of the node's state machine before the call.
    Recorded { recorder: Box<CallRecorder<'static>>, call: Call, version: u16 },
    /// A reader compares it with the replicas.
    Checked(Read),
    /// A greedy client leaves it unread.
    Unread,
    /// It shows that a modest client is served.
    Probe(Probe),
}

/// State of a reader.
#[derive(Default)]
pub struct Reading {
    /// Node of the current burst, and the number of reads that are left.
    pub burst: Option<(Rc<Server>, u64)>,
    pub next_read: Instant,
    pub watches: Vec<KeyWatch>,
}

/// Request to read or watch one key.
#[derive(Clone)]
pub struct Read {
    pub user: Option<&'static str>,
    pub key: Bytes,
    /// Oldest state that may answer it.
    pub index: LogIndex,
    pub revision: Revision,
}

impl fmt::Display for Read {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let user = self.user.unwrap_or("a client");
        write!(f, "{user}'s request for {} after entry {}", self.key.escape_ascii(), self.index)
    }
}

pub struct KeyWatch {
    pub stream: ClientStream,
    pub read: Read,
    /// Revision of its creation or of its latest event. `None` until it is created.
    pub reached: Option<Revision>,
}

/// State of a greedy client. Its connections are by the index of the node.
#[derive(Default)]
pub struct Greed {
    pub hoards: BTreeMap<usize, Hoard>,
    pub bursts: u64,
    pub next_burst: Instant,
    /// Calls of a modest client that have not succeeded yet, and are not open.
    pub probes: Vec<Probe>,
}

impl Greed {
    pub fn end_call(&mut self, call: &OpenCall, result: &Result<Bytes, Status>) {
        let hoard = self.hoards.get_mut(&call.server.node);
        match (&call.purpose, result, hoard) {
            (Purpose::Probe(probe), Err(_), _) => self.probes.push(*probe),
            (Purpose::Unread, Ok(bytes), Some(hoard))
                if Rc::ptr_eq(&hoard.server, &call.server) =>
            {
                hoard.calls.push((call.admitted.clone(), bytes.len()));
            }
            _ => {}
        }
    }
}

/// Connection of a greedy client.
pub struct Hoard {
    pub server: Rc<Server>,
    pub connection: DirectConnection,
    pub since: Instant,
    /// Calls with the bytes of their unread responses.
    pub calls: Vec<(DirectCall, usize)>,
    pub streams: Vec<ClientStream>,
}

#[derive(Clone, Copy, Debug)]
pub struct Probe {
    pub node: usize,
    pub request: Harmless,
}

/// Request that changes nothing, so that the model need not know of it.
#[derive(Clone, Copy, Debug)]
pub enum Harmless {
    ReadAll,
    /// Transaction that goes through the log, and returns all keys.
    WriteAndReadAll,
    DeleteNothing,
}

impl Harmless {
    /// Returns its method and its message.
    pub fn encode(self) -> (&'static str, Bytes) {
        let key = Bytes::from("\0");
        let range_end = Bytes::from("\0");
        let all = pb::RangeRequest { key, range_end, ..Default::default() };
        let nothing = pb::DeleteRangeRequest { key: "absent".into(), ..Default::default() };
        let only = |request| vec![pb::RequestOp { request: Some(request) }];
        let (method, message) = match self {
            Harmless::ReadAll => ("/etcdserverpb.KV/Range", all.encode_to_vec()),
            Harmless::DeleteNothing => ("/etcdserverpb.KV/DeleteRange", nothing.encode_to_vec()),
            Harmless::WriteAndReadAll => {
                let success = only(RequestRange(all));
                let failure = only(RequestDeleteRange(nothing));
                let write = pb::TxnRequest { compare: Vec::new(), success, failure };
                ("/etcdserverpb.KV/Txn", write.encode_to_vec())
            }
        };
        (method, message.into())
    }
}

pub struct OpenStream {
    pub stream: ClientStream,
    pub recorder: CallRecorder<'static>,
    pub plan: StreamPlan,
    /// Probability with which the client sends a request before each of its calls.
    pub sends: f64,
}

impl OpenStream {
    pub fn send_next(&mut self, observer: &mut Observer<'_>) {
        let request = observer.generator.next_watch_request(&mut self.plan);
        self.send(request, observer);
    }

    pub fn send(&mut self, request: Vec<u8>, observer: &mut Observer<'_>) {
        self.recorder.request(&request, observer);
        self.stream.send(request);
    }

    pub fn record_messages(&mut self, observer: &mut Observer<'_>) {
        for message in self.stream.take_messages() {
            self.recorder.response(&message, observer);
        }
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
            self.coverage.count(event);
        }
        self.generator.learn(header, &response);
        self.transcript.response(self.now, id, header, response);
    }
}

fn coverage_of(response: &Response) -> Option<CoverageEvent> {
    Some(match response {
        Response::Range { .. } => CoverageEvent::RangeRead,
        Response::Txn { .. } => CoverageEvent::Transaction,
        Response::Watch(message) if message.compacted != 0 => CoverageEvent::WatchCompacted,
        Response::Watch(message) if message.is_progress() => CoverageEvent::WatchProgress,
        Response::Watch(message) if !message.events.is_empty() => CoverageEvent::WatchEvents,
        _ => return None,
    })
}
