//! The backend of a client thread, of the replica's thread, and of their simulations.
//!
//! Queries and watches read the thread's [copy](crate::replica_copy), and need no turn of the event
//! loop. A linearizable query first waits in its [`ReadGroups`]. All other work goes to the
//! replica, through a [`ReplicaLink`].

use std::rc::Rc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::LocalBoxFuture;

use crate::backend::{Backend, Identity, SnapshotBytes};
use crate::read_batcher::ReadGroups;
use crate::replica_copy::{CopyReader, CurrentCopy};
use crate::watch::{Hub, Source};
use kvraft_config::quota::Quota;
use kvraft_kv::protocol::{
    AdminRequest, AdminResult, Consistency, RefusalReason, Request, Response,
};
use kvraft_kv::{Answer, Query, StateMachine, is_one_key};
use kvraft_net::pacer::{Pacer, ROUND_BYTES};
use kvraft_replica::ReplicaStatus;
use kvraft_types::{LeaseId, NodeId, Revision, Term};

/// Cost of a query that may visit many keys. It can take half a millisecond.
const RANGE_COST: usize = ROUND_BYTES / 4;

/// A thread's way to everything that its copy lacks. The methods are those of [`Backend`].
pub trait ReplicaLink {
    type Read: CountedRead + 'static;

    fn ask(&self, request: Request, timeout: Duration) -> LocalBoxFuture<'static, Response>;

    fn order(&self, order: AdminRequest, timeout: Duration)
    -> LocalBoxFuture<'static, AdminResult>;

    fn status(&self) -> LocalBoxFuture<'static, ReplicaStatus>;

    /// Returns the end of each lease, in any order, if this node is the leader.
    fn lease_ends(&self) -> LocalBoxFuture<'static, Option<Vec<(Duration, LeaseId)>>>;

    fn open_snapshot(&self) -> Result<SnapshotBytes, String>;

    fn begin_read(&self, consistency: Consistency) -> Self::Read;

    fn count_refusal_without_leader(&self, is_read: bool);
}

/// A read in the node's metrics and traces.
pub trait CountedRead {
    fn confirmed(&mut self);

    /// An expensive query ends here before it is answered elsewhere.
    fn ended(self, result: &Result<Option<Answer>, Response>);
}

/// Backend of all connections of one thread.
pub struct CopyBackend<L> {
    pub link: L,
    pub reader: CopyReader,
    pub reads: Rc<ReadGroups>,
    pub pacer: Pacer,
    pub identity: Identity,
    pub quota: Quota,
}

impl<L> CopyBackend<L> {
    /// Waits for a reply of the replica, and takes the copy that contains its effects.
    fn reply<T: 'static>(&self, reply: LocalBoxFuture<'static, T>) -> LocalBoxFuture<'static, T> {
        let reader = self.reader.clone();
        reply.inspect(move |_| reader.refresh()).boxed_local()
    }
}

impl<L: ReplicaLink> Backend for CopyBackend<L> {
    fn ask(&self, request: Request, timeout: Duration) -> LocalBoxFuture<'static, Response> {
        self.reply(self.link.ask(request, timeout))
    }

    fn look(
        &self,
        query: Query,
        consistency: Consistency,
        timeout: Duration,
    ) -> LocalBoxFuture<'static, Result<Option<Answer>, Response>> {
        let mut read = self.link.begin_read(consistency);
        let reader = self.reader.clone();
        let reads = Rc::clone(&self.reads);
        let pacer = self.pacer.clone();
        let looked = async move {
            let confirmation = match consistency {
                Consistency::Linearizable => {
                    reads.confirm(timeout).await.inspect(|()| reader.refresh())
                }
                Consistency::Stale if reader.copy.get().is_stopping => Err(Response::Refused {
                    why: RefusalReason::Stopping,
                    message: "this node is stopping; try another node".to_owned(),
                }),
                Consistency::Stale => Ok(()),
            };
            read.confirmed();
            pace(&pacer, &query).await;
            let result = confirmation.and_then(|()| query_small(&reader.copy, &query));
            read.ended(&result);
            result
        };
        looked.boxed_local()
    }

    fn order(
        &self,
        order: AdminRequest,
        timeout: Duration,
    ) -> LocalBoxFuture<'static, AdminResult> {
        self.reply(self.link.order(order, timeout))
    }

    fn refresh(&self) {
        self.reader.refresh();
    }

    fn status(&self) -> LocalBoxFuture<'static, ReplicaStatus> {
        self.reply(self.link.status())
    }

    fn inspect(&self, look: &mut dyn FnMut(&StateMachine)) {
        self.reader.copy.look(look);
    }

    fn is_learner(&self) -> bool {
        self.reader.copy.get().is_learner
    }

    fn may_serve(&self) -> bool {
        self.reader.copy.get().may_serve
    }

    fn leader(&self) -> Option<NodeId> {
        self.reader.copy.get().leader
    }

    fn term(&self) -> Term {
        self.reader.copy.get().term
    }

    fn leases(&self) -> LocalBoxFuture<'_, (Revision, Vec<LeaseId>)> {
        let listed = async {
            let ends = self.reply(self.link.lease_ends()).await;
            let Some(state) = self.state() else { return Default::default() };
            let leases = match ends {
                Some(mut ends) => {
                    ends.sort_unstable();
                    ends.into_iter().map(|(_, id)| id).collect()
                }
                None => state.all_leases().map(|lease| lease.id).collect(),
            };
            (state.revision(), leases)
        };
        listed.boxed_local()
    }

    fn open_snapshot(&self) -> Result<SnapshotBytes, String> {
        self.link.open_snapshot()
    }

    fn count_refusal_without_leader(&self, is_read: bool) {
        self.link.count_refusal_without_leader(is_read);
    }

    fn quota(&self) -> Quota {
        self.quota
    }

    fn identity(&self) -> &Identity {
        &self.identity
    }

    fn hub(&self) -> &Rc<Hub> {
        &self.reader.hub
    }
}

/// Returns `None` if the query is too expensive for this thread.
fn query_small(copy: &CurrentCopy, query: &Query) -> Result<Option<Answer>, Response> {
    match &copy.get().state {
        Some(state) => Ok(state.query_small(query)),
        None => Err(Response::Refused {
            why: RefusalReason::Repairing,
            message: "this node is repairing its log; try another".to_owned(),
        }),
    }
}

/// Waits for the turn of a query. One confirmation can release thousands of them at once.
pub async fn pace(pacer: &Pacer, query: &Query) {
    let may_visit_many = match query {
        Query::Range(range) => !is_one_key(&range.start, &range.end),
        Query::Lease { keys, .. } => *keys,
        Query::Leases { .. } | Query::Transaction(_) => true,
        Query::Get { .. } | Query::Revision => false,
    };
    if may_visit_many {
        pacer.turn(RANGE_COST).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_few_queries_of_many_keys_run_in_one_turn() {
        let range = Query::Range(kvraft_kv::RangeRequest::default());
        let lease = Query::Lease { id: kvraft_types::LeaseId(7), keys: true, after: "".into() };
        let get = Query::Get { key: "k".into() };
        let count = async {
            for (query, expected) in [(range, 4), (lease, 4), (get, 100)] {
                let pacer = Pacer::default();
                let at_once = (0..100).filter_map(|_| pace(&pacer, &query).now_or_never());
                assert_eq!(at_once.count(), expected, "{query:?}");
            }
        };
        tokio::task::LocalSet::new().run_until(count).await;
    }
}
