//! Progress of a scenario in a simulation.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kvraft_chaos::FaultId;
use kvraft_chaos::scenario::{AdminAction, Finding, Interpreter, Observation, Scenario};
use kvraft_types::{Instant, LogIndex, NodeId};

/// Maximum lag of a member that follows closely: it has applied what was committed this long ago.
pub(crate) const MAX_LAG: Duration = Duration::from_millis(200);

/// Scenario in progress.
#[derive(Debug)]
pub struct SimScenarioRunner {
    pub(crate) scenario: Arc<Scenario>,
    pub(crate) interpreter: Interpreter,
    /// Time at which the cluster was ready and the scenario began.
    pub(crate) began: Option<Instant>,
    /// Number of faults started so far.
    pub(crate) faults: u64,
    /// Number of nodes that steps have added.
    pub(crate) joins: u64,
    /// Indexes of the stopped nodes.
    pub(crate) stopped: BTreeSet<usize>,
    /// Operators' steps that have begun and are not complete.
    pub(crate) pending_steps: Vec<PendingStep>,
    /// Steps `node restart` that have not finished.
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
            interpreter: interpreter(&scenario, Observation::default()),
            scenario,
            began: None,
            faults: 0,
            joins: 0,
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

    /// Begins the scenario, whose times count from `now`.
    pub(crate) fn begin(&mut self, now: Instant, first: Observation) {
        self.began = Some(now);
        self.interpreter = interpreter(&self.scenario, first);
    }

    pub(crate) fn elapsed(&self, now: Instant) -> Duration {
        self.began.map_or(Duration::ZERO, |began| now.since(began))
    }

    /// Returns the results of the expectations.
    pub fn into_findings(self) -> Vec<Finding> {
        self.findings
    }
}

fn interpreter(scenario: &Scenario, first: Observation) -> Interpreter {
    Interpreter::new(&scenario.steps, scenario.name.clone(), first, MAX_LAG)
}

/// Step that may take several requests.
#[derive(Clone, Debug)]
pub struct PendingStep {
    pub(crate) action: AdminAction,
    /// Node that joins, if the step adds one.
    pub(crate) joining: NodeId,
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
