//! The restarts of an upgrade, one member at a time.

use std::time::Duration;

use serde::Serialize;
use tokio::time::Instant;

use super::precondition::Precondition;
use crate::error::{DownMember, UpgradeError};
use crate::{ClusterHandle, HandleError, etcd_commands, restart, save_engine};
use kvraft_config::etcd::{EtcdSettings, Version};
use kvraft_control::{ClusterStatus, State};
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
    pub failure: Option<HandleError>,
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

    async fn change_next(&self) -> Result<Step, HandleError> {
        let began = Instant::now();
        let order = rolling_restart::order(&self.wait_for_all_members().await?);
        let next = order.iter().find_map(|node| self.pending.iter().find(|it| it.node == *node));
        let Target { node, old, new, from, to } =
            next.cloned().ok_or_else(|| UpgradeError::Stopped(self.remaining()))?;
        if let Err(cause) = self.restart_with(node, &new).await {
            return Err(HandleError::from(UpgradeError::NotBack {
                cluster: self.cluster.selection.clone(),
                node,
                cause: Box::new(cause),
                explanation: self
                    .preconditions()
                    .into_iter()
                    .find(|it| it.may_explain_a_crash())
                    .map(|it| it.to_string()),
                rollback: self.restart_with(node, &old).await.map_err(Box::new),
            }));
        }
        let command = etcd_commands::start_of(self.cluster, node);
        Ok(Step { node, from, to, seconds: began.elapsed().as_secs_f64(), command })
    }

    /// Waits until the cluster can spare a member. Another one may have failed since the last step.
    async fn wait_for_all_members(&self) -> Result<ClusterStatus, HandleError> {
        let supervisor = self.cluster.supervisor().await?;
        let status = launch::wait_for(&supervisor, self.timeout, launch::has_started).await?;
        match first_down(self.cluster, &status) {
            Some(down) => Err(UpgradeError::DownMeanwhile(down).into()),
            None => Ok(status),
        }
    }

    async fn restart_with(&self, node: NodeId, own: &EtcdSettings) -> Result<(), HandleError> {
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

pub fn first_down(cluster: &ClusterHandle, status: &ClusterStatus) -> Option<DownMember> {
    let is_down = |state: State| !matches!(state, State::Running | State::Starting);
    let down = status.nodes.iter().find(|node| is_down(node.state))?;
    Some(DownMember { cluster: cluster.selection.clone(), node: down.node, state: down.state })
}
