//! Access to the node for etcd's services on a client thread.
//!
//! Queries and watches read the thread's [copy](super::replica_copy) of the replica. All other work
//! goes to the [backend](crate::grpc_backend) of the replica's thread.

use std::rc::Rc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::LocalBoxFuture;

use super::link::Link;
use super::replica_copy::CurrentCopy;
use crate::client_metrics::ClientMetrics;
use crate::local_reads::{LocalReads, look};
use crate::read_batcher::ReadBatcher;
use crate::snapshot_file::SnapshotFile;
use kvraft_config::NodeConfig;
use kvraft_config::quota::Quota;
use kvraft_grpc::watch::{Hub, Source};
use kvraft_grpc::{Backend, Identity, SnapshotBytes};
use kvraft_kv::{Answer, Query, StateMachine};
use kvraft_net::pacer::{Pacer, ROUND_BYTES};
use kvraft_protocol::{AdminRequest, AdminResult, Consistency, Request, Response};
use kvraft_replica::ReplicaStatus;
use kvraft_types::{LeaseId, NodeId, Revision, Term};

/// Backend of all connections of a client thread.
pub struct ThreadBackend {
    pub reads: Rc<CopyReads>,
    pub hub: Rc<Hub>,
    pub metrics: Rc<ClientMetrics>,
    pub identity: Identity,
    pub config: NodeConfig,
}

/// Reads of a client thread's copy.
pub struct CopyReads {
    pub link: Link,
    pub copy: Rc<CurrentCopy>,
    pub batcher: Rc<ReadBatcher>,
    pub pacer: Pacer,
}

impl LocalReads for Rc<CopyReads> {
    fn batcher(&self) -> &ReadBatcher {
        &self.batcher
    }

    fn pacer(&self) -> &Pacer {
        &self.pacer
    }

    fn is_stopping(&self) -> bool {
        self.copy.get().is_stopping
    }

    fn query_small(&self, query: &Query) -> Option<Option<Answer>> {
        self.copy.get().state.as_ref().map(|state| state.query_small(query))
    }

    fn submit(&self, request: Request, timeout: Duration) -> LocalBoxFuture<'static, Response> {
        self.link.submit(request, timeout)
    }
}

impl Backend for ThreadBackend {
    fn ask(&self, request: Request, timeout: Duration) -> LocalBoxFuture<'static, Response> {
        self.reads.link.call(move |replica| replica.backend.ask(request, timeout))
    }

    fn look(
        &self,
        query: Query,
        consistency: Consistency,
        timeout: Duration,
    ) -> LocalBoxFuture<'static, Result<Option<Answer>, Response>> {
        let reads = Rc::clone(&self.reads);
        look(reads, &self.metrics, self.identity.node, query, consistency, timeout)
    }

    fn order(
        &self,
        order: AdminRequest,
        timeout: Duration,
    ) -> LocalBoxFuture<'static, AdminResult> {
        self.reads.link.call(move |replica| replica.backend.order(order, timeout))
    }

    fn refresh(&self) {
        if self.reads.copy.refresh() {
            self.inspect(&mut |state| {
                self.hub.moved(state.watchable_revision());
                self.hub.report_rights(state.auth().generation());
            });
        }
    }

    fn status(&self) -> ReplicaStatus {
        self.reads.copy.get().status.clone()
    }

    fn state(&self) -> Option<StateMachine> {
        self.reads.copy.get().state.clone()
    }

    fn inspect(&self, look: &mut dyn FnMut(&StateMachine)) {
        self.reads.copy.look(look);
    }

    fn is_learner(&self) -> bool {
        self.reads.copy.get().is_learner
    }

    fn leader(&self) -> Option<NodeId> {
        self.reads.copy.get().leader
    }

    fn term(&self) -> Term {
        self.reads.copy.get().term
    }

    fn leases(&self) -> (Revision, Vec<LeaseId>) {
        let Some(state) = self.state() else { return Default::default() };
        (state.revision(), state.all_leases().map(|lease| lease.id).collect())
    }

    fn leases_in_order(&self) -> LocalBoxFuture<'_, (Revision, Vec<LeaseId>)> {
        let ends = self.reads.link.call(|replica| {
            let replica = replica.clone();
            async move {
                replica.in_flight.pacer.turn(ROUND_BYTES).await;
                (replica.lease_ends)()
            }
        });
        async move {
            let Some(mut ends) = ends.await else { return self.leases() };
            ends.sort_unstable();
            (self.reads.copy.get().status.revision, ends.into_iter().map(|(_, id)| id).collect())
        }
        .boxed_local()
    }

    fn open_snapshot(&self) -> Result<SnapshotBytes, String> {
        Ok(SnapshotFile::newest(&self.config.directory)?.into_bytes())
    }

    fn count_refusal_without_leader(&self, is_read: bool) {
        self.metrics.refused_without_leader(is_read);
    }

    fn quota(&self) -> Quota {
        self.config.quota
    }

    fn identity(&self) -> &Identity {
        &self.identity
    }

    fn hub(&self) -> &Rc<Hub> {
        &self.hub
    }

    fn progress_interval(&self) -> Duration {
        Duration::from_millis(self.config.clients.watch_progress_millis)
    }
}
