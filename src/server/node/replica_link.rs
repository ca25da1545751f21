//! Way from etcd's services to the replica, from its own thread or from a client thread.
//!
//! A write goes through the [`InFlightRequests`] like a write of `client.capnp`. It is counted in
//! the same metrics and has the same limits.

use std::future::{pending, ready};
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;
#[cfg(feature = "otel")]
use std::time::SystemTime;

use futures::FutureExt;
use futures::future::LocalBoxFuture;
use tokio::sync::oneshot;

use crate::admin_log;
use crate::admin_requests::InFlightAdminRequests;
use crate::client_metrics::{ClientMetrics, PendingRequest, RequestKind};
use crate::in_flight::{ConnectionShare, InFlightRequests};
use crate::outbox::{Outbox, Ticket};
use crate::scheduling::ThreadLoad;
use crate::snapshot_file::SnapshotFile;
use kvraft_config::quota::Quota;
use kvraft_grpc::copy_backend::{CopyBackend, CountedRead, ReplicaLink};
use kvraft_grpc::read_batcher::{ReadBatcher, ReadGroups};
use kvraft_grpc::replica_copy::{CopyReader, CurrentCopy};
use kvraft_grpc::{
    Backend, CALL_TIMEOUT, Identity, MetricsPage, NativeServer, Server, SnapshotBytes,
};
use kvraft_kv::Answer;
use kvraft_kv::protocol::{
    AdminRequest, AdminResult, Consistency, RefusalReason, Request, Response,
};
use kvraft_net::pacer::{Pacer, ROUND_BYTES};
use kvraft_net::rate_limit::LogThrottle;
use kvraft_net::trace;
use kvraft_replica::ReplicaStatus;
use kvraft_replica::transport::write_allowance;
use kvraft_rpc::client_messages::MAX_TIMEOUT;
use kvraft_types::{LeaseId, NodeId};

type LeaseEnds = Option<Vec<(Duration, LeaseId)>>;

/// Parts of the node that only the replica's thread can use.
pub struct ReplicaSide {
    pub in_flight: Rc<InFlightRequests>,
    /// The server admits each call itself, so the connections need no shares of their own.
    pub share: Rc<ConnectionShare>,
    pub reads: Rc<ReadBatcher>,
    pub operators: Rc<InFlightAdminRequests>,
    pub copy: Rc<CurrentCopy>,
    pub is_byzantine: bool,
    pub status: Box<dyn Fn() -> ReplicaStatus>,
    pub lease_ends: Box<dyn Fn() -> LeaseEnds>,
    pub metrics: Rc<ClientMetrics>,
    pub metrics_page: MetricsPage,
    pub native: NativeServer,
    /// Rate limiter for log lines about requests that timed out.
    pub complaint: LogThrottle,
}

impl ReplicaSide {
    fn ask(
        self: Rc<Self>,
        mut request: Request,
        timeout: Duration,
    ) -> impl Future<Output = Response> {
        let pending = PendingRequest::new(&self.metrics, RequestKind::of(&request));
        let mut session = None;
        if self.is_byzantine
            && let Request::Write { command } = &mut request
            && let Some(machine) = &self.copy.get().state
            && let Some((own, signed)) = self.in_flight.own_sessions.sign(command, machine)
        {
            session = Some(own);
            *command = signed;
        }
        let timeout = timeout + self.allowance(&request, timeout);
        self.in_flight.request(&self.share, request, timeout).map(move |mut response| {
            if let Some(session) = session {
                response = self.in_flight.own_sessions.finish(session, response);
            }
            pending.answered(&response);
            self.log_timeout(&response);
            response
        })
    }

    /// Returns the time that a write gets beyond etcd's limit, for its own value and for the large
    /// ones before it. A caller with a shorter `timeout` would not wait for it.
    fn allowance(&self, request: &Request, timeout: Duration) -> Duration {
        match request {
            Request::Write { command }
                if timeout >= CALL_TIMEOUT && self.copy.get().leader.is_some() =>
            {
                let allowance = write_allowance(command.len() + self.in_flight.large_write_bytes());
                allowance.min(MAX_TIMEOUT.saturating_sub(timeout))
            }
            _ => Duration::ZERO,
        }
    }

    /// Logs the reason for a timeout, because clients of etcd's API get only "request timed out".
    fn log_timeout(&self, response: &Response) {
        use RefusalReason::TimedOut;
        if let Response::Unknown(why) | Response::Refused { why: TimedOut, message: why } = response
            && let Some(held_back) = self.complaint.allow()
        {
            tracing::warn!(held_back, "returned \"request timed out\" to an etcd client: {why}");
        }
    }
}

/// Job for a client thread.
pub type ClientJob = Box<dyn FnOnce(&Rc<Server>) + Send>;

/// Job for the replica's thread. It also gets the outbox for its reply.
pub type ReplicaJob = Box<dyn FnOnce(&Rc<ReplicaSide>, &Rc<Outbox<ClientJob>>) + Send>;

#[derive(Clone)]
pub enum Route {
    SameThread(Rc<ReplicaSide>),
    OtherThread(Rc<Outbox<ReplicaJob>>),
}

impl Route {
    /// Runs `begin` on the replica's thread, in the order of the calls, and then the future that it
    /// returns. Dropping the result cancels both.
    pub fn call<T, F>(
        &self,
        begin: impl FnOnce(Rc<ReplicaSide>) -> F + Send + 'static,
    ) -> LocalBoxFuture<'static, T>
    where
        T: Send + 'static,
        F: Future<Output = T> + 'static,
    {
        let outbox = match self {
            Route::SameThread(replica) => return begin(Rc::clone(replica)).boxed_local(),
            Route::OtherThread(outbox) => Rc::clone(outbox),
        };
        let (mut sender, result) = oneshot::channel();
        let trace = trace::current();
        let ticket = outbox.push(Box::new(move |replica, replies| {
            let work = trace::during(trace, || begin(Rc::clone(replica)));
            let replies = Rc::clone(replies);
            tokio::task::spawn_local(async move {
                let output = tokio::select! {
                    biased;
                    output = work => output,
                    () = sender.closed() => return,
                };
                // Sending from here would wake the client thread once for each reply.
                replies.push(Box::new(move |_| drop(sender.send(output))));
            });
        }));
        let withdrawal = Withdrawal { outbox, ticket };
        async move {
            let _withdrawal = withdrawal;
            let _load = ThreadLoad::add_request();
            match result.await {
                Ok(output) => output,
                // The node is exiting, and about to close this call's connection.
                Err(_) => pending().await,
            }
        }
        .boxed_local()
    }
}

/// Withdraws a job when its caller is dropped.
struct Withdrawal {
    outbox: Rc<Outbox<ReplicaJob>>,
    ticket: Ticket,
}

impl Drop for Withdrawal {
    fn drop(&mut self) {
        self.outbox.withdraw(self.ticket);
    }
}

/// Parts that the backends of all threads have in common.
#[derive(Clone)]
pub struct BackendSettings {
    pub identity: Identity,
    pub quota: Quota,
    pub directory: PathBuf,
    pub metrics: ClientMetrics,
}

impl BackendSettings {
    /// Returns the backend of the calling thread.
    pub fn backend(
        self,
        route: Route,
        reader: CopyReader,
        reads: ReadGroups,
        pacer: Pacer,
    ) -> Rc<dyn Backend> {
        let BackendSettings { identity, quota, directory, metrics } = self;
        let link = NodeLink { route, metrics: Rc::new(metrics), node: identity.node, directory };
        Rc::new(CopyBackend { link, reader, reads: Rc::new(reads), pacer, identity, quota })
    }
}

struct NodeLink {
    route: Route,
    metrics: Rc<ClientMetrics>,
    #[cfg_attr(not(feature = "otel"), expect(dead_code))]
    node: NodeId,
    directory: PathBuf,
}

impl ReplicaLink for NodeLink {
    type Read = PendingRead;

    fn ask(&self, request: Request, timeout: Duration) -> LocalBoxFuture<'static, Response> {
        self.route.call(move |replica| replica.ask(request, timeout))
    }

    fn order(
        &self,
        order: AdminRequest,
        timeout: Duration,
    ) -> LocalBoxFuture<'static, AdminResult> {
        self.route.call(async move |replica| {
            let result = replica.operators.submit(order.clone(), timeout).await;
            tracing::info!("an etcd client's {}", admin_log::describe(&order, &result));
            result
        })
    }

    fn status(&self) -> LocalBoxFuture<'static, ReplicaStatus> {
        self.route.call(|replica| ready((replica.status)()))
    }

    fn lease_ends(&self) -> LocalBoxFuture<'static, LeaseEnds> {
        self.route.call(async |replica| {
            replica.in_flight.pacer.turn(ROUND_BYTES).await;
            (replica.lease_ends)()
        })
    }

    fn open_snapshot(&self) -> Result<SnapshotBytes, String> {
        Ok(SnapshotFile::newest(&self.directory)?.into_bytes())
    }

    fn begin_read(&self, consistency: Consistency) -> PendingRead {
        let kind = match consistency {
            Consistency::Linearizable => RequestKind::Read,
            Consistency::Stale => RequestKind::StaleRead,
        };
        PendingRead {
            request: PendingRequest::new(&self.metrics, kind),
            _load: ThreadLoad::add_request(),
            #[cfg(feature = "otel")]
            trace: TracedRead {
                node: self.node,
                parent: if kind == RequestKind::Read { trace::current() } else { None },
                began: SystemTime::now(),
                confirmed: SystemTime::UNIX_EPOCH,
            },
        }
    }

    fn count_refusal_without_leader(&self, is_read: bool) {
        self.metrics.refused_without_leader(is_read);
    }
}

struct PendingRead {
    request: PendingRequest,
    _load: ThreadLoad,
    #[cfg(feature = "otel")]
    trace: TracedRead,
}

#[cfg(feature = "otel")]
struct TracedRead {
    node: NodeId,
    parent: Option<kvraft_types::TraceContext>,
    began: SystemTime,
    confirmed: SystemTime,
}

impl CountedRead for PendingRead {
    fn confirmed(&mut self) {
        #[cfg(feature = "otel")]
        {
            self.trace.confirmed = SystemTime::now();
        }
    }

    fn ended(self, result: &Result<Option<Answer>, Response>) {
        self.request.looked(result);
        #[cfg(feature = "otel")]
        {
            let TracedRead { node, parent, began, confirmed } = self.trace;
            crate::request_tracing::trace_read(node, parent, began, confirmed);
        }
    }
}
