//! The recovery of a cluster of this machine from the loss of its quorum.
//!
//! [`kvraft_supervisor::recover`] plans it and changes the files. A kvraft is then left down. An
//! etcd keeps only one voter, so the handle starts that one and replaces the others.

use std::collections::BTreeSet;
use std::time::Duration;

use super::member::add_node;
use super::restore::raise_survivor;
use super::{ClusterHandle, Kind};
use kvraft_control::SupervisorClient;
use kvraft_health::HealthReport;
use kvraft_replica::hosts::revision_jump::RevisionJump;
use kvraft_supervisor::failure::Failure;
use kvraft_supervisor::launch::{self, LaunchError, StartOptions};
use kvraft_supervisor::recover::etcd::ForcedRecovery;
use kvraft_supervisor::recover::{
    self, Comparison, RecoverError, Recovery, RecoveryPlan, RecoveryResult,
};
use kvraft_text::advice::{Advice, Command, Kvctl};
use kvraft_types::NodeId;

pub struct RecoveryRequest {
    pub survivors: BTreeSet<NodeId>,
    /// True to make every survivor a voter.
    pub keeps_voters: bool,
    pub jump: RevisionJump,
}

/// The facts by which an operator decides on a recovery.
pub struct Proposal {
    pub plan: RecoveryPlan,
    pub comparison: Comparison,
    pub kept: Kept,
    /// True if the log of a node that the recovery gives up can be saved as a backup.
    pub can_back_up_logs: bool,
}

/// The part of the chosen survivor's log that the cluster continues with.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kept {
    WholeLog,
    /// The entries that the survivor knows to be committed.
    CommittedEntries,
}

impl Proposal {
    /// Describes a recovery that appends a new configuration to the survivor's log.
    pub fn of_whole_log(plan: RecoveryPlan, comparison: Comparison) -> Proposal {
        Proposal { plan, comparison, kept: Kept::WholeLog, can_back_up_logs: true }
    }
}

pub struct PlannedRecovery<'a> {
    pub proposal: Proposal,
    pub change: RecoveryChange<'a>,
    /// The steps after the change, unless the operator starts the cluster and adds nodes.
    pub refill: Option<Refill<'a>>,
}

/// Change of the cluster's files. It holds the lock, so the cluster cannot be started meanwhile.
pub struct RecoveryChange<'a> {
    cluster: &'a ClusterHandle,
    method: Method,
}

enum Method {
    Append(Box<Recovery>),
    Force(Box<ForcedRecovery>, RevisionJump),
}

/// Start of the survivor, and addition of a new node for each other voter.
pub struct Refill<'a> {
    cluster: &'a ClusterHandle,
    survivor: NodeId,
    /// Number of nodes to add.
    pub nodes: usize,
}

pub struct Refilled {
    pub added: Vec<NodeId>,
    /// Commands that do the same with etcd's programs.
    pub commands: Vec<String>,
    /// Health afterwards. An alarm survives the recovery.
    pub health: HealthReport,
}

pub(crate) fn plan<'a>(
    cluster: &'a ClusterHandle,
    request: &RecoveryRequest,
) -> Result<PlannedRecovery<'a>, Failure> {
    let directory = cluster.existing_directory()?;
    let RecoveryRequest { survivors, keeps_voters, jump } = request;
    if !matches!(cluster.kind, Kind::LocalEtcd) {
        let planned = recover::plan(&directory, survivors, *keeps_voters);
        let (recovery, comparison) = planned.map_err(|error| failed(cluster, error))?;
        let recovery = recover::with_jump(recovery, *jump);
        let proposal = Proposal::of_whole_log(recovery.plan.clone(), comparison);
        let change = RecoveryChange { cluster, method: Method::Append(Box::new(recovery)) };
        return Ok(PlannedRecovery { proposal, change, refill: None });
    }
    if *keeps_voters {
        return Err(Failure::usage("etcd's --force-new-cluster keeps only one voter")
            .next("omit --keep-voters; new members take the places of the others"));
    }
    let planned = recover::etcd::plan(&directory, survivors);
    let (recovery, comparison) = planned.map_err(|error| failed(cluster, error))?;
    let plan = recovery.plan.clone();
    let refill = Refill { cluster, survivor: plan.chosen, nodes: plan.voters_before.len() - 1 };
    let kept = Kept::CommittedEntries;
    let proposal = Proposal { plan, comparison, kept, can_back_up_logs: false };
    let change = RecoveryChange { cluster, method: Method::Force(Box::new(recovery), *jump) };
    Ok(PlannedRecovery { proposal, change, refill: Some(refill) })
}

fn failed(cluster: &ClusterHandle, error: RecoverError) -> Failure {
    let runbook = match cluster.kind {
        Kind::LocalEtcd => "etcd-disasters",
        _ => "quorum-loss",
    };
    recovery_failure(&error, runbook, &cluster.selection.kvctl)
}

/// Adds the next step to the error of a recovery, whose instructions are in `runbook`.
pub fn recovery_failure(error: &RecoverError, runbook: &'static str, kvctl: &Kvctl) -> Failure {
    let failure = Failure::failed(error.to_string());
    match error {
        RecoverError::Running | RecoverError::NodeRuns { .. } => {
            failure.suggest("take it down (no quorum needed)", kvctl.command("cluster down"))
        }
        _ => failure.suggest("see the runbook", Command::runbook(runbook)),
    }
}

/// Returns the steps that remain of a recovery which must still add `missing` nodes.
pub fn finish_recovery(missing: usize, kvctl: &Kvctl) -> Advice {
    let additions = std::iter::repeat_n(kvctl.command("member add"), missing);
    Advice::new("finish the recovery", [kvctl.command("cluster up")].into_iter().chain(additions))
}

impl RecoveryChange<'_> {
    /// Gets what the later steps need from the operator. A prompt for a password must come before
    /// anything changes.
    pub fn prepare(&self) -> Result<(), Failure> {
        match self.method {
            Method::Append(_) => Ok(()),
            Method::Force(..) => self.cluster.login().map(drop),
        }
    }

    pub async fn carry_out(self) -> Result<RecoveryResult, Failure> {
        let done = match self.method {
            Method::Append(recovery) => recovery.carry_out(),
            Method::Force(recovery, RevisionJump::None) => recovery.carry_out(None),
            Method::Force(recovery, jump) => {
                let raised = raise_survivor(self.cluster, &recovery, jump).await?;
                recovery.carry_out(Some(&raised.data))
            }
        };
        done.map_err(|error| failed(self.cluster, error))
    }
}

impl Refill<'_> {
    /// Runs the steps. Each node has the time `timeout` to become ready.
    pub async fn run(&self, timeout: Duration) -> Result<Refilled, Failure> {
        let cluster = self.cluster;
        let started = self.start_survivor(timeout).await;
        let mut commands = cluster.report_start_commands([self.survivor]);
        let supervisor = started.map_err(|error| self.unfinished(error.into(), 0))?;
        cluster
            .operator
            .note("in production, remove --force-new-cluster before this member restarts");
        let mut added = Vec::new();
        while added.len() < self.nodes {
            let joined = add_node(cluster, &supervisor, None, None, false, timeout).await;
            let joined = joined.map_err(|error| self.unfinished(error, added.len()))?;
            added.push(joined.node);
            commands.extend(joined.commands);
        }
        Ok(Refilled { added, commands, health: supervisor.status().await?.health })
    }

    async fn start_survivor(&self, timeout: Duration) -> Result<SupervisorClient, LaunchError> {
        let activity = format!("starting node {} as a new cluster", self.survivor);
        let _progress = self.cluster.operator.begin(&activity);
        let supervisor =
            launch::start(&self.cluster.directory()?, &StartOptions::default()).await?;
        launch::wait_for(&supervisor, timeout, launch::has_started).await?;
        Ok(supervisor)
    }

    fn unfinished(&self, failure: Failure, added: usize) -> Failure {
        failure.next(finish_recovery(self.nodes - added, &self.cluster.selection.kvctl))
    }
}
