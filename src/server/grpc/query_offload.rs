//! Expensive queries, answered on a separate thread.
//!
//! # The problem
//! Counting, sorting and encoding a million keys takes seconds. A client thread would serve none of
//! its other connections in that time. A node without client threads would neither send nor receive
//! heartbeats, and the other nodes would elect a new leader.
//!
//! # The rule
//! The connection's thread tries each query first. It answers those that visit few keys and return
//! little data ([`StateMachine::query_small`](kvraft_kv::StateMachine::query_small)), which
//! most do. It abandons any other query, which then waits for one of [`MAX_CONCURRENT`] permits.
//! With a permit, the query gets a copy of the state, at a cost of O(1), and a thread of its own.
//! That thread counts once, sorts once, and finds the size of the answer. The connection's thread
//! then encodes it [one chunk at a time](super::response).
//!
//! The copy is taken after the read was confirmed, so it is recent enough. Later writes and
//! compactions do not change it, so items and count belong to the same revision.
//!
//! # Memory
//! Only the maximum size of a message limits an answer, as in etcd. While it is made, a range takes
//! two words per item, and the replaced data that the copy keeps alive. Queries that wait for a
//! permit take none of this. A finished answer counts against the [budget](super::admission).
//!
//! # Caveats
//! A query that waits too long for a permit times out. When the client goes away, the scan stops at
//! the next key, but a sort that has begun is not interrupted.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tonic::Status;

use super::backend::Backend;
use super::status;
use kvraft_kv::store::KeyVersion;
use kvraft_kv::{Answer, CancelCheck, Query, RangeRequest, StateMachine};
use kvraft_net::runtime::Runtime;

/// Number of answers made at the same time. More would only compete for the CPUs.
pub const MAX_CONCURRENT: usize = 2;

/// Expensive queries of one node, over all connections. See the [module](self).
#[derive(Clone, Debug)]
pub struct QueryOffloader {
    permits: Arc<Semaphore>,
}

impl Default for QueryOffloader {
    fn default() -> QueryOffloader {
        QueryOffloader { permits: Arc::new(Semaphore::new(MAX_CONCURRENT)) }
    }
}

/// Permit for a thread, and the state of the moment when the permit was free.
pub struct Job {
    pub state: StateMachine,
    permit: OwnedSemaphorePermit,
    runtime: Runtime,
}

impl QueryOffloader {
    /// Waits for a permit for at most `timeout`, and copies the state.
    ///
    /// # Errors
    /// No permit in time, or no local state.
    pub async fn begin(&self, backend: &dyn Backend, timeout: Duration) -> Result<Job, Status> {
        let runtime = backend.hub().budget.runtime.clone();
        let permit = runtime.timeout(timeout, Arc::clone(&self.permits).acquire_owned()).await;
        let permit = permit.ok_or_else(status::timed_out)?.map_err(|_| status::stopped())?;
        Ok(Job { state: backend.state().ok_or_else(status::no_leader)?, permit, runtime })
    }
}

/// Answer to a range, with handles to the stored versions instead of its items.
pub struct StoredRange {
    pub summary: Answer,
    pub items: Vec<KeyVersion>,
}

impl Job {
    /// Answers a valid query on another thread.
    pub async fn answer(self, query: Query) -> Result<Answer, Status> {
        self.compute(move |copy, should_continue| {
            into_result(copy.query_whole(&query, should_continue))
        })
        .await
    }

    /// Reads a valid range on another thread, and passes it to `make` there.
    pub async fn range<T: Send + 'static>(
        self,
        request: RangeRequest,
        make: impl FnOnce(StoredRange) -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        self.compute(move |copy, should_continue| {
            let store = copy.store();
            let found = store.range_as(&request, usize::MAX, should_continue, KeyVersion::clone);
            let found = found.map_err(status::from_refusal)?;
            if !should_continue() {
                return Err(status::timed_out());
            }
            let (revision, more, count) = (copy.revision(), found.more, found.count);
            let summary = Answer { revision, more, count, ..Answer::default() };
            make(StoredRange { summary, items: found.items })
        })
        .await
    }

    /// Runs `work` on the copy of the state, on another thread.
    pub async fn compute<T: Send + 'static>(
        self,
        work: impl FnOnce(StateMachine, CancelCheck<'_>) -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        let Job { state, permit, runtime } = self;
        let (sender, result) = oneshot::channel();
        runtime.spawn_blocking(move || {
            let _permit = permit;
            let result = work(state, &|| !sender.is_closed());
            let _ = sender.send(result);
        });
        let lost = |_| Err(Status::internal("etcdserver: the query thread exited unexpectedly"));
        result.await.unwrap_or_else(lost)
    }
}

/// Turns an answer that is a refusal into an error.
pub fn into_result(answer: Answer) -> Result<Answer, Status> {
    match answer.refused {
        Some(refusal) => Err(status::from_refusal(refusal)),
        None => Ok(answer),
    }
}

#[cfg(test)]
mod tests;
