//! The restarts of an upgrade, one member at a time.

use std::time::Duration;

use serde::Serialize;
use tokio::time::Instant;

use super::precondition::Precondition;
use crate::nodes::list;
use crate::{ClusterHandle, etcd_commands, restart, save_engine};
use kvraft_config::etcd::{EtcdSettings, Version};
use kvraft_control::{ClusterStatus, State};
use kvraft_supervisor::failure::{Exit, Failure};
use kvraft_supervisor::launch;
use kvraft_supervisor::rolling_restart::{self, RestartOptions};
use kvraft_types::NodeId;

/// Member that is to change.
#[derive(Clone)]
pub struct Target {
    pub node: NodeId,
    /// Settings to which the member returns if the new ones fail.
    pub old: EtcdSettings,
    pub new: EtcdSettings,
    /// Versions of the two programs.
    pub from: String,
    pub to: String,
}

/// Member that has changed.
#[derive(Serialize)]
pub struct Step {
    pub node: NodeId,
    pub from: String,
    pub to: String,
    pub seconds: f64,
    /// etcd's new command line.
    pub command: Option<String>,
}

pub struct Rollout<'a> {
    cluster: &'a ClusterHandle,
    pending: Vec<Target>,
    /// Maximum number of steps.
    limit: usize,
    timeout: Duration,
    pub done: Vec<Step>,
    /// Reason why the upgrade has stopped.
    pub failure: Option<Failure>,
}

impl<'a> Rollout<'a> {
    pub(super) fn new(
        cluster: &'a ClusterHandle,
        pending: Vec<Target>,
        limit: usize,
        timeout: Duration,
    ) -> Rollout<'a> {
        Rollout { cluster, pending, limit, timeout, done: Vec::new(), failure: None }
    }

    /// Returns the time for which one step may wait: before its restart, for the node, and for the
    /// cluster.
    pub fn longest_step(&self) -> Duration {
        3 * self.timeout
    }

    pub fn is_over(&self) -> bool {
        self.pending.is_empty() || self.done.len() >= self.limit || self.failure.is_some()
    }

    pub fn remaining(&self) -> Vec<NodeId> {
        self.pending.iter().map(|target| target.node).collect()
    }

    /// Returns what etcd demands before the remaining steps.
    pub fn preconditions(&self) -> Vec<Precondition> {
        let mut all = Vec::new();
        for Target { from, to, .. } in &self.pending {
            let Some((from, to)) = Version::parse(from).zip(Version::parse(to)) else { continue };
            let mut own = Precondition::of(from, to);
            own.retain(|precondition| !all.contains(precondition));
            all.extend(own);
        }
        all
    }

    /// Returns the number of steps, done or not.
    pub fn steps(&self) -> usize {
        self.limit.min(self.done.len() + self.pending.len())
    }

    /// Changes the next member. Returns `None` if that has failed.
    pub async fn advance(&mut self) -> Option<&Step> {
        match self.change_next().await {
            Ok(step) => {
                self.pending.retain(|target| target.node != step.node);
                self.done.push(step);
                self.done.last()
            }
            Err(failure) => {
                self.failure = Some(failure);
                None
            }
        }
    }

    async fn change_next(&self) -> Result<Step, Failure> {
        let began = Instant::now();
        let order = rolling_restart::order(&self.wait_for_all_members().await?);
        let next = order.iter().find_map(|node| self.pending.iter().find(|it| it.node == *node));
        let Some(Target { node, old, new, from, to }) = next.cloned() else {
            let nodes = list(self.remaining());
            return Err(Failure::failed(format!("node {nodes} has stopped during the upgrade")));
        };
        if let Err(cause) = self.restart_with(node, &new).await {
            return Err(self.roll_back(node, &old, cause).await);
        }
        let command = etcd_commands::start_of(self.cluster, node);
        Ok(Step { node, from, to, seconds: began.elapsed().as_secs_f64(), command })
    }

    /// Restarts `node` with its `old` settings, and adds the result to the failure of the new ones.
    async fn roll_back(&self, node: NodeId, old: &EtcdSettings, cause: Failure) -> Failure {
        let mut failure = cause.with_context("the upgrade has stopped");
        failure.exit = Exit::Failed;
        let missed = self.preconditions().into_iter().find(|needed| needed.may_explain_a_crash());
        failure.hints.extend(missed.map(|missed| missed.to_string().into()));
        let outcome = match self.restart_with(node, old).await {
            Ok(()) => format!("node {node} runs again, with its old program and flags"),
            Err(again) => format!("its old program and flags fail too: {again}"),
        };
        let log = self.cluster.selection.kvctl.command("cluster logs").option("--node", node);
        failure.next(outcome).suggest("check its log", log)
    }

    /// Waits until the cluster can spare a member. Another one may have failed since the last step.
    async fn wait_for_all_members(&self) -> Result<ClusterStatus, Failure> {
        let supervisor = self.cluster.supervisor().await?;
        let status = launch::wait_for(&supervisor, self.timeout, launch::has_started).await?;
        match first_down(self.cluster, &status) {
            Some(down) => Err(down.with_context("the upgrade has stopped")),
            None => Ok(status),
        }
    }

    async fn restart_with(&self, node: NodeId, own: &EtcdSettings) -> Result<(), Failure> {
        let directory = self.cluster.directory()?;
        let supervisor = self.cluster.supervisor().await?;
        let members = Vec::from_iter(supervisor.status().await?.nodes.iter().map(|it| it.node));
        let change_settings = || {
            let mut settings = EtcdSettings::read(directory.path())?;
            settings.set_member(node, own, &members);
            save_engine(&directory, &settings.into())
        };
        // The plan has checked the quorum, and nothing may prevent a rollback.
        let options = RestartOptions { timeout: self.timeout, yes: true };
        restart::restart(self.cluster, &supervisor, node, options, change_settings).await
    }
}

/// Returns the failure for a member that is down, if there is one.
pub fn first_down(cluster: &ClusterHandle, status: &ClusterStatus) -> Option<Failure> {
    let is_down = |state: State| !matches!(state, State::Running | State::Starting);
    let down = status.nodes.iter().find(|node| is_down(node.state))?;
    let failure = Failure::failed(format!("node {} is {}", down.node, down.state))
        .suggest("an upgrade needs every member", cluster.selection.kvctl.command("cluster status"))
        .next("start or remove that node first");
    Some(failure)
}
