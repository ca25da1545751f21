//! Records the whole requests and responses of a trial's clients, for the checker's model.
//!
//! A workload records only what its author has thought of. This recorder sits below all workloads,
//! in the clients, and so gets every field of every message.

pub(crate) mod native;
mod service;

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;

use self::service::Service;
use crate::etcd_workloads::groups::Groups;
use crate::history_handle::HistoryHandle;
use crate::prefixes::lease_id_range;
use kvraft_checker::history::message::{Header, Id, Line, Note, Request, Response};
use kvraft_etcd_client::tap::{CallTap, Tap};
use kvraft_requests::{CallRecorder, Sink};
use kvraft_types::NodeId;

pub(crate) struct Recorder {
    history_handle: HistoryHandle,
    last_id: Cell<u64>,
    pub service: RefCell<Service>,
    /// Generators, which learn from every response.
    pub groups: OnceCell<Rc<Groups>>,
}

impl fmt::Debug for Recorder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Recorder").finish_non_exhaustive()
    }
}

impl Recorder {
    /// See [`Note::Begin`] for the arguments.
    pub fn start(history_handle: &HistoryHandle, prefix: String, members: Vec<Id>) -> Rc<Recorder> {
        history_handle.begin_messages(Note::Begin { prefix, members });
        let history_handle = history_handle.clone();
        Rc::new(Recorder {
            history_handle,
            last_id: Cell::new(0),
            service: RefCell::default(),
            groups: OnceCell::new(),
        })
    }

    /// Must be called right before the request is sent. Returns its ID.
    fn request(&self, node: NodeId, native: bool, request: Request) -> u64 {
        let id = self.last_id.get() + 1;
        self.last_id.set(id);
        self.service.borrow_mut().request(id, node, native, &request);
        let line =
            Line { id, node: Some(node.0), native, request: Some(request), ..Line::default() };
        self.history_handle.message(line);
        id
    }

    fn response(&self, id: u64, header: Header, mut response: Response) {
        if let Response::Leases(leases) = &mut response {
            let own = lease_id_range(self.history_handle.began_unix_millis());
            leases.retain(|lease| own.contains(&lease.0));
        }
        self.service.borrow_mut().response(id, &response);
        if let Some(groups) = self.groups.get() {
            groups.learn(header, &response);
        }
        self.history_handle.message(Line {
            id,
            header,
            response: Some(response),
            ..Line::default()
        });
    }
}

/// Recorder of one client of etcd's API.
#[derive(Debug)]
pub(crate) struct EtcdTap {
    pub recorder: Rc<Recorder>,
    /// Node at each endpoint of the client.
    pub nodes: BTreeMap<String, NodeId>,
    pub reads_slowly: bool,
}

impl Tap for EtcdTap {
    fn begin(&self, endpoint: &str, method: &'static str) -> Box<dyn CallTap> {
        let recorder = self.recorder.clone();
        let sink =
            NodeSink { recorder, node: self.nodes[endpoint], reads_slowly: self.reads_slowly };
        Box::new(RecordedCall { call: CallRecorder::new(method), sink })
    }
}

/// Recorder of the messages between one client and one node.
#[derive(Debug)]
struct NodeSink {
    recorder: Rc<Recorder>,
    node: NodeId,
    reads_slowly: bool,
}

impl Sink for NodeSink {
    fn request(&mut self, mut request: Request) -> u64 {
        if let Request::Watch(watch) = &mut request {
            watch.slow = self.reads_slowly;
        }
        self.recorder.request(self.node, false, request)
    }

    fn response(&mut self, id: u64, header: Header, response: Response) {
        self.recorder.response(id, header, response);
    }
}

#[derive(Debug)]
struct RecordedCall {
    call: CallRecorder<'static>,
    sink: NodeSink,
}

impl CallTap for RecordedCall {
    fn request(&mut self, message: &[u8]) {
        self.call.request(message, &mut self.sink);
    }

    fn response(&mut self, message: &[u8]) {
        self.call.response(message, &mut self.sink);
    }

    fn end(&mut self) {
        self.call.end(&mut self.sink);
    }

    fn failure(&mut self, text: String, may_take_effect: bool) {
        self.call.failure(text, may_take_effect, &mut self.sink);
    }
}
