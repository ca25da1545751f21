//! Common interface of kvraft and etcd for the benchmark.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use kvraft_client::load_generator::Target;
use kvraft_config::retention::Retention;

/// Store that supports compare-and-swap.
pub trait CompareAndSwap {
    /// Sets `key` to `value` if its mod revision is `since` (0: if it does not exist). Returns the
    /// new revision, or the key's actual mod revision if the comparison fails.
    fn swap(
        &self,
        key: Bytes,
        since: u64,
        value: Bytes,
    ) -> impl Future<Output = Result<Result<u64, u64>, String>>;
}

/// Running cluster. Dropping it stops all its processes at once. Its data is removed with the
/// directory in which it was started.
pub trait System: Sized {
    const NAME: &'static str;
    /// One of the connections that clients share.
    type Connection: Target + CompareAndSwap;

    /// Starts a new cluster in the given directory, and waits until it has acknowledged a write.
    async fn start(members: usize, directory: &Path) -> Result<Self>;

    /// Starts a cluster like [`System::start`], with a limit on the history that it keeps.
    async fn start_with_retention(
        members: usize,
        directory: &Path,
        kept: Retention,
    ) -> Result<Self>;

    /// Returns the time from the first process's start to the first acknowledged write.
    fn startup_time(&self) -> Duration;

    /// Opens connections for `clients` clients, spread over the members.
    async fn connections(&self, clients: usize) -> Result<Vec<Self::Connection>>;

    /// Returns the process ids of the nodes.
    async fn pids(&self) -> Result<Vec<u32>>;

    /// Kills the leader with SIGKILL, and measures the time until a later write is acknowledged.
    /// Returns when the killed member is back.
    async fn fail_over(&mut self) -> Result<Duration>;

    async fn stop(self) -> Result<()>;

    /// Resident bytes of each node.
    async fn memory(&self) -> Result<Vec<u64>> {
        self.pids()
            .await?
            .into_iter()
            .map(|pid| Ok(kvraft_host::observe::ProcessStats::of_process(pid)?.resident_bytes))
            .collect()
    }
}
