//! Access to the node for etcd's services on the replica's thread.
//!
//! A write goes through the [`InFlightRequests`] like a write of `client.capnp`. It is counted in
//! the same metrics and has the same limits.

mod connection_limit;

use std::rc::Rc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::LocalBoxFuture;

use super::admin_log;
use super::admin_requests::InFlightAdminRequests;
use super::client_metrics::{ClientMetrics, PendingRequest, RequestKind};
use super::in_flight::{ConnectionShare, InFlightRequests};
use super::local_reads::{LocalReads, look};
use super::read_batcher::ReadBatcher;
use super::snapshot_file::SnapshotFile;
use super::status::NodeView;
use kvraft_config::quota::Quota;
use kvraft_grpc::watch::{Hub, Source};
use kvraft_grpc::{Backend, CALL_TIMEOUT, Identity, SnapshotBytes};
use kvraft_kv::{Answer, Query, StateMachine};
use kvraft_net::pacer::Pacer;
use kvraft_net::rate_limit::LogThrottle;
use kvraft_peer::WireFormat;
use kvraft_protocol::{AdminRequest, AdminResult, Consistency, RefusalReason, Request, Response};
use kvraft_replica::ReplicaStatus;
use kvraft_replica::transport::write_allowance;
use kvraft_rpc::client_messages::MAX_TIMEOUT;
use kvraft_storage::Disk;
use kvraft_types::{LeaseId, NodeId, Revision, Term};

/// Backend of the connections on the replica's thread.
pub struct GrpcBackend<C: WireFormat, D: Disk> {
    pub in_flight: Rc<InFlightRequests>,
    pub share: Rc<ConnectionShare>,
    pub reads: Rc<ReadBatcher>,
    pub view: Rc<NodeView<C, D>>,
    pub operators: Rc<InFlightAdminRequests>,
    pub metrics: Rc<ClientMetrics>,
    pub identity: Rc<Identity>,
    pub hub: Rc<Hub>,
    /// Rate limiter for log lines about requests that timed out.
    pub complaint: Rc<LogThrottle>,
}

impl<C: WireFormat, D: Disk> GrpcBackend<C, D> {
    /// Returns the time that a write gets beyond etcd's limit, for its own value and for the large
    /// ones before it. A caller with a shorter `timeout` would not wait for it.
    fn allowance(&self, request: &Request, timeout: Duration) -> Duration {
        match request {
            Request::Write { command }
                if timeout >= CALL_TIMEOUT && self.view.replica.borrow().leader().is_some() =>
            {
                let allowance = write_allowance(command.len() + self.in_flight.large_write_bytes());
                allowance.min(MAX_TIMEOUT.saturating_sub(timeout))
            }
            _ => Duration::ZERO,
        }
    }
}

impl<C: WireFormat, D: Disk + 'static> Backend for GrpcBackend<C, D> {
    fn ask(&self, mut request: Request, timeout: Duration) -> LocalBoxFuture<'static, Response> {
        let pending = PendingRequest::new(&self.metrics, RequestKind::of(&request));
        let mut session = None;
        if C::FAULT_MODEL.capabilities().signatures
            && let Request::Write { command } = &mut request
            && let Some(machine) = self.view.replica.borrow().state()
            && let Some((own, signed)) = self.in_flight.own_sessions.sign(command, machine)
        {
            (session, *command) = (Some((own, Rc::clone(&self.in_flight))), signed);
        }
        let timeout = timeout + self.allowance(&request, timeout);
        let asked = self.in_flight.request(&self.share, request, timeout);
        let throttle = Rc::clone(&self.complaint);
        let answered = async move {
            let mut response = asked.await;
            if let Some((session, in_flight)) = session {
                response = in_flight.own_sessions.finish(session, response);
            }
            pending.answered(&response);
            log_timeout(&response, &throttle);
            response
        };
        answered.boxed_local()
    }

    fn look(
        &self,
        query: Query,
        consistency: Consistency,
        timeout: Duration,
    ) -> LocalBoxFuture<'static, Result<Option<Answer>, Response>> {
        let reads = ReplicaReads {
            batcher: Rc::clone(&self.reads),
            view: Rc::clone(&self.view),
            in_flight: Rc::clone(&self.in_flight),
            share: Rc::clone(&self.share),
        };
        look(reads, &self.metrics, self.identity.node, query, consistency, timeout)
    }

    fn count_refusal_without_leader(&self, is_read: bool) {
        self.metrics.refused_without_leader(is_read);
    }

    fn status(&self) -> ReplicaStatus {
        self.view.status()
    }

    fn order(
        &self,
        order: AdminRequest,
        timeout: Duration,
    ) -> LocalBoxFuture<'static, AdminResult> {
        let operators = Rc::clone(&self.operators);
        async move {
            let result = operators.submit(order.clone(), timeout).await;
            let text = admin_log::describe(&order, &result);
            tracing::info!("an etcd client's {text}");
            result
        }
        .boxed_local()
    }

    fn state(&self) -> Option<StateMachine> {
        self.view.replica.borrow().with_state(StateMachine::clone)
    }

    fn inspect(&self, look: &mut dyn FnMut(&StateMachine)) {
        self.view.replica.borrow().with_state(look);
    }

    fn is_learner(&self) -> bool {
        self.view.replica.borrow().is_learner()
    }

    fn open_snapshot(&self) -> Result<SnapshotBytes, String> {
        let file = SnapshotFile::newest(&self.view.config.directory)?;
        Ok(file.into_bytes())
    }

    fn leader(&self) -> Option<NodeId> {
        self.view.replica.borrow().leader()
    }

    fn term(&self) -> Term {
        self.view.replica.borrow().term()
    }

    fn quota(&self) -> Quota {
        self.view.config.quota
    }

    fn leases(&self) -> (Revision, Vec<LeaseId>) {
        self.view.replica.borrow().leases()
    }

    fn identity(&self) -> &Identity {
        &self.identity
    }

    fn hub(&self) -> &Rc<Hub> {
        &self.hub
    }

    fn progress_interval(&self) -> Duration {
        Duration::from_millis(self.view.config.clients.watch_progress_millis)
    }

    fn max_connections(&self) -> Option<usize> {
        Some(connection_limit::max_connections(self.view.config.clients.max_connections))
    }
}

/// Logs the reason for a timeout, because clients of etcd's API get only "request timed out".
fn log_timeout(response: &Response, throttle: &LogThrottle) {
    use RefusalReason::TimedOut;
    if let Response::Unknown(why) | Response::Refused { why: TimedOut, message: why } = response
        && let Some(held_back) = throttle.allow()
    {
        tracing::warn!(held_back, "returned \"request timed out\" to an etcd client: {why}");
    }
}

/// State for the requests of clients. Unlike watches, they must not see that of a failed replica.
pub(crate) struct ServedState<C: WireFormat, D: Disk>(pub Rc<NodeView<C, D>>);

impl<C: WireFormat, D: Disk> Source for ServedState<C, D> {
    fn look(&self, look: &mut dyn FnMut(&StateMachine)) {
        self.0.replica.borrow().with_state(look);
    }
}

/// Source of the changes that watches report.
pub struct WatchSource<C: WireFormat, D: Disk> {
    pub view: Rc<NodeView<C, D>>,
}

impl<C: WireFormat, D: Disk> Source for WatchSource<C, D> {
    fn look(&self, look: &mut dyn FnMut(&StateMachine)) {
        if let Some(machine) = self.view.replica.borrow().state() {
            look(machine);
        }
    }
}

/// Reads of the replica's own state.
struct ReplicaReads<C: WireFormat, D: Disk> {
    batcher: Rc<ReadBatcher>,
    view: Rc<NodeView<C, D>>,
    in_flight: Rc<InFlightRequests>,
    share: Rc<ConnectionShare>,
}

impl<C: WireFormat, D: Disk + 'static> LocalReads for ReplicaReads<C, D> {
    fn batcher(&self) -> &ReadBatcher {
        &self.batcher
    }

    fn pacer(&self) -> &Pacer {
        &self.in_flight.pacer
    }

    fn is_stopping(&self) -> bool {
        self.in_flight.is_closed()
    }

    fn query_small(&self, query: &Query) -> Option<Option<Answer>> {
        self.view.look(query)
    }

    fn submit(&self, request: Request, timeout: Duration) -> LocalBoxFuture<'static, Response> {
        self.in_flight.request(&self.share, request, timeout).boxed_local()
    }
}
