//! The services for keys, leases and watches without a connection, for the simulator.
//!
//! They take and return encoded messages, and wait only for their [`Backend`]. They need no event
//! loop as long as the backend answers every query itself, and the messages are small.

use std::rc::Rc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use prost::Message;
pub use tonic::Status;

use crate::admission::AdmissionControl;
use crate::backend::{Backend, BackendReplica};
use crate::kv::Kv;
use crate::lease::LeaseService;
use crate::response::{Framed, Reply};
use crate::status;
use crate::watch::stream::WatchStream;
use kvraft_access::ConnectionAccess;
use kvraft_net::memory_budget::MemoryBudget;
use kvraft_net::tls::Remote;
use kvraft_schema::pb::etcdserverpb as pb;

/// Memory for one call, which is more than any needs.
const BUDGET_BYTES: usize = 1 << 30;

#[derive(Clone)]
pub struct DirectServices(Rc<Kv>);

impl DirectServices {
    pub fn new(backend: Rc<dyn Backend>) -> DirectServices {
        let replica = BackendReplica(Rc::clone(&backend));
        let connection = ConnectionAccess::new(Rc::default(), replica, "grpc", Remote::default());
        let access = connection.without_token();
        DirectServices(Rc::new(Kv { backend, offloader: Rc::default(), access }))
    }

    /// Answers one request. `path` names its method, such as `/etcdserverpb.KV/Range`.
    pub async fn call(
        self,
        path: &str,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, Status> {
        let permit = &AdmissionControl::new(1, MemoryBudget::new(BUDGET_BYTES)).admit()?;
        let DirectServices(kv) = self;
        let leases = LeaseService { kv: Rc::clone(&kv) };
        let (service, method) = path.trim_start_matches('/').split_once('/').unwrap_or_default();
        let framed = match method {
            "Range" => kv.range(decode(request)?, timeout, permit).await,
            "Put" => kv.put(decode(request)?, timeout).await?.framed(),
            "DeleteRange" => kv.delete_range(decode(request)?, timeout, permit).await?.framed(),
            "Txn" => kv.txn(decode(request)?, timeout, permit).await,
            "Compact" => kv.compact(decode(request)?, timeout).await?.framed(),
            "LeaseGrant" => leases.grant(decode(request)?, timeout).await?.framed(),
            "LeaseRevoke" => leases.revoke(decode(request)?, timeout).await?.framed(),
            "LeaseKeepAlive" => {
                leases.renew(decode::<pb::LeaseKeepAliveRequest>(request)?.id).await?.framed()
            }
            "LeaseTimeToLive" => leases.time_to_live(decode(request)?, timeout).await?.framed(),
            "LeaseLeases" => leases.leases(decode(request)?, timeout, permit).await?.framed(),
            _ => Err(status::unknown_method(service, method)),
        };
        Ok(take_message(&mut framed?))
    }

    pub fn watch(&self) -> DirectStream {
        DirectStream(WatchStream::new(Rc::clone(&self.0.backend), self.0.access.clone()))
    }
}

/// Stream of watches. It gets new changes when its hub [steps](crate::watch::Hub::step).
pub struct DirectStream(WatchStream);

impl DirectStream {
    /// An error ends the stream.
    pub fn send(&mut self, request: Bytes) -> Result<(), Status> {
        self.0.handle_request(decode(request)?)
    }

    /// Makes the periodic progress notifications due.
    pub fn tick(&mut self) {
        self.0.tick();
    }

    /// Returns the messages of the next write to a socket, or `None` if nothing is left to send.
    pub fn receive(&mut self) -> Result<Option<Vec<Bytes>>, Status> {
        if !self.0.has_more() {
            return Ok(None);
        }
        let mut framed = self.0.next_messages()?;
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
