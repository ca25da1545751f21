//! The nemesis as the source of an experiment's faults.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::admin_kinds::AdminFaultKind;
use super::forced_snapshots::ForcedSnapshots;
use super::plan::NemesisPlan;
use super::sequences::{self, Voters};
use super::source::{Nemesis, Permissions};
use crate::etcd_workloads::groups::Compaction;
use crate::experiment::cluster::{RunningCluster, cluster_config};
use crate::experiment::{ExperimentError, FaultLog, Faults, TimedMessage};
use crate::exposure::Untested;
use crate::healing::check_healing;
use crate::history_handle::HistoryHandle;
use crate::maintenance::SNAPSHOT_TIMEOUT;
use crate::step_runner::{RunnerOptions, StepRunner};
use crate::wording::counted;
use kvraft_chaos::catalog::RandomFault;
use kvraft_chaos::scenario::AdminAction;
use kvraft_config::Address;
use kvraft_control::{ClusterStatus, ControlError, State};
use kvraft_types::Random;

const OMISSION_PROBABILITY: f64 = 0.3;

/// Time for which one poll runs steps. A sequence cannot wait for an experiment's next poll.
const POLL_TIME: Duration = Duration::from_millis(50);
const STEP_INTERVAL: Duration = Duration::from_millis(5);
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// Kinds of faults that a nemesis may inject.
#[derive(Default)]
pub struct Selection {
    pub kinds: Vec<&'static RandomFault>,
    pub admin_kinds: Vec<AdminFaultKind>,
    /// True to add aimed sequences. These know only the kinds of the catalog.
    pub is_aimed: bool,
    /// True if the cluster exists only for this run, so that sequences may fill its logs.
    pub owns_cluster: bool,
    /// Kinds that are left out, although the user did not exclude them.
    pub omitted: Vec<Untested>,
}

impl Selection {
    /// Returns the number of added voters that may be left at the end.
    pub fn joins(&self) -> u64 {
        self.admin_kinds.contains(&AdminFaultKind::Member).into()
    }

    /// Allows a workload to compact if the faults do.
    pub fn compaction(&self) -> Compaction {
        match self.admin_kinds.contains(&AdminFaultKind::Compact) {
            true => Compaction::Allowed,
            false => Compaction::Never,
        }
    }

    pub fn omit(&mut self, name: &str, why: &str) {
        self.omitted.push(Untested { name: name.to_owned(), why: why.to_owned() });
    }

    /// Leaves out some of the kinds that no sequence uses, so that the others occur more often.
    pub fn leave_out_some(&mut self, random: &mut Random) {
        for kind in std::mem::take(&mut self.kinds) {
            if sequences::KINDS.contains(&kind.name) || !random.chance(OMISSION_PROBABILITY) {
                self.kinds.push(kind);
            } else {
                self.omit(kind.name, "needs another seed");
            }
        }
    }

    pub fn names(&self) -> Vec<String> {
        let admin_names = self.admin_kinds.iter().map(|kind| kind.name());
        self.kinds.iter().map(|kind| kind.name).chain(admin_names).map(String::from).collect()
    }
}

pub struct RandomFaultOptions {
    pub seed: u64,
    pub selection: Selection,
    /// Time for which faults begin.
    pub duration: Duration,
    /// Allows faults that take away the majority of a protected cluster.
    pub yes: bool,
}

/// Random faults in progress.
pub struct RandomFaults {
    nemesis: Nemesis,
    runner: StepRunner,
    options: RandomFaultOptions,
    supervisor: Address,
    clock: HistoryHandle,
    forced_snapshots: Option<ForcedSnapshots>,
}

impl RandomFaults {
    /// Must run on a `LocalSet`.
    pub async fn start(
        cluster: &RunningCluster,
        options: RandomFaultOptions,
        clock: &HistoryHandle,
    ) -> Result<RandomFaults, ControlError> {
        let RandomFaultOptions { seed, ref selection, yes, .. } = options;
        let members: Vec<_> = cluster.nodes.iter().map(|endpoints| endpoints.node).collect();
        let config = cluster_config(&cluster.status);
        let is_allowed = yes || config.as_ref().is_some_and(|config| !config.protected);
        let mut plan = NemesisPlan::new(seed, &selection.kinds, &members)
            .with_timings(&config.map(|config| config.timings).unwrap_or_default())
            .with_admin_kinds(&selection.admin_kinds);
        if is_allowed && selection.is_aimed && cluster.can_aim_faults() {
            plan = plan.with_sequences();
        }
        let may_burst = selection.owns_cluster;
        let may_discard_logs =
            is_allowed && !selection.kinds.is_empty() && cluster.can_force_snapshots();
        let owner = format!("verify, seed {seed}");
        let runner =
            RunnerOptions { owner, yes, look_interval: LOOK_INTERVAL, ..Default::default() };
        Ok(RandomFaults {
            nemesis: Nemesis::new(plan, Permissions { may_burst, may_discard_logs }),
            runner: StepRunner::start(cluster, &[], runner, clock).await?,
            options,
            supervisor: cluster.supervisor.clone(),
            clock: clock.clone(),
            forced_snapshots: may_discard_logs.then(ForcedSnapshots::default),
        })
    }

    async fn advance(&mut self) -> Result<(), ControlError> {
        self.runner.poll().await?;
        let now = self.runner.elapsed();
        if self.runner.is_idle() {
            let voters = voters(self.runner.status());
            let steps = self.nemesis.next_steps(now, self.clock.progress().writes, voters);
            self.runner.continue_with(steps);
        }
        if let Some(snapshots) = &mut self.forced_snapshots
            && snapshots.is_due(now, self.runner.status())
        {
            self.runner.begin_request(AdminAction::DiscardLogs, None, SNAPSHOT_TIMEOUT)?;
        }
        Ok(())
    }
}

/// Returns `None` if there is no leader, or if a node is about to return.
fn voters(status: &ClusterStatus) -> Option<Voters> {
    let leader = status.leader?;
    let runs = |id| status.node(id).is_some_and(|node| node.state == State::Running);
    let followers = status.view().voters.into_iter().filter(|id| *id != leader && runs(*id));
    let is_starting = status.nodes.iter().any(|node| node.state == State::Starting);
    (!is_starting).then(|| Voters { leader, followers: followers.collect() })
}

impl Faults for RandomFaults {
    async fn poll(&mut self) -> Result<Vec<TimedMessage>, ExperimentError> {
        let end = Instant::now() + POLL_TIME;
        // After a failure, the next poll tries again. The watchdog replaces a lost supervisor.
        while Instant::now() < end && !self.is_over() && self.advance().await.is_ok() {
            sleep(STEP_INTERVAL).await;
        }
        // The line of progress shows the faults.
        self.runner.take_messages();
        Ok(Vec::new())
    }

    fn is_over(&self) -> bool {
        self.clock.elapsed() >= self.options.duration
    }

    fn summary(&self) -> Option<String> {
        let now = self.clock.now();
        let requests = self.runner.named_requests();
        let all = self.runner.injected_faults().iter().chain(&requests);
        let begun = all.filter(|fault| fault.refused.is_none());
        let active = begun.clone().filter(|fault| fault.ended >= now);
        let active = Vec::from_iter(active.map(|fault| &*fault.what)).join(" and ");
        let separator = if active.is_empty() { "" } else { ", now " };
        Some(format!("{}{separator}{active}", counted(begun.count() as u64, "fault")))
    }

    async fn heal(&mut self) {
        // `log` tries again, and reports a failure.
        let _ = self.runner.end().await;
    }

    async fn log(&mut self) -> FaultLog {
        let healed = self.runner.end().await;
        let Selection { kinds, admin_kinds, .. } = &self.options.selection;
        let kinds = kinds.iter().map(|kind| (kind.name, kind.min_nodes));
        FaultLog {
            allowed: self.options.selection.names(),
            requested: kinds.chain(admin_kinds.iter().map(|kind| (kind.name(), 1))).collect(),
            omitted: self.options.selection.omitted.clone(),
            healing: Some(check_healing(healed, &self.supervisor).await),
            ..self.runner.log()
        }
    }
}
