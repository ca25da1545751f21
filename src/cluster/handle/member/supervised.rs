//! Changes of the members through the cluster's supervisor.

use std::time::Duration;

use super::{
    Addition, Change, MemberName, Removal, Voters, etcd_nodes, failed_change, failed_transfer,
    lacks_quorum,
};
use crate::nodes::list;
use crate::supervision::follow;
use crate::{ClusterHandle, Kind, etcd_commands, token};
use kvraft_config::Region;
use kvraft_config::etcd::NAME_PREFIX;
use kvraft_control::{ClusterStatus, LeaderTransfer, MembershipIntent, State, SupervisorClient};
use kvraft_core_api::roster::{Absence, Member, MemberRole};
use kvraft_supervisor::failure::{Cause, Failure};
use kvraft_text::advice::Advice;
use kvraft_types::NodeId;

/// Node that has joined a cluster of this machine.
pub struct Added {
    pub node: NodeId,
    /// Commands that do the same with etcd's programs, if it is a member of etcd.
    pub commands: Vec<String>,
}

pub async fn add(cluster: &ClusterHandle, addition: Addition) -> Result<Change, Failure> {
    let Addition { node, is_learner, region, peer_url, timeout } = addition;
    if cluster.hosts().is_some() {
        return Err(Failure::failed("a host joins and gets its vote by itself"));
    }
    if peer_url.is_some() {
        return Err(Failure::usage("--peer-url needs the --endpoints of an etcd"));
    }
    let supervisor = cluster.supervisor().await?;
    check_quorum(cluster, &supervisor).await?;
    if let Some(node) = node
        && has_role(&supervisor.status().await?, node, is_learner)
    {
        return Ok(Change::Unneeded(node));
    }
    let failure = match add_node(cluster, &supervisor, node, region, is_learner, timeout).await {
        Ok(added) => return Ok(made(&supervisor, added.node).await),
        Err(failure) => failure,
    };
    let nodes = supervisor.status().await.map(|status| status.nodes).unwrap_or_default();
    let joining = nodes.iter().find(|state| state.intent == MembershipIntent::Joining);
    let mut again = cluster.selection.kvctl.command("member add");
    // The addition may finish by itself, and without the ID another one would begin.
    if let Some(node) = node.or(joining.map(|state| state.node)) {
        again = again.option("--id", node);
    } else if let Some(region) = region {
        again = again.option("--region", region);
    }
    Err(failed_change(cluster, failure, Some(again.args(is_learner.then_some("--learner")))))
}

/// Adds a new node, or finishes adding `node`.
pub async fn add_node(
    cluster: &ClusterHandle,
    supervisor: &SupervisorClient,
    node: Option<NodeId>,
    region: Option<Region>,
    is_learner: bool,
    timeout: Duration,
) -> Result<Added, Failure> {
    let _token = token::lend(cluster, supervisor).await?;
    let call = supervisor.member_add_in(region, node, is_learner, timeout);
    let node = follow(cluster, supervisor, "adding a node", call).await?;
    Ok(Added { node, commands: report_addition(cluster, supervisor, node, is_learner).await })
}

/// Reports and returns the commands with which an operator adds a member as `node` was added.
async fn report_addition(
    cluster: &ClusterHandle,
    supervisor: &SupervisorClient,
    node: NodeId,
    is_learner: bool,
) -> Vec<String> {
    let Some(start) = etcd_commands::start_of(cluster, node) else { return Vec::new() };
    // The member has joined, so a list that fails must not fail the command.
    let members = etcd_nodes::members(cluster, supervisor).await.unwrap_or_default();
    let member = members.iter().find(|member| etcd_nodes::node_of(cluster, member) == Some(node));
    let id = member.map_or("ID".to_owned(), |member| format!("{:x}", member.id));
    let url = member.map_or("URL".to_owned(), |member| member.peer_ur_ls.join(","));
    let add = format!("etcdctl member add {NAME_PREFIX}{node} --learner --peer-urls={url}");
    let mut commands = vec![add, start];
    commands.extend((!is_learner).then(|| format!("etcdctl member promote {id}")));
    cluster.operator.note(&format!("with etcd's own tools, node {node} is added like this:"));
    etcd_commands::report(cluster, commands)
}

pub async fn promote(
    cluster: &ClusterHandle,
    member: &MemberName,
    timeout: Duration,
) -> Result<Change, Failure> {
    let supervisor = cluster.supervisor().await?;
    check_quorum(cluster, &supervisor).await?;
    let node = member.among_nodes(cluster, &supervisor).await?;
    if has_role(&supervisor.status().await?, node, false) {
        return Ok(Change::Unneeded(node));
    }
    let _token = token::lend(cluster, &supervisor).await?;
    let call = supervisor.member_promote(node, timeout);
    let promoted = follow(cluster, &supervisor, &format!("promoting node {node}"), call).await;
    let again = cluster.selection.kvctl.command("member promote").arg(node);
    promoted.map_err(|failure| failed_change(cluster, failure, Some(again)))?;
    Ok(made(&supervisor, node).await)
}

pub async fn remove(cluster: &ClusterHandle, removal: Removal) -> Result<Change, Failure> {
    let Removal { member, purges, timeout, .. } = removal;
    if purges && cluster.hosts().is_some() {
        return Err(Failure::usage("--purge cannot delete data on another machine: omit it"));
    }
    let supervisor = cluster.supervisor().await?;
    let node = member.among_nodes(cluster, &supervisor).await?;
    // The data of a removed node can be purged without a quorum.
    let mut _token = None;
    if supervisor.status().await?.node(node).is_some() {
        check_quorum(cluster, &supervisor).await?;
        _token = token::lend(cluster, &supervisor).await?;
    }
    let call = supervisor.member_remove(node, purges, timeout);
    let removed = follow(cluster, &supervisor, &format!("removing node {node}"), call).await;
    let again = cluster
        .selection
        .kvctl
        .command("member remove")
        .arg(node)
        .args(purges.then_some("--purge"));
    removed.map_err(|failure| failed_change(cluster, failure, Some(again)))?;
    Ok(made(&supervisor, node).await)
}

pub async fn transfer(
    cluster: &ClusterHandle,
    to: Option<&MemberName>,
    timeout: Duration,
) -> Result<LeaderTransfer, Failure> {
    let supervisor = cluster.supervisor().await?;
    let to = match to {
        Some(name) => match successor_in(name, &supervisor.status().await?) {
            Some(node) => Some(node),
            None => Some(name.among_nodes(cluster, &supervisor).await?),
        },
        None => None,
    };
    let _token = token::lend(cluster, &supervisor).await?;
    let call = supervisor.transfer(to, timeout);
    let transferred = follow(cluster, &supervisor, "transferring leadership", call).await;
    transferred.map_err(|failure| failed_transfer(cluster, failure))
}

/// Returns the best node to lead from a region: the leader, or else a voter that is up.
fn successor_in(region: &MemberName, status: &ClusterStatus) -> Option<NodeId> {
    let is_running = |node| status.node(node).is_some_and(|known| known.state == State::Running);
    let is_fit = |node| is_running(node) && has_role(status, node, false);
    let nodes = region.region_nodes(status).into_iter();
    nodes.min_by_key(|node| (status.leader != Some(*node), !is_fit(*node)))
}

/// Fails if too many members of an etcd stay down for any change to be committed.
async fn check_quorum(
    cluster: &ClusterHandle,
    supervisor: &SupervisorClient,
) -> Result<(), Failure> {
    if !matches!(cluster.kind, Kind::LocalEtcd) {
        return Ok(());
    }
    let roster =
        supervisor.status().await?.roster().after_return(|absence| absence != Absence::Down);
    if roster.has_quorum() {
        return Ok(());
    }
    let down = list(roster.absent_voters().map(|member| member.node));
    let up = roster.members().iter().copied().filter(Member::counts).map(|member| member.node);
    let kvctl = &cluster.selection.kvctl;
    let recover = kvctl.command("cluster recover").list("--from", up);
    let recovery = [kvctl.command("cluster down"), recover];
    Err(lacks_quorum(&down)
        .caused_by(Cause::Explained)
        .next("start those members if they still have their data")
        .next(Advice::new("only if their data is lost", recovery)))
}

/// True if a leader lists `node` as a learner or as a voter, and no change of it is unfinished.
fn has_role(status: &ClusterStatus, node: NodeId, is_learner: bool) -> bool {
    let role = if is_learner { MemberRole::Learner } else { MemberRole::Voter };
    status.leader.is_some()
        && status.configuration().role_of(node) == role
        && status.node(node).is_some_and(|state| state.intent == MembershipIntent::Member)
}

async fn made(supervisor: &SupervisorClient, node: NodeId) -> Change {
    let status = supervisor.status().await.ok();
    let voters = status.map(|status| Voters {
        count: status.configuration().voters.len(),
        model: status.fault_model(),
    });
    Change::Made { node, voters }
}
