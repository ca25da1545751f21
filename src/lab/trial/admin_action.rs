//! Operators' requests in a scenario, which are repeated until they succeed.

use std::time::Duration;

use futures::future::join_all;
use tokio::time::{Instant, sleep};

use super::maintenance::{Maintenance, MaintenanceTask};
use kvraft_chaos::{NodeSelector, select_nodes};
use kvraft_config::Address;
use kvraft_control::{Action, ClusterStatus, ControlError, State, SupervisorClient};
use kvraft_scenario::action::{AdminStep, StepAction};
use kvraft_supervisor::rolling_restart::{Rank, RestartOptions, restart_chosen};
use kvraft_types::NodeId;

/// Delay before a request is repeated.
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// Operator's request, with all roles resolved to nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ResolvedAdminAction {
    /// Performs an action on all of these nodes at the same time.
    Act {
        nodes: Vec<NodeId>,
        action: Action,
    },
    /// Restarts these nodes one after the other.
    RestartInTurn {
        nodes: Vec<NodeId>,
    },
    Transfer {
        from: Option<NodeId>,
        to: Option<NodeId>,
    },
    Add {
        learner: bool,
    },
    Promote {
        node: NodeId,
    },
    Remove {
        node: NodeId,
    },
    Snapshot,
}

/// Carries out a request, and repeats it until `end` if it is refused. Returns a description of the
/// result.
pub async fn execute(
    mut request: ResolvedAdminAction,
    supervisor: Address,
    end: Instant,
) -> String {
    loop {
        let left = end.saturating_duration_since(Instant::now());
        match try_once(&mut request, &supervisor, left.max(RETRY_DELAY)).await {
            Ok(done) => return done,
            Err(ControlError::Refused(_)) if left > RETRY_DELAY => sleep(RETRY_DELAY).await,
            Err(error) => return format!("not done: {error}"),
        }
    }
}

/// Sends the request once. Removes the nodes for which it succeeded, so that a retry skips them.
async fn try_once(
    request: &mut ResolvedAdminAction,
    supervisor: &Address,
    timeout: Duration,
) -> Result<String, ControlError> {
    let client = SupervisorClient::connect(supervisor).await?;
    match request {
        ResolvedAdminAction::Act { nodes, action } => {
            if *action == Action::Kill {
                // A node without a process is already dead.
                let status = client.status().await?;
                nodes.retain(|node| status.node(*node).is_some_and(|state| state.pid.is_some()));
            }
            let all = nodes.iter().map(|node| client.act(Some(*node), *action, true));
            let done = join_all(all).await;
            let is_done: Vec<bool> = done.iter().map(Result::is_ok).collect();
            let mut is_done = is_done.into_iter();
            nodes.retain(|_| !is_done.next().unwrap_or(false));
            done.into_iter().collect::<Result<Vec<_>, _>>()?;
            Ok("done".to_owned())
        }
        ResolvedAdminAction::RestartInTurn { nodes } => loop {
            let status = client.status().await?;
            let Some(node) = nodes.iter().copied().min_by_key(|node| Rank::of(&status, *node))
            else {
                return Ok("done".to_owned());
            };
            nodes.retain(|other| *other != node);
            let options = RestartOptions { timeout, yes: true };
            if let Err(failure) = restart_chosen(&client, node, options, nodes.is_empty()).await {
                return Ok(format!("not done: {}", failure.message));
            }
        },
        ResolvedAdminAction::Transfer { from, to } => {
            let leader = client.status().await?.leader;
            let is_done = if to.is_some() { leader == *to } else { leader != *from };
            if let (true, Some(leader)) = (is_done, leader) {
                return Ok(format!("node {leader} leads"));
            }
            let done = client.transfer(*to, timeout).await?;
            Ok(format!(
                "node {} leads in term {}, after {} ms",
                done.to, done.term, done.took_millis
            ))
        }
        ResolvedAdminAction::Add { learner } => {
            let node = client.member_add(None, *learner, timeout).await?;
            Ok(format!("node {node} is a member"))
        }
        ResolvedAdminAction::Promote { node } => {
            client.member_promote(*node, timeout).await?;
            Ok(format!("node {node} is a voter"))
        }
        ResolvedAdminAction::Remove { node } => {
            client.member_remove(*node, false, timeout).await?;
            Ok(format!("node {node} was removed"))
        }
        ResolvedAdminAction::Snapshot => {
            let taken = client.take_snapshot(None, timeout).await?;
            Ok(format!("{} nodes took a snapshot", taken.len()))
        }
    }
}

/// Operator's request with its roles resolved, by who carries it out.
pub(crate) enum AdminTask {
    Supervisor(ResolvedAdminAction),
    Maintenance(MaintenanceTask),
}

/// Resolves the roles in an operator's request, with the current status.
pub(crate) fn resolve(request: &AdminStep, status: &ClusterStatus) -> Result<AdminTask, String> {
    let view = status.view();
    let select = |selectors: &[NodeSelector]| -> Result<Vec<NodeId>, String> {
        Ok(select_nodes(&view, selectors, status.fault_model())?.into_iter().collect())
    };
    let act = |nodes, action| select(nodes).map(|nodes| ResolvedAdminAction::Act { nodes, action });
    let one = |who: NodeSelector| -> Result<NodeId, String> {
        select(&[who])?.first().copied().ok_or_else(|| format!("no node matches {who}"))
    };
    let maintain = |nodes, kind| {
        select(nodes).map(|nodes| AdminTask::Maintenance(MaintenanceTask { kind, nodes }))
    };
    Ok(AdminTask::Supervisor(match request {
        AdminStep::Kill { nodes } => act(nodes, Action::Kill)?,
        AdminStep::Restart { nodes } => match select(nodes)? {
            nodes if nodes.len() > 1 => ResolvedAdminAction::RestartInTurn { nodes },
            nodes => ResolvedAdminAction::Act { nodes, action: Action::Restart },
        },
        AdminStep::Stop { nodes } => act(nodes, Action::Stop)?,
        AdminStep::Start { nodes } => act(nodes, Action::Start)?,
        AdminStep::Transfer { to } => {
            ResolvedAdminAction::Transfer { from: status.leader, to: to.map(one).transpose()? }
        }
        AdminStep::Add { learner } => ResolvedAdminAction::Add { learner: *learner },
        AdminStep::Promote { node } => ResolvedAdminAction::Promote { node: one(*node)? },
        AdminStep::Remove { node } => ResolvedAdminAction::Remove { node: one(*node)? },
        AdminStep::Snapshot => ResolvedAdminAction::Snapshot,
        AdminStep::Compact => return maintain(&[NodeSelector::Leader], Maintenance::Compact),
        AdminStep::Defragment { nodes } => return maintain(nodes, Maintenance::Defragment),
    }))
}

/// Chooses the `follower` of a step's action, with the current status.
pub(crate) fn with_follower(
    action: &StepAction,
    status: &ClusterStatus,
) -> Result<StepAction, ControlError> {
    let is_in = |state| move |node| status.node(node).is_some_and(|it| it.state == state);
    let chosen = action.with_follower(&status.view(), is_in(State::Running), is_in(State::Stopped));
    chosen.map_err(|why| ControlError::Refused(why.to_string().into()))
}
