//! The check that an etcd under the supervisor can change its members.

use super::etcd::lost_quorum;
use crate::Global;
use crate::connection::{self, local_etcd};
use crate::failure::Failure;
use kvraft_control::{State, SupervisorClient};
use kvraft_types::NodeId;

/// Fails if too many members stay down for any change to be committed.
pub async fn check_quorum(global: &Global, supervisor: &SupervisorClient) -> Result<(), Failure> {
    if !local_etcd::is_named(global) {
        return Ok(());
    }
    let status = supervisor.status().await?;
    let Some(view) = connection::best_view(&status) else { return Ok(()) };
    let stays_down = |id: &&NodeId| {
        status.node(**id).is_some_and(|it| matches!(it.state, State::Stopped | State::CrashLooping))
    };
    let (down, up): (Vec<&NodeId>, Vec<_>) = view.voters.iter().partition(stays_down);
    if down.is_empty() || status.fault_model().is_quorum(up.len(), view.voters.len()) {
        return Ok(());
    }
    let flag = global.flag();
    let names = |ids: Vec<&NodeId>| Vec::from_iter(ids.into_iter().map(NodeId::to_string));
    Err(lost_quorum(&names(down)).next(format!(
        "if their data is lost: kvctl{flag} cluster down, then kvctl{flag} cluster recover \
         --from {}",
        names(up).join(",")
    )))
}
