//! The services for keys, leases and watches without a connection, for the simulator.
//!
//! They take and return encoded messages. Their timers and tasks are those of the budget's
//! [runtime](kvraft_net::runtime).

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures::{Stream, StreamExt};
use prost::Message;
use tokio::sync::mpsc;
pub use tonic::Status;

use crate::access::{AccessControl, ConnectionAccess};
use crate::admission::{Admission, AdmissionControl, CallPermit};
use crate::backend::{Backend, BackendReplica};
use crate::call::REPLY_QUEUE_CAPACITY;
use crate::kv::Kv;
use crate::lease::LeaseService;
use crate::response::{Framed, Reply};
use crate::routes::{begin_call, identify};
use crate::status::{self, denied};
use crate::watch::WatchService;
use kvraft_schema::pb::etcdserverpb as pb;

/// Server of one thread.
pub struct DirectServer {
    pub backend: Rc<dyn Backend>,
    admission: Arc<AdmissionControl>,
    access: Arc<AccessControl>,
}

impl DirectServer {
    /// The server shares the budget of its backend's hub with those of all other threads.
    pub fn new(backend: Rc<dyn Backend>) -> DirectServer {
        let admission = AdmissionControl::new(Arc::clone(&backend.hub().budget));
        DirectServer { backend, admission, access: Arc::default() }
    }

    /// Opens a connection, with a certificate if there is a `user`.
    pub fn connect(&self, user: Option<String>) -> DirectConnection {
        let replica = BackendReplica(Rc::clone(&self.backend));
        DirectConnection {
            backend: Rc::clone(&self.backend),
            access: Rc::new(ConnectionAccess::of_user(self.access.clone(), replica, "grpc", user)),
            admission: self.admission.for_connection(),
        }
    }
}

#[derive(Clone)]
pub struct DirectConnection {
    backend: Rc<dyn Backend>,
    access: Rc<ConnectionAccess>,
    admission: Arc<Admission>,
}

/// Call that has been admitted. It holds its memory, and that of its response, until it is dropped.
#[derive(Clone)]
pub struct DirectCall {
    connection: DirectConnection,
    service: &'static str,
    method: &'static str,
    permit: Arc<CallPermit>,
}

impl DirectConnection {
    /// `path` names a method, such as `/etcdserverpb.KV/Range`.
    pub fn admit(&self, path: &'static str, timeout: Duration) -> Result<DirectCall, Status> {
        let permit = self.admission.admit(path, timeout)?;
        let (service, method) = path.trim_start_matches('/').split_once('/').unwrap_or_default();
        Ok(DirectCall { connection: self.clone(), service, method, permit })
    }
}

impl DirectCall {
    async fn begin(self) -> Result<Kv, Status> {
        let DirectCall { connection, service, method, permit } = self;
        begin_call(&*connection.backend, service, method)?;
        let access = identify(&connection.access, (service, method), &[], &permit).await;
        let access = access.map_err(denied)?;
        Ok(Kv { backend: connection.backend, offloader: Rc::default(), access, permit })
    }

    /// Answers one request.
    pub async fn answer(self, request: Bytes) -> Result<Bytes, Status> {
        let DirectCall { service, method, .. } = self;
        self.permit.wait_for_request(request.len(), request.len()).await?;
        let kv = Rc::new(self.begin().await?);
        let permit = &*kv.permit;
        let timeout = permit.timeout;
        let leases = LeaseService { kv: Rc::clone(&kv) };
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

    /// Returns the task that serves a stream of watches, and the stream's messages.
    pub fn watch(
        self,
        requests: impl Stream<Item = Bytes> + 'static,
    ) -> (impl Future<Output = Result<(), Status>>, DirectReplies) {
        let (replies, received) = mpsc::channel(REPLY_QUEUE_CAPACITY);
        let served = async move {
            let Kv { backend, access, permit: _permit, .. } = self.begin().await?;
            WatchService { backend, access }.serve(requests.map(decode), replies, 1.0).await
        };
        (served, DirectReplies(received))
    }
}

fn respond(answer: impl Reply, permit: &CallPermit) -> Result<Framed, Status> {
    answer.into_response(permit).inspect(|response| permit.keep_only(response.remaining()))
}

pub struct DirectReplies(mpsc::Receiver<Result<Framed, Status>>);

impl DirectReplies {
    /// Returns the messages of the next write to a socket, or `None` after the end of the stream.
    pub async fn receive(&mut self) -> Option<Vec<Bytes>> {
        let mut framed = self.0.recv().await?.ok()?;
        let next = || framed.has_remaining().then(|| take_message(&mut framed));
        Some(std::iter::from_fn(next).collect())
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
