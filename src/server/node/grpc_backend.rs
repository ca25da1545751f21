//! Access to the node for etcd's services.
//!
//! A write goes through the [`InFlightRequests`] like a write of `client.capnp`. It is counted in
//! the same metrics and has the same limits, and each connection has its own share. A query is
//! answered directly from the current state, without a turn of the event loop. A linearizable query
//! first waits for [`ReadBatcher`]. An expensive query is counted here as soon as it is known to be
//! expensive, and is then answered from a copy of the state elsewhere.

mod connection_limit;

use std::rc::Rc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::LocalBoxFuture;

use super::admin_log;
use super::admin_requests::InFlightAdminRequests;
use super::client_metrics::{ClientMetrics, PendingRequest, RequestKind};
use super::in_flight::{ConnectionShare, InFlightRequests, refused};
use super::read_batcher::ReadBatcher;
use super::snapshot_file::SnapshotFile;
use super::status::NodeView;
use kvraft_config::quota::Quota;
use kvraft_grpc::watch::{Hub, Source};
use kvraft_grpc::{Backend, CALL_TIMEOUT, Identity, SnapshotBytes};
use kvraft_kv::{Answer, Query, StateMachine};
use kvraft_net::rate_limit::LogThrottle;
use kvraft_peer::WireFormat;
use kvraft_protocol::{AdminRequest, AdminResult, Consistency, RefusalReason, Request, Response};
use kvraft_replica::ReplicaStatus;
use kvraft_replica::transport::write_allowance;
use kvraft_rpc::client_messages::MAX_TIMEOUT;
use kvraft_storage::Disk;
use kvraft_types::{LeaseId, NodeId, Revision, Term};
#[cfg(feature = "otel")]
use std::time::SystemTime;

#[cfg(feature = "otel")]
use kvraft_net::trace;

const LOG_TARGET: &str = "kvraft::node::grpc_backend";

/// Backend of one connection.
pub struct GrpcBackend<C: WireFormat, D: Disk> {
    pub desk: Rc<InFlightRequests>,
    pub share: Rc<ConnectionShare>,
    pub reads: Rc<ReadBatcher>,
    pub window: Rc<NodeView<C, D>>,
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
                if timeout >= CALL_TIMEOUT && self.window.replica.borrow().leader().is_some() =>
            {
                let allowance = write_allowance(command.len() + self.desk.large_write_bytes());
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
            && let Some(machine) = self.window.replica.borrow().state()
            && let Some((own, signed)) = self.desk.own_sessions.sign(command, machine)
        {
            (session, *command) = (Some((own, Rc::clone(&self.desk))), signed);
        }
        let timeout = timeout + self.allowance(&request, timeout);
        let asked = self.desk.submit(&self.share, request, timeout);
        let throttle = Rc::clone(&self.complaint);
        let answered = async move {
            let mut response = match asked {
                Ok(answer) => answer.await,
                Err(response) => response,
            };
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
        let kind = match consistency {
            Consistency::Linearizable => RequestKind::Read,
            Consistency::Stale => RequestKind::StaleRead,
        };
        let pending = PendingRequest::new(&self.metrics, kind);
        let (reads, view) = (Rc::clone(&self.reads), Rc::clone(&self.window));
        let (in_flight, share) = (Rc::clone(&self.desk), Rc::clone(&self.share));
        #[cfg(feature = "otel")]
        let traced = (self.identity.node, trace::current(), SystemTime::now());
        let result = async move {
            let confirmed = match consistency {
                Consistency::Linearizable => reads.confirm(timeout).await.map(Some),
                Consistency::Stale if in_flight.is_closed() => Ok(None),
                Consistency::Stale => Ok(Some(())),
            };
            #[cfg(feature = "otel")]
            let confirmed_at = SystemTime::now();
            in_flight.pace(&query).await;
            let result = match confirmed.map(|may| may.and_then(|()| view.look(&query))) {
                Ok(Some(answer)) => Ok(answer),
                // There is no state here, or the node is stopping. A regular request returns the
                // reason.
                Ok(None) => {
                    Box::pin(query_replica(&in_flight, &share, &query, consistency, timeout))
                        .await
                        .map(|answer| (!query.is_cut_by(&answer)).then_some(answer))
                }
                Err(response) => Err(response),
            };
            pending.looked(&result);
            #[cfg(feature = "otel")]
            if kind == RequestKind::Read {
                let (node, parent, from) = traced;
                super::request_tracing::trace_read(node, parent, from, confirmed_at);
            }
            result
        };
        result.boxed_local()
    }

    fn count_refusal_without_leader(&self, is_read: bool) {
        let kind = if is_read { RequestKind::Read } else { RequestKind::Write };
        self.metrics.refused_without_leader(kind);
    }

    fn status(&self) -> ReplicaStatus {
        self.window.status()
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
            tracing::info!(target: LOG_TARGET, "an etcd client's {text}");
            result
        }
        .boxed_local()
    }

    fn state(&self) -> Option<StateMachine> {
        self.window.replica.borrow().with_state(StateMachine::clone)
    }

    fn inspect(&self, look: &mut dyn FnMut(&StateMachine)) {
        self.window.replica.borrow().with_state(look);
    }

    fn is_learner(&self) -> bool {
        self.window.replica.borrow().is_learner()
    }

    fn open_snapshot(&self) -> Result<SnapshotBytes, String> {
        let file = SnapshotFile::newest(&self.window.config.directory)?;
        Ok(file.into_bytes())
    }

    fn leader(&self) -> Option<NodeId> {
        self.window.replica.borrow().leader()
    }

    fn term(&self) -> Term {
        self.window.replica.borrow().term()
    }

    fn quota(&self) -> Quota {
        self.window.config.quota
    }

    fn leases(&self) -> (Revision, Vec<LeaseId>) {
        self.window.replica.borrow().leases()
    }

    fn identity(&self) -> &Identity {
        &self.identity
    }

    fn hub(&self) -> &Rc<Hub> {
        &self.hub
    }

    fn progress_interval(&self) -> Duration {
        Duration::from_millis(self.window.config.clients.watch_progress_millis)
    }

    fn max_connections(&self) -> Option<usize> {
        Some(connection_limit::max_connections(self.window.config.clients.max_connections))
    }
}

/// Logs the reason for a timeout, because clients of etcd's API get only "request timed out".
fn log_timeout(response: &Response, throttle: &LogThrottle) {
    use RefusalReason::TimedOut;
    if let Response::Unknown(why) | Response::Refused { why: TimedOut, message: why } = response
        && let Some(held_back) = throttle.allow()
    {
        tracing::warn!(
            target: LOG_TARGET, held_back,
            "returned \"request timed out\" to an etcd client: {why}"
        );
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
    pub window: Rc<NodeView<C, D>>,
}

impl<C: WireFormat, D: Disk> Source for WatchSource<C, D> {
    fn look(&self, look: &mut dyn FnMut(&StateMachine)) {
        if let Some(machine) = self.window.replica.borrow().state() {
            look(machine);
        }
    }
}

/// Returns the answer of the replica itself to a query.
async fn query_replica(
    in_flight: &Rc<InFlightRequests>,
    share: &Rc<ConnectionShare>,
    query: &Query,
    consistency: Consistency,
    timeout: Duration,
) -> Result<Answer, Response> {
    let request = Request::Read { query: query.encode(), consistency };
    match in_flight.submit(share, request, timeout)?.await {
        Response::Answer(bytes) => Answer::decode(&bytes)
            .map_err(|error| refused(RefusalReason::Invalid, &error.to_string())),
        other => Err(other),
    }
}
