//! The services for keys, leases and watches without a connection, for the simulator.
//!
//! They take and return encoded messages, and wait only for their [`Backend`]. They need no event
//! loop as long as the backend answers every query itself, and the messages are small.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use prost::Message;
pub use tonic::Status;

use crate::admission::{Admission, AdmissionControl, CallPermit};
use crate::backend::{Backend, BackendReplica};
use crate::kv::Kv;
use crate::lease::LeaseService;
use crate::response::{Framed, Reply};
use crate::status;
use crate::watch::stream::WatchStream;
use kvraft_access::{Access, ConnectionAccess};
pub use kvraft_net::memory_budget::MemoryBudget;
use kvraft_net::tls::Remote;
use kvraft_schema::pb::etcdserverpb as pb;

/// Connection of one client. It shares the budget of its backend's hub with all others.
pub struct DirectConnection {
    backend: Rc<dyn Backend>,
    access: Access,
    admission: Arc<Admission>,
}

/// Call that has been admitted. It holds its memory, and that of its response, until it is dropped.
#[derive(Clone)]
pub struct DirectCall(Rc<Kv>);

impl DirectConnection {
    pub fn new(backend: Rc<dyn Backend>) -> DirectConnection {
        let replica = BackendReplica(Rc::clone(&backend));
        let connection = ConnectionAccess::new(Rc::default(), replica, "grpc", Remote::default());
        let admission = AdmissionControl::new(Arc::clone(&backend.hub().budget)).for_connection();
        DirectConnection { backend, access: connection.without_token(), admission }
    }

    /// `path` names a method, such as `/etcdserverpb.KV/Range`.
    pub fn admit(&self, path: &str, timeout: Duration) -> Result<DirectCall, Status> {
        Ok(DirectCall(Rc::new(Kv {
            backend: Rc::clone(&self.backend),
            offloader: Rc::default(),
            access: self.access.clone(),
            permit: self.admission.admit(path, timeout)?,
        })))
    }
}

impl DirectCall {
    /// Answers one request.
    pub async fn answer(
        self,
        path: &str,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, Status> {
        let DirectCall(kv) = self;
        let permit = &*kv.permit;
        permit.wait_for_request(request.len(), request.len()).await?;
        let leases = LeaseService { kv: Rc::clone(&kv) };
        let (service, method) = path.trim_start_matches('/').split_once('/').unwrap_or_default();
        let mut framed = match method {
            "Range" => respond(kv.range(decode(request)?, timeout).await?, permit),
            "Put" => respond(kv.put(decode(request)?, timeout).await?, permit),
            "DeleteRange" => respond(kv.delete_range(decode(request)?, timeout).await?, permit),
            "Txn" => respond(kv.txn(decode(request)?, timeout).await?, permit),
            "Compact" => respond(kv.compact(decode(request)?, timeout).await?, permit),
            "LeaseGrant" => respond(leases.grant(decode(request)?, timeout).await?, permit),
            "LeaseRevoke" => respond(leases.revoke(decode(request)?, timeout).await?, permit),
            "LeaseKeepAlive" => {
                leases.renew(decode::<pb::LeaseKeepAliveRequest>(request)?.id).await?.framed()
            }
            "LeaseTimeToLive" => leases.time_to_live(decode(request)?, timeout).await?.framed(),
            "LeaseLeases" => leases.leases(decode(request)?, timeout).await?.framed(),
            _ => Err(status::unknown_method(service, method)),
        }?;
        Ok(take_message(&mut framed))
    }

    pub fn watch(self) -> DirectStream {
        let stream = WatchStream::new(Rc::clone(&self.0.backend), self.0.access.clone());
        DirectStream { stream, _call: self }
    }
}

fn respond(answer: impl Reply, permit: &CallPermit) -> Result<Framed, Status> {
    answer.into_response(permit).inspect(|response| permit.keep_only(response.remaining()))
}

/// Stream of watches. It gets new changes when its hub [steps](crate::watch::Hub::step).
pub struct DirectStream {
    stream: WatchStream,
    _call: DirectCall,
}

impl DirectStream {
    /// An error ends the stream.
    pub fn send(&mut self, request: Bytes) -> Result<(), Status> {
        self.stream.handle_request(decode(request)?)
    }

    /// Makes the periodic progress notifications due.
    pub fn tick(&mut self) {
        self.stream.tick();
    }

    /// Returns the messages of the next write to a socket, or `None` if nothing can be sent now.
    pub fn receive(&mut self) -> Result<Option<Vec<Bytes>>, Status> {
        if !self.stream.has_more() || self.stream.waits_for_memory() {
            return Ok(None);
        }
        let mut framed = self.stream.next_messages()?;
        let next = || framed.has_remaining().then(|| take_message(&mut framed));
        Ok(Some(std::iter::from_fn(next).collect()))
    }
}

fn decode<M: Message + Default>(request: Bytes) -> Result<M, Status> {
    M::decode(request).map_err(|error| Status::internal(error.to_string()))
}

fn take_message(framed: &mut Framed) -> Bytes {
    let _is_compressed = framed.get_u8();
    let length = framed.get_u32();
    framed.copy_to_bytes(length as usize)
}
