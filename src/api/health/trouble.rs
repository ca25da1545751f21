//! The problem of one node, in the words that the diagnosis and the dashboards share.

use strum::{IntoStaticStr, VariantArray};

use crate::{HealthReport, ProblemKind};
use kvraft_core_api::roster::Absence;
use kvraft_types::NodeId;

/// Problem of a node. A diagnosis lists the problems in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "kebab-case")]
pub enum Trouble {
    CutOff,
    CutOffFromLeader,
    Down,
    Paused,
    Silent,
    Starting,
    Repairing,
    DiskFull,
    Stalled,
    Slow,
    StateDiffers,
    OverQuota,
    OutOfMemory,
    Overloaded,
    Failing,
    WithoutLeader,
    Behind,
}

impl Trouble {
    /// Returns the word that metrics use for a node with this problem, or with none.
    pub fn label(trouble: Option<Trouble>) -> &'static str {
        trouble.map_or("healthy", Into::into)
    }
}

impl HealthReport {
    /// Returns the problem that the state of `node` shows. Only the list of the injected faults can
    /// tell that a node is cut off.
    pub fn trouble_of(&self, node: NodeId, lacks_leader: bool) -> Option<Trouble> {
        let problem = self.problems.iter().find(|problem| problem.nodes.contains(&node));
        Some(match self.absence_of(node) {
            Some(Absence::Down) => Trouble::Down,
            Some(Absence::Paused) => Trouble::Paused,
            Some(Absence::Silent) => Trouble::Silent,
            Some(Absence::Starting) => Trouble::Starting,
            Some(Absence::Repairing) => Trouble::Repairing,
            _ => match problem?.kind {
                ProblemKind::DiskFull => Trouble::DiskFull,
                ProblemKind::Stalled => Trouble::Stalled,
                ProblemKind::Slow => Trouble::Slow,
                ProblemKind::StatesDiffer => Trouble::StateDiffers,
                ProblemKind::OverQuota => Trouble::OverQuota,
                ProblemKind::OutOfMemory => Trouble::OutOfMemory,
                ProblemKind::Overloaded => Trouble::Overloaded,
                ProblemKind::Failing => Trouble::Failing,
                _ if lacks_leader => Trouble::WithoutLeader,
                _ => Trouble::Behind,
            },
        })
    }
}
