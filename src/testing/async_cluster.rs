//! A test cluster for code that already runs in an async runtime.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::mpsc;
use std::thread::{self, JoinHandle};

use tokio::sync::oneshot;

use super::{Address, Builder, Cluster, ShutdownReport, TestError};

/// Work for the cluster's thread. The slot is empty before the start and after the shutdown.
type Job = Box<dyn FnOnce(&mut Option<Cluster>) + Send>;

/// A [`Cluster`] on a thread of its own. It is `Send` and `Sync` and needs no `LocalSet`.
///
/// Dropping it blocks until the cluster is down.
#[derive(Debug)]
pub struct AsyncCluster {
    // Dropped first, which ends the thread.
    jobs: mpsc::Sender<Job>,
    _thread: JoinOnDrop,
}

impl Builder {
    /// Starts the cluster and waits until it is ready, without blocking the caller's runtime.
    pub async fn start_async(self) -> Result<AsyncCluster, TestError> {
        let (jobs, queue) = mpsc::channel::<Job>();
        let thread = thread::Builder::new()
            .spawn(move || {
                let mut slot = None;
                queue.iter().for_each(|job| job(&mut slot));
            })
            .map_err(|source| TestError::Io { what: "start the cluster's thread", source })?;
        let cluster = AsyncCluster { jobs, _thread: JoinOnDrop(Some(thread)) };
        cluster.submit(|slot| self.start().map(|started| *slot = Some(started))).await?;
        Ok(cluster)
    }
}

impl AsyncCluster {
    /// Starts a cluster of `nodes` nodes with the defaults, and waits until it is ready.
    pub async fn start(nodes: u32) -> Result<AsyncCluster, TestError> {
        Cluster::builder(nodes).start_async().await
    }

    /// Calls any method of [`Cluster`], as in `cluster.call(Cluster::kill_leader).await`.
    ///
    /// Calls run one at a time. A panic in `action` continues in the caller.
    pub async fn call<T: Send + 'static>(
        &self,
        action: impl FnOnce(&Cluster) -> T + Send + 'static,
    ) -> T {
        self.submit(|slot| action(slot.as_ref().expect("only `down` empties the slot"))).await
    }

    /// Returns each node's address for native clients.
    pub async fn endpoints(&self) -> Result<Vec<Address>, TestError> {
        self.call(Cluster::endpoints).await
    }

    /// Returns each node's URL for clients of etcd's API.
    pub async fn etcd_endpoints(&self) -> Result<Vec<String>, TestError> {
        self.call(Cluster::etcd_endpoints).await
    }

    /// Takes the cluster down. Fails if anything is left of it.
    pub async fn down(self) -> Result<ShutdownReport, TestError> {
        self.submit(|slot| slot.take().expect("`down` runs only once").down()).await
    }

    async fn submit<T: Send + 'static>(
        &self,
        job: impl FnOnce(&mut Option<Cluster>) -> T + Send + 'static,
    ) -> T {
        let (reply, result) = oneshot::channel();
        let job: Job = Box::new(|slot| {
            // The caller may have been cancelled.
            let _ = reply.send(catch_unwind(AssertUnwindSafe(|| job(slot))));
        });
        self.jobs.send(job).expect("the thread runs as long as its queue is open");
        result.await.expect("every job replies").unwrap_or_else(|panic| resume_unwind(panic))
    }
}

#[derive(Debug)]
struct JoinOnDrop(Option<JoinHandle<()>>);

impl Drop for JoinOnDrop {
    fn drop(&mut self) {
        if let Some(Err(panic)) = self.0.take().map(JoinHandle::join)
            && !thread::panicking()
        {
            resume_unwind(panic);
        }
    }
}
