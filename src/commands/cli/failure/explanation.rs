//! The state of the cluster, added to the failure of any command.
//!
//! A command returns only what has failed. kvctl asks the cluster for the reason once, when the
//! command has ended, so no command can forget that.

use std::time::Duration;

use super::{Cause, Exit, Failure, request, silent_supervisor};
use crate::Global;
use kvraft_client::{CauseKind, ClientError};
use kvraft_etcd_client::Reason;
use kvraft_handle::ClusterHandle;
use kvraft_handle::SupervisorView;
use kvraft_kv::Refusal;
use kvraft_supervisor::diagnosis::Diagnosis;
use tokio::time::{sleep, timeout};

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Time within which the supervisor learns a node's state, even on a busy machine.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);

/// Adds the diagnosis and its remedy, unless the command has failed for a reason of its own.
///
/// A command that removes its cluster must call this before it does.
pub async fn add(global: &Global, failure: Failure) -> Failure {
    let explained = match failure.cause {
        Cause::Explained => failure,
        Cause::Other | Cause::Guard if failure.exit != Exit::NoQuorum => failure,
        Cause::SilentSupervisor => silent_supervisor::explain(global, failure),
        _ if lacks_space(&failure.cause) => explain_lack_of_space(global.cluster(), failure).await,
        _ => explain_by_state(global, failure).await,
    };
    explained.caused_by(Cause::Explained)
}

async fn explain_by_state(global: &Global, failure: Failure) -> Failure {
    let cluster = global.cluster();
    let view = cluster.supervisor_view().await;
    let failure = request::reword(cluster, &view, failure);
    let SupervisorView::Report(report) = view else { return failure };
    let diagnosis = Diagnosis::of(&report);
    let is_relevant = match failure.cause {
        Cause::Explained => false,
        Cause::Unready => true,
        _ if failure.exit == Exit::Failed => !diagnosis.headline.accepts_writes(),
        _ => failure.exit == Exit::NoQuorum,
    };
    let is_request = matches!(failure.cause, Cause::Request(_) | Cause::EtcdCall(_));
    match cluster.remedy(&diagnosis) {
        Some(remedy) if is_relevant => {
            failure.explained_by(diagnosis.lines(), remedy, &global.kvctl())
        }
        None if is_relevant && is_request => {
            failure.next("the cluster shows no problem now; a longer --timeout may help")
        }
        _ => failure,
    }
}

fn lacks_space(cause: &Cause) -> bool {
    match cause {
        // etcd may apply a write that it answers with this error, and in a Byzantine cluster
        // another node may have accepted it.
        Cause::Request(ClientError::Unknown(details)) => {
            details.last.kind == CauseKind::Store(Refusal::NoSpace)
        }
        Cause::Request(error) => error.refusal() == Some(Refusal::NoSpace),
        Cause::EtcdCall(error) => Reason::NoSpace.caused(error),
        _ => false,
    }
}

/// etcd's API has one error for a full quota and a full disk. The quota gets its remedy even if no
/// alarm shows.
async fn explain_lack_of_space(cluster: &ClusterHandle, failure: Failure) -> Failure {
    let mut attached = None;
    if cluster.selection().replaces_local_cluster && cluster.hosts().is_none() {
        attached = cluster.attach(None, Duration::ZERO).await.ok();
    }
    let observed = attached.as_ref().unwrap_or(cluster);
    if let Ok(Some(diagnosis)) = timeout(REPORT_TIMEOUT, reported_lack_of_space(observed)).await
        && diagnosis.blames_a_disk()
        && let Some(remedy) = observed.remedy(&diagnosis)
    {
        return failure.explained_by(diagnosis.lines(), remedy, &cluster.selection().kvctl);
    }
    failure.next(cluster.space_remedy().await)
}

/// Waits until the supervisor knows what is full, because a node refuses writes before its next
/// report says why. Returns `None` without a supervisor.
async fn reported_lack_of_space(cluster: &ClusterHandle) -> Option<Diagnosis> {
    while let SupervisorView::Report(report) = cluster.supervisor_view().await {
        let diagnosis = Diagnosis::of(&report);
        if diagnosis.lacks_space() {
            return Some(diagnosis);
        }
        sleep(POLL_INTERVAL).await;
    }
    None
}
