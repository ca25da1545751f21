//! Blocking work on another thread, so that this one can show progress and notice signals.

use super::{Activity, ClusterHandle, HandleError};

pub async fn run<T: Send + 'static>(
    cluster: &ClusterHandle,
    activity: Activity,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, HandleError> {
    let _progress = cluster.operator.begin(activity);
    Ok(tokio::task::spawn_blocking(work).await?)
}
