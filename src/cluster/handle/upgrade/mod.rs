//! An upgrade: the members get another program or other flags, one after the other.

mod precondition;
mod rollout;
mod running;

use std::path::PathBuf;
use std::time::Duration;

use self::rollout::{Target, first_down};
use super::ClusterHandle;
use super::etcd_program::{check_program, find_program};
use kvraft_config::ClusterConfig;
use kvraft_config::etcd::{EtcdSettings, flag_name};
use kvraft_control::ClusterStatus;
use kvraft_core_api::roster::{Absence, Change};
use kvraft_supervisor::engine::Feature;
use kvraft_supervisor::failure::Failure;
use kvraft_supervisor::launch;
use kvraft_text::advice::Command;
use kvraft_types::NodeId;

pub use precondition::Precondition;
pub use rollout::{Rollout, Step};

pub struct UpgradeRequest {
    /// New program. `None` keeps that of each member.
    pub binary: Option<PathBuf>,
    /// Flags to add or replace.
    pub flags: Vec<String>,
    pub dropped_flags: Vec<String>,
    /// Nodes to change. Empty for all.
    pub nodes: Vec<NodeId>,
    /// Number of members after which to stop.
    pub stop_after: Option<usize>,
    /// Time limit for each member to become ready again.
    pub timeout: Duration,
    /// True to proceed even if a protected cluster loses its quorum.
    pub may_lose_quorum: bool,
}

pub(crate) async fn plan<'a>(
    cluster: &'a ClusterHandle,
    request: &UpgradeRequest,
) -> Result<Rollout<'a>, Failure> {
    let supervisor = cluster.supervisor().await?;
    let supported = cluster.engine().require(Feature::ProgramPerNode, "this command");
    supported.map_err(|error| {
        Failure::usage(error.to_string())
            .suggest("to upgrade kvraft, see", Command::runbook("upgrade"))
    })?;
    check_members(cluster, request, &supervisor.status().await?)?;
    let status = launch::wait_for(&supervisor, request.timeout, launch::has_started).await?;
    let targets = targets(cluster, request, &status).await?;
    Ok(Rollout::new(cluster, targets, request.stop_after.unwrap_or(usize::MAX), request.timeout))
}

/// Refuses unknown nodes, and a cluster that might lose its quorum with one more member.
fn check_members(
    cluster: &ClusterHandle,
    request: &UpgradeRequest,
    status: &ClusterStatus,
) -> Result<(), Failure> {
    if let Some(unknown) = request.nodes.iter().find(|node| status.node(**node).is_none()) {
        return Err(Failure::usage(format!("there is no node {unknown}")));
    }
    if let Some(down) = first_down(cluster, status) {
        return Err(down.with_context("nothing was changed"));
    }
    let config = ClusterConfig::read(&cluster.directory()?.cluster_toml())?;
    let roster = status.roster().after_return(Absence::is_passing);
    let has_spare = status.nodes.iter().all(|state| roster.survives([Change::Lose(state.node)]));
    if config.protected && !has_spare && !request.may_lose_quorum {
        let why = "nothing was changed: each restart costs this protected cluster its quorum";
        return Err(Failure::failed(why).next("pass --yes to proceed"));
    }
    Ok(())
}

/// Returns the members that lack the requested program or flags, now or after their next start.
async fn targets(
    cluster: &ClusterHandle,
    request: &UpgradeRequest,
    status: &ClusterStatus,
) -> Result<Vec<Target>, Failure> {
    let binary = request.binary.as_deref().map(|given| find_program(Some(given))).transpose()?;
    let current = EtcdSettings::read(&status.directory)?;
    let replaced = request.flags.iter().chain(&request.dropped_flags);
    let replaced: Vec<_> = replaced.map(|flag| flag_name(flag)).collect();
    let mut targets = Vec::new();
    for state in &status.nodes {
        let node = state.node;
        if !request.nodes.is_empty() && !request.nodes.contains(&node) {
            continue;
        }
        let saved = current.of_member(node);
        let mut flags = saved.flags.clone();
        flags.retain(|it| request.flags.contains(it) || !replaced.contains(&flag_name(it)));
        flags.extend(request.flags.iter().filter(|it| !saved.flags.contains(it)).cloned());
        let new = EtcdSettings::new(binary.clone().unwrap_or(saved.binary.clone()), flags);
        new.check_flags().map_err(Failure::usage)?;
        let to = check_program(&new).await?;
        let build = state.report.as_ref().map_or("", |report| &report.build);
        let from = build.rsplit(' ').next().unwrap_or_default().to_owned();
        let running = running::settings_of(cluster, node);
        // A package manager replaces the program under its old name, so the versions count too.
        if running.as_ref() != Some(&new) || saved != new || from != to {
            let old = running.unwrap_or(saved);
            targets.push(Target { node, old, new, from, to });
        }
    }
    Ok(targets)
}
