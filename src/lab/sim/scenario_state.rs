//! Progress of a scenario in a simulation.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kvraft_chaos::FaultId;
use kvraft_scenario::action::AdminStep;
use kvraft_scenario::{Finding, Scenario, StepScheduler, Timeline};
use kvraft_types::{Instant, LogIndex, NodeId};

/// Scenario in progress.
#[derive(Debug)]
pub struct SimScenarioRunner {
    pub(crate) scenario: Arc<Scenario>,
    pub(crate) scheduler: StepScheduler,
    pub(crate) timeline: Timeline,
    /// Time at which the cluster was ready and the scenario began.
    pub(crate) began: Option<Instant>,
    /// Time of the latest step or end of a fault. The cluster may not be ready right after it.
    pub(crate) touched: Instant,
    /// Number of faults started so far.
    pub(crate) faults: u64,
    /// Indexes of the stopped nodes.
    pub(crate) stopped: BTreeSet<usize>,
    /// Operators' steps that have begun and are not complete.
    pub(crate) pending_steps: Vec<PendingStep>,
    /// Steps `node restart` that have nodes left.
    pub(crate) restarts: Vec<RollingRestart>,
    /// Time of the latest reading of the commit index, its result, and the result before it.
    pub(crate) commit_samples: (Instant, LogIndex, LogIndex),
    /// Time at which a fault next changes by itself, in milliseconds of simulated time.
    pub(crate) changes_at: Option<u64>,
    /// Number of clock jumps made, by node index and fault. A node without an entry has a correct
    /// clock.
    pub(crate) jumps: BTreeMap<usize, BTreeMap<FaultId, u64>>,
    /// Number of kills by each crash loop.
    pub(crate) kills: BTreeMap<FaultId, u64>,
    /// Indexes of the nodes that a CPU limit has paused, by fault.
    pub(crate) throttled: BTreeMap<FaultId, BTreeSet<usize>>,
    /// Start counters of the nodes when the faults were last applied.
    pub(crate) incarnations: Vec<u64>,
    pub(crate) findings: Vec<Finding>,
}

impl SimScenarioRunner {
    /// Prepares the run of a scenario.
    pub fn new(scenario: Arc<Scenario>) -> SimScenarioRunner {
        SimScenarioRunner {
            scheduler: StepScheduler::default(),
            timeline: Timeline::new(&scenario),
            scenario,
            began: None,
            touched: Instant::default(),
            faults: 0,
            stopped: BTreeSet::new(),
            pending_steps: Vec::new(),
            restarts: Vec::new(),
            commit_samples: (Instant::default(), LogIndex(0), LogIndex(0)),
            changes_at: None,
            jumps: BTreeMap::new(),
            kills: BTreeMap::new(),
            throttled: BTreeMap::new(),
            incarnations: Vec::new(),
            findings: Vec::new(),
        }
    }

    /// Records a change that may keep the cluster from being ready.
    pub(crate) fn touch(&mut self, now: Instant, since_the_beginning: Duration) {
        self.touched = now;
        self.timeline.is_ready(since_the_beginning, false);
    }

    /// Returns the results of the expectations.
    pub fn into_findings(self) -> Vec<Finding> {
        self.findings
    }
}

/// Step that may take several requests. Its selector was resolved when it began.
#[derive(Clone, Debug)]
pub struct PendingStep {
    pub(crate) step: AdminStep,
    /// Node that the step names or adds.
    pub(crate) node: Option<NodeId>,
    /// Leader when the step began.
    pub(crate) leader: Option<NodeId>,
    /// Time of the next request.
    pub(crate) due: Instant,
}

/// Restart of nodes, one after the other.
#[derive(Clone, Debug)]
pub struct RollingRestart {
    /// Indexes of the nodes that have not had their turn.
    pub(crate) waiting: Vec<usize>,
    /// Index of the node that must be ready again before the next turn.
    pub(crate) awaited: Option<usize>,
}
