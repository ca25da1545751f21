//! Access to the node for etcd's services.
//!
//! A write goes through the [`Desk`] like a write of `client.capnp`. It is counted in the same
//! metrics and has the same limits, and each connection has its own share. A query is answered
//! directly from the current state, without a turn of the event loop. A linearizable query first
//! waits for [`Reads`]. An expensive query is counted here as soon as it is known to be expensive,
//! and is then answered from a copy of the state elsewhere.

mod descriptors;

use std::rc::Rc;
#[cfg(feature = "otel")]
use std::time::SystemTime;
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::LocalBoxFuture;

use super::client_metrics::{ClientMetrics, Kind};
use super::desk::{Desk, Share, refused};
use super::operator_desk::OperatorDesk;
use super::reads::Reads;
use super::snapshot_file::SnapshotFile;
use super::status::Window;
use crate::grpc::watch::{Hub, Source};
use crate::grpc::{Backend, Identity, SnapshotBytes};
use crate::kv::{Answer, Machine, Query};
#[cfg(feature = "otel")]
use crate::observe::trace;
use crate::quota::Quota;
use crate::replica::{Consistency, Order, OrderResult, Refused, ReplicaStatus, Request, Response};
use crate::rpc::Seldom;
use crate::storage::Disk;
use crate::types::{LeaseId, NodeId, Revision, Term};

/// Backend of one connection.
pub struct GrpcBackend<D: Disk> {
    pub desk: Rc<Desk>,
    pub share: Rc<Share>,
    pub reads: Rc<Reads>,
    pub window: Rc<Window<D>>,
    pub operators: Rc<OperatorDesk>,
    pub metrics: Rc<ClientMetrics>,
    pub identity: Rc<Identity>,
    pub hub: Rc<Hub>,
    /// Rate limiter for log lines about requests that timed out.
    pub complaint: Rc<Seldom>,
}

impl<D: Disk + 'static> Backend for GrpcBackend<D> {
    fn ask(&self, request: Request, timeout: Duration) -> LocalBoxFuture<'static, Response> {
        let began = Instant::now();
        let kind = match &request {
            Request::Write { .. } | Request::Member(_) => Kind::Write,
            Request::Read { consistency: Consistency::Linearizable, .. } => Kind::Read,
            Request::Read { consistency: Consistency::Stale, .. } => Kind::StaleRead,
            Request::Lease { .. } => Kind::Lease,
        };
        let asked = self.desk.ask(&self.share, request, timeout);
        let (metrics, complaint) = (Rc::clone(&self.metrics), Rc::clone(&self.complaint));
        let answered = async move {
            let response = match asked {
                Ok(answer) => answer.await,
                Err(response) => response,
            };
            metrics.answered(kind, &response, began.elapsed());
            explain(&response, &complaint);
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
        let began = Instant::now();
        let (reads, window) = (Rc::clone(&self.reads), Rc::clone(&self.window));
        let (desk, share) = (Rc::clone(&self.desk), Rc::clone(&self.share));
        let metrics = Rc::clone(&self.metrics);
        #[cfg(feature = "otel")]
        let followed = (self.identity.node, trace::current(), SystemTime::now());
        let looked = async move {
            let (kind, confirmed) = match consistency {
                Consistency::Linearizable => (Kind::Read, reads.confirm(timeout).await.map(Some)),
                Consistency::Stale if desk.is_closed() => (Kind::StaleRead, Ok(None)),
                Consistency::Stale => (Kind::StaleRead, Ok(Some(()))),
            };
            #[cfg(feature = "otel")]
            let confirmed_at = SystemTime::now();
            let looked = match confirmed.map(|may| may.and_then(|()| window.look(&query))) {
                Ok(Some(answer)) => Ok(answer),
                // There is no state here, or the node is stopping. A regular request returns the
                // reason.
                Ok(None) => asked(&desk, &share, &query, consistency, timeout)
                    .await
                    .map(|answer| (!query.is_cut_by(&answer)).then_some(answer)),
                Err(response) => Err(response),
            };
            metrics.looked(kind, &looked, began.elapsed());
            #[cfg(feature = "otel")]
            if kind == Kind::Read {
                let (node, parent, from) = followed;
                super::paths::read(node, parent, from, confirmed_at);
            }
            looked
        };
        looked.boxed_local()
    }

    fn status(&self) -> ReplicaStatus {
        self.window.status()
    }

    fn order(&self, order: Order, timeout: Duration) -> LocalBoxFuture<'static, OrderResult> {
        let operators = Rc::clone(&self.operators);
        async move {
            let result = operators.ask(order.clone(), timeout).await;
            tracing::info!("etcd client requested {order:?}: {result:?}");
            result
        }
        .boxed_local()
    }

    fn state(&self) -> Option<Machine> {
        self.window.replica.borrow().look(Machine::clone)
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
        Some(descriptors::max_connections(self.window.config.clients.max_connections))
    }
}

/// Logs the reason for a timeout, because clients of etcd's API get only "request timed out".
fn explain(response: &Response, complaint: &Seldom) {
    if let Response::Unknown(why) | Response::Refused { why: Refused::TimedOut, message: why } =
        response
        && let Some(held_back) = complaint.speak()
    {
        tracing::warn!(held_back, "returned \"request timed out\" to an etcd client: {why}");
    }
}

/// Source of the changes that watches report.
pub struct Changes<D: Disk> {
    pub window: Rc<Window<D>>,
}

impl<D: Disk> Source for Changes<D> {
    fn look(&self, look: &mut dyn FnMut(&Machine)) {
        if let Some(machine) = self.window.replica.borrow().state() {
            look(machine);
        }
    }
}

/// Returns the answer of the replica itself to a query.
async fn asked(
    desk: &Rc<Desk>,
    share: &Rc<Share>,
    query: &Query,
    consistency: Consistency,
    timeout: Duration,
) -> Result<Answer, Response> {
    let request = Request::Read { query: query.encode(), consistency };
    match desk.ask(share, request, timeout)?.await {
        Response::Answer(bytes) => {
            Answer::decode(&bytes).map_err(|error| refused(Refused::Invalid, &error.to_string()))
        }
        other => Err(other),
    }
}
