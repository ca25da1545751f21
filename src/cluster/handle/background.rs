//! Blocking work on another thread, so that this one can show progress and notice signals.

use super::ClusterHandle;
use kvraft_supervisor::failure::Failure;

pub async fn run<T: Send + 'static>(
    cluster: &ClusterHandle,
    activity: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Failure> {
    let _progress = cluster.operator.begin(activity);
    tokio::task::spawn_blocking(work).await.map_err(|error| Failure::failed(error.to_string()))
}
