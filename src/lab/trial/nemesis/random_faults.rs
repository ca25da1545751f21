//! The nemesis as the source of an experiment's faults.

use std::time::Duration;

use tokio::task::JoinSet;

use super::admin_faults::AdminFaultKind;
use super::plan::NemesisPlan;
use super::{Nemesis, forced_snapshots, sequences};
use crate::etcd_workloads::groups::Compaction;
use crate::experiment::cluster::{RunningCluster, cluster_config};
use crate::experiment::{ExperimentError, FaultLog, Faults};
use crate::exposure::Untested;
use crate::healing::check_healing;
use crate::history_handle::HistoryHandle;
use crate::scenario_runner::TimedMessage;
use crate::wording::counted;
use kvraft_chaos::catalog::RandomFault;
use kvraft_config::Address;
use kvraft_types::Random;

const OMISSION_PROBABILITY: f64 = 0.3;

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
    pub nemesis: Nemesis,
    options: RandomFaultOptions,
    supervisor: Address,
    clock: HistoryHandle,
    forced_snapshots: JoinSet<()>,
}

impl RandomFaults {
    /// Starts the nemesis. Must run on a `LocalSet`.
    pub fn start(
        cluster: &RunningCluster,
        options: RandomFaultOptions,
        clock: &HistoryHandle,
    ) -> RandomFaults {
        let RandomFaultOptions { seed, ref selection, yes, .. } = options;
        let members: Vec<_> = cluster.nodes.iter().map(|endpoints| endpoints.node).collect();
        let config = cluster_config(&cluster.status);
        let mut forced_snapshots = JoinSet::new();
        let is_allowed = yes || config.as_ref().is_some_and(|config| !config.protected);
        let mut plan = NemesisPlan::new(seed, &selection.kinds, &members)
            .with_timings(&config.map(|config| config.timings).unwrap_or_default())
            .with_admin_kinds(&selection.admin_kinds);
        if is_allowed && selection.is_aimed && cluster.can_aim_faults() {
            plan = plan.with_sequences(selection.owns_cluster);
        }
        let supervisor = cluster.supervisor.clone();
        let owner = format!("verify, seed {seed}");
        let credentials = cluster.credentials.clone();
        let nemesis = Nemesis::start(plan, &supervisor, owner, yes, clock, credentials);
        if is_allowed && !selection.kinds.is_empty() && cluster.can_force_snapshots() {
            forced_snapshots.spawn_local(forced_snapshots::run(nemesis.shared.clone()));
        }
        RandomFaults { nemesis, options, supervisor, clock: clock.clone(), forced_snapshots }
    }
}

impl Faults for RandomFaults {
    /// The nemesis acts in a task of its own.
    async fn poll(&mut self) -> Result<Vec<TimedMessage>, ExperimentError> {
        Ok(Vec::new())
    }

    fn is_over(&self) -> bool {
        self.clock.elapsed() >= self.options.duration
    }

    fn summary(&self) -> Option<String> {
        let (count, active) = self.nemesis.in_force();
        let separator = if active.is_empty() { "" } else { ", now " };
        Some(format!("{}{separator}{}", counted(count as u64, "fault"), active.join(" and ")))
    }

    async fn heal(&mut self) {
        self.forced_snapshots.abort_all();
        // `log` tries again, and reports a failure.
        let _ = self.nemesis.stop().await;
    }

    async fn log(&mut self) -> FaultLog {
        let healed = self.nemesis.stop().await;
        let Selection { kinds, admin_kinds, .. } = &self.options.selection;
        let kinds = kinds.iter().map(|kind| (kind.name, kind.min_nodes));
        FaultLog {
            allowed: self.options.selection.names(),
            requested: kinds.chain(admin_kinds.iter().map(|kind| (kind.name(), 1))).collect(),
            omitted: self.options.selection.omitted.clone(),
            injected: self.nemesis.injected_faults(),
            requests: self.nemesis.shared.requests.take(),
            leaders: self.nemesis.shared.leaders.take(),
            healing: Some(check_healing(healed, &self.supervisor).await),
            ..FaultLog::default()
        }
    }
}
