//! Counters in which the nodes report the rare paths that they have taken.

use std::collections::BTreeMap;

use super::check::{TrialCheck, Unmet};
use super::disturbances::{Disturbances, TimedFault};
use kvraft_chaos::FaultKind;
use kvraft_control::ClusterStatus;
use kvraft_health::{HealthReport, RarePaths};
use kvraft_types::NodeId;

pub(crate) const SOUND_NODES: &str = "sound nodes";

/// Counters of each process that a run has seen. They end with their process, so the sums are lower
/// bounds.
#[derive(Clone, Debug, Default)]
pub(crate) struct NodeCounters {
    /// Values at the first report, which do not belong to the run.
    before: Option<Vec<RarePaths>>,
    by_process: BTreeMap<(NodeId, u32), RarePaths>,
    /// Time at which each node was first seen to repair its files.
    first_repairs: BTreeMap<NodeId, u64>,
}

impl NodeCounters {
    pub fn record(&mut self, status: &ClusterStatus, health: &HealthReport, now: u64) {
        for (node, paths) in &health.rare_paths {
            if let Some(report) = status.node(*node).and_then(|state| state.report.as_ref()) {
                self.by_process.insert((*node, report.pid), *paths);
            }
            if paths.repairs > 0 {
                self.first_repairs.entry(*node).or_insert(now);
            }
        }
        self.before.get_or_insert_with(|| self.by_process.values().copied().collect());
    }

    /// Returns a failed check if a node has seen harm that no fault explains. Nodes repair such
    /// harm or ward it off, so clients rarely notice it.
    pub fn check_soundness(&self, seen: &Disturbances) -> Option<TrialCheck> {
        let why = self.unexplained_damage(seen).or_else(|| self.unexplained_rejection(seen))?;
        let why = format!("{why}, and no fault explains that");
        Some(TrialCheck::new(SOUND_NODES, Err(Unmet::Broken(why))))
    }

    fn unexplained_damage(&self, seen: &Disturbances) -> Option<String> {
        use FaultKind::{Corrupt, DiskReadErrors, DiskSyncError, DiskWriteErrors};
        let harms = |kind: &FaultKind| {
            matches!(kind, Corrupt | DiskReadErrors | DiskSyncError | DiskWriteErrors)
        };
        let (node, time) = self.first_repairs.iter().find(|(node, time)| {
            !seen.faults.values().any(|TimedFault { fault, period }| {
                period.start <= **time
                    && fault.nodes.contains(node)
                    && fault.spec.kinds().iter().any(harms)
            })
        })?;
        Some(format!("node {node} found its files damaged at {:.1} s", *time as f64 / 1e9))
    }

    fn unexplained_rejection(&self, seen: &Disturbances) -> Option<String> {
        if seen.faults.values().any(|timed| timed.fault.spec.kinds().contains(&FaultKind::Liar)) {
            return None;
        }
        let ((node, _), _) =
            self.by_process.iter().find(|(_, paths)| paths.rejected_messages > 0)?;
        Some(format!("node {node} received a message that no correct node sends"))
    }

    pub fn sum(&self, counter: fn(&RarePaths) -> u64) -> u64 {
        let before = self.before.iter().flatten().map(counter).sum();
        self.by_process.values().map(counter).sum::<u64>().saturating_sub(before)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_chaos::catalog::Corruption;
    use kvraft_chaos::{ClusterView, FaultId, FaultSpec, Injection, NodeFault, NodeSelector};
    use kvraft_core_api::FaultModel;

    fn corruption(node: NodeId, start: u64) -> Disturbances {
        let view = ClusterView { all: (1..=3).map(NodeId).collect(), ..ClusterView::default() };
        let fault = NodeFault::Corrupt(Corruption::default());
        let spec = FaultSpec::Node { nodes: vec![NodeSelector::Node(node)], fault };
        let by = String::new();
        let injection = Injection::new(spec, by);
        let fault = injection.start(FaultId(1), &view, FaultModel::Crash, 0).unwrap();
        let faults = [(FaultId(1), TimedFault { fault, period: start..start + 1 })].into();
        Disturbances { faults, ..Disturbances::default() }
    }

    #[test]
    fn only_an_earlier_fault_of_the_same_node_explains_its_repair() {
        let first_repairs = [(NodeId(1), 10)].into();
        let counters = NodeCounters { first_repairs, ..NodeCounters::default() };
        let fails =
            |node, start| counters.check_soundness(&corruption(NodeId(node), start)).is_some();
        assert_eq!([fails(1, 5), fails(2, 5), fails(1, 15)], [false, true, true]);
    }

    #[test]
    fn damage_does_not_explain_an_invalid_message() {
        let paths = RarePaths { rejected_messages: 1, ..RarePaths::default() };
        let by_process = [((NodeId(2), 7), paths)].into();
        let counters = NodeCounters { by_process, ..NodeCounters::default() };
        let check = counters.check_soundness(&corruption(NodeId(2), 0)).unwrap();
        assert!(check.detail.starts_with("node 2 received a message"), "{}", check.detail);
    }
}
