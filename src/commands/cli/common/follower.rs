//! Choice of the node that `follower` selects in a command.

use crate::failure::Failure;
use crate::output::{Progress, WAITING_FOR_LEADER};
use kvraft_chaos::follower;
use kvraft_control::{State, SupervisorClient};
use kvraft_supervisor::launch;
use kvraft_types::NodeId;

/// Returns a follower, if possible one whose process is in the state `preferred`.
pub async fn pick(supervisor: &SupervisorClient, preferred: State) -> Result<NodeId, Failure> {
    let mut status = supervisor.status().await?;
    // A node that is down or paused can be brought back without a leader.
    if status.leader.is_none() && preferred == State::Running {
        let _progress = Progress::spinner(WAITING_FOR_LEADER);
        launch::wait_for_election(supervisor).await;
        status = supervisor.status().await?;
        if status.leader.is_none() {
            return Err(Failure::failed("`follower`: no leader is known; name a node by its ID"));
        }
    }
    let is_preferred = |node| status.node(node).is_some_and(|it| it.state == preferred);
    follower::choose(&status.view(), is_preferred).map_err(|why| Failure::failed(why.to_string()))
}
