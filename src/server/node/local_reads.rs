//! Queries of etcd's API, which a thread answers from the state that it sees.
//!
//! A query needs no turn of the event loop. A linearizable one first waits for the [`ReadBatcher`].
//! An expensive one is counted as soon as it is known to be expensive, and is then answered from a
//! copy of the state elsewhere.

use std::rc::Rc;
use std::time::Duration;
#[cfg(feature = "otel")]
use std::time::SystemTime;

use futures::FutureExt;
use futures::future::LocalBoxFuture;

use super::client_metrics::{ClientMetrics, PendingRequest, RequestKind};
use super::in_flight::refused;
use super::read_batcher::ReadBatcher;
use kvraft_kv::{Answer, Query, is_one_key};
use kvraft_net::pacer::{Pacer, ROUND_BYTES};
use kvraft_protocol::{Consistency, RefusalReason, Request, Response};
use kvraft_types::NodeId;

/// Cost of a query that may visit many keys. It can take half a millisecond.
const RANGE_COST: usize = ROUND_BYTES / 4;

/// The replica, as one thread reads it.
pub trait LocalReads: 'static {
    fn batcher(&self) -> &ReadBatcher;

    fn pacer(&self) -> &Pacer;

    fn is_stopping(&self) -> bool;

    /// Returns `None` if there is no state, and `Some(None)` if the query is expensive.
    fn query_small(&self, query: &Query) -> Option<Option<Answer>>;

    fn submit(&self, request: Request, timeout: Duration) -> LocalBoxFuture<'static, Response>;
}

/// See [`Backend::look`](kvraft_grpc::Backend::look).
pub fn look(
    reads: impl LocalReads,
    metrics: &Rc<ClientMetrics>,
    #[cfg_attr(not(feature = "otel"), expect(unused_variables))] node: NodeId,
    query: Query,
    consistency: Consistency,
    timeout: Duration,
) -> LocalBoxFuture<'static, Result<Option<Answer>, Response>> {
    let kind = match consistency {
        Consistency::Linearizable => RequestKind::Read,
        Consistency::Stale => RequestKind::StaleRead,
    };
    let pending = PendingRequest::new(metrics, kind);
    #[cfg(feature = "otel")]
    let parent = kvraft_net::trace::current();
    #[cfg(feature = "otel")]
    let began = SystemTime::now();
    let result = async move {
        let may_read = match consistency {
            Consistency::Linearizable => reads.batcher().confirm(timeout).await.map(|()| true),
            Consistency::Stale => Ok(!reads.is_stopping()),
        };
        #[cfg(feature = "otel")]
        let confirmed_at = SystemTime::now();
        pace(reads.pacer(), &query).await;
        let result = match may_read {
            Ok(true) if let Some(answer) = reads.query_small(&query) => Ok(answer),
            // There is no state here, or the node is stopping. A regular request returns the
            // reason.
            Ok(_) => {
                let request = Request::Read { query: query.encode(), consistency };
                let answer = decode_answer(reads.submit(request, timeout).await);
                answer.map(|answer| (!query.is_cut_by(&answer)).then_some(answer))
            }
            Err(response) => Err(response),
        };
        pending.looked(&result);
        #[cfg(feature = "otel")]
        if kind == RequestKind::Read {
            super::request_tracing::trace_read(node, parent, began, confirmed_at);
        }
        result
    };
    result.boxed_local()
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

fn decode_answer(response: Response) -> Result<Answer, Response> {
    match response {
        Response::Answer(bytes) => Answer::decode(&bytes)
            .map_err(|error| refused(RefusalReason::Invalid, &error.to_string())),
        other => Err(other),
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
