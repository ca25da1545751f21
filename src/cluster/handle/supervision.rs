//! Calls of a cluster's supervisor, which is replaced if it has died.

use super::ClusterHandle;
use kvraft_config::ClusterDirectory;
use kvraft_control::{ClusterStatus, ControlError, SupervisorClient};
use kvraft_supervisor::failure::Failure;
use kvraft_supervisor::launch::{self, LaunchError, StartOptions};

/// Maximum number of attempts if a supervisor accepts the connection and then breaks it.
const MAX_ATTEMPTS: u32 = 3;

const REPLACED: &str = "the supervisor was gone; a new one has adopted the running nodes";

/// Connects to the supervisor and requests the status. One attempt may not suffice: the kernel
/// still accepts connections for a dying process.
pub async fn connect(
    cluster: &ClusterHandle,
) -> Result<(SupervisorClient, ClusterStatus), Failure> {
    cluster.require_supervisor("this command")?;
    let directory = cluster.directory()?;
    let mut attempts = 0;
    loop {
        attempts += 1;
        let (supervisor, adopted) = launch::connect_or_adopt(&directory, &StartOptions::default())
            .await
            .map_err(|error| cluster.launch_error(&directory, error))?;
        match supervisor.status().await {
            Err(ControlError::Broken { .. }) if attempts < MAX_ATTEMPTS => {}
            Err(error) => return Err(error.into()),
            Ok(status) => {
                if adopted {
                    cluster.operator.note(REPLACED);
                }
                return Ok((supervisor, status));
            }
        }
    }
}

pub async fn replace_if_dead(cluster: &ClusterHandle) {
    let Ok(directory) = cluster.directory() else { return };
    if cluster.selection.replaces_local_cluster || is_listening(&directory).await {
        return;
    }
    match launch::connect_or_adopt(&directory, &StartOptions::default()).await {
        Ok((_, true)) => cluster.operator.note(REPLACED),
        Err(error @ (LaunchError::NotStarted { .. } | LaunchError::Program(_))) => {
            cluster
                .operator
                .warn(&format!("the supervisor is gone, and cannot be replaced: {error}"));
        }
        // The command itself reports a cluster that is down or missing.
        _ => {}
    }
}

/// True if the supervisor of `directory` accepts connections.
pub async fn is_listening(directory: &ClusterDirectory) -> bool {
    kvraft_rpc::connect(&directory.supervisor_address()).await.is_ok()
}

/// Waits for a long `call`, which the operator follows and may cancel.
pub async fn follow<T>(
    cluster: &ClusterHandle,
    supervisor: &SupervisorClient,
    activity: &str,
    call: impl Future<Output = Result<T, ControlError>>,
) -> Result<T, Failure> {
    tokio::select! {
        // The operator must be ready to cancel before the call begins.
        biased;
        failure = cluster.operator.follow(supervisor, activity) => Err(failure),
        done = call => Ok(done?),
    }
}
