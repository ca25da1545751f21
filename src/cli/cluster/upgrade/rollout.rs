//! The restarts of an upgrade, one member at a time.

use std::time::Duration;

use serde::Serialize;
use tokio::time::Instant;

use crate::cluster::restart::still_leads;
use crate::cluster::{self, engine_options};
use crate::failure::{Exit, Failure};
use crate::{Global, connection, etcd_commands, etcd_token, output};
use kvraft_config::etcd::EtcdSettings;
use kvraft_control::ClusterStatus;
use kvraft_supervisor::launch;
use kvraft_supervisor::rolling_restart::{self, RestartOptions};
use kvraft_types::NodeId;

/// Member that is to change.
#[derive(Clone)]
pub struct Target {
    pub node: NodeId,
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
    from: String,
    to: String,
    pub seconds: f64,
    /// etcd's new command line.
    pub command: Option<String>,
}

impl Step {
    pub fn describe(&self) -> String {
        let Step { node, from, to, .. } = self;
        match from == to {
            true => format!("node {node} restarted with etcd {to}"),
            false => format!("node {node} went from etcd {from} to {to}"),
        }
    }
}

pub struct Rollout<'a> {
    pub global: &'a Global,
    pending: Vec<Target>,
    /// Maximum number of steps.
    limit: usize,
    timeout: Duration,
    pub done: Vec<Step>,
    /// Reason why the upgrade has stopped.
    pub failure: Option<Failure>,
}

impl<'a> Rollout<'a> {
    pub fn new(
        global: &'a Global,
        pending: Vec<Target>,
        limit: usize,
        timeout: Duration,
    ) -> Rollout<'a> {
        Rollout { global, pending, limit, timeout, done: Vec::new(), failure: None }
    }

    pub fn is_over(&self) -> bool {
        self.pending.is_empty() || self.done.len() >= self.limit || self.failure.is_some()
    }

    pub fn remaining(&self) -> Vec<NodeId> {
        self.pending.iter().map(|target| target.node).collect()
    }

    pub fn summary(&self) -> String {
        let all = self.limit.min(self.done.len() + self.pending.len());
        format!("upgrading: {} of {all} members done", self.done.len())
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
        let Target { node, old, new, from, to } = next.cloned().ok_or_else(|| {
            let nodes = output::format_ids(&self.remaining());
            Failure::failed(format!("node {nodes} has stopped during the upgrade"))
        })?;
        if let Err(failure) = self.restart_with(node, &new).await {
            let failure = Failure { exit: Exit::Failed, ..failure };
            let outcome = match self.restart_with(node, &old).await {
                Ok(()) => format!("node {node} runs again, with its old program and flags"),
                Err(again) => format!("its old program and flags fail too: {}", again.message),
            };
            let flag = self.global.flag();
            let log = format!("check its log: kvctl{flag} cluster logs --node {node}");
            return Err(failure.with_context("the upgrade has stopped").next(outcome).next(log));
        }
        let command = etcd_commands::start_of(&connection::directory(self.global)?, node);
        Ok(Step { node, from, to, seconds: began.elapsed().as_secs_f64(), command })
    }

    /// Waits until the cluster can spare a member. Another one may have failed since the last step.
    async fn wait_for_all_members(&self) -> Result<ClusterStatus, Failure> {
        let supervisor = cluster::supervisor(self.global).await?;
        let report = launch::wait_for(&supervisor, self.timeout, launch::has_started).await?;
        super::check_all_run(self.global, &report.status, "the upgrade has stopped")?;
        Ok(report.status)
    }

    async fn restart_with(&self, node: NodeId, own: &EtcdSettings) -> Result<(), Failure> {
        let directory = connection::directory(self.global)?;
        let supervisor = cluster::supervisor(self.global).await?;
        let members = Vec::from_iter(supervisor.status().await?.nodes.iter().map(|it| it.node));
        // Without a token, the leader restarts without a transfer.
        let _token = etcd_token::lend(self.global, &supervisor).await;
        let mut settings = EtcdSettings::read(directory.path())?;
        settings.set_member(node, own, &members);
        engine_options::replace(&directory, settings)?;
        // The command has checked the quorum, and nothing may prevent a rollback.
        let options = RestartOptions { timeout: self.timeout, yes: true };
        Ok(rolling_restart::restart(&supervisor, node, options, still_leads(node)).await?)
    }
}
