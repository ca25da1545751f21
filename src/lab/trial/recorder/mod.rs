//! Records the whole requests and responses of a trial's clients, for the checker's model.
//!
//! A workload records only what its author has thought of. This recorder sits below all workloads,
//! in the clients, and so gets every field of every message.

pub mod etcd_messages;
pub(crate) mod native;
mod service;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;

use self::service::Service;
use crate::generator::lease_id_range;
use crate::history_handle::HistoryHandle;
use kvraft_checker::history::message::{Header, Id, Line, Note, Request, Response};
use kvraft_etcd_client::tap::Tap;
use kvraft_types::NodeId;

pub(crate) struct Recorder {
    history_handle: HistoryHandle,
    last_id: Cell<u64>,
    pub service: RefCell<Service>,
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
        Rc::new(Recorder { history_handle, last_id: Cell::new(0), service: RefCell::default() })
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
    fn request(&self, endpoint: &str, method: &str, message: &[u8]) -> Option<u64> {
        let mut request = etcd_messages::request(method, message)?;
        if let Request::Watch(watch) = &mut request {
            watch.slow = self.reads_slowly;
        }
        Some(self.recorder.request(self.nodes[endpoint], false, request))
    }

    fn response(&self, id: u64, method: &str, message: &[u8]) {
        for (header, response) in etcd_messages::responses(method, message) {
            self.recorder.response(id, header, response);
        }
    }

    fn failure(&self, id: u64, text: String, may_take_effect: bool) {
        self.recorder.response(
            id,
            Header::default(),
            etcd_messages::failure(text, may_take_effect),
        );
    }
}
