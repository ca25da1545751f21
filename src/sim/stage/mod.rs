//! Runs a scenario in the simulator.
//!
//! The faults are those of [`chaos`](crate::chaos), and the links receive them in the same tables
//! as in real nodes. Operators' requests are repeated until they succeed. The scenario begins when
//! the cluster is ready. Its expectations are evaluated after the faults have ended and all
//! histories have been checked.
//!
//! [`faults`] starts and ends faults, `orders` carries out operators' requests, and `verdict`
//! evaluates the expectations.

pub mod faults;
mod orders;
mod verdict;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use self::orders::Chore;
use super::properties::{Broken, Checked};
use super::world::{Happening, World};
use crate::chaos::{FaultId, View};
use crate::consensus::Consensus;
use crate::scenario::deed::Deed;
use crate::scenario::{Director, Finding, Scenario, Sight, Step, Timeline};
use crate::types::{Instant, LogIndex, NodeId};

/// Interval between two observations of the cluster.
const GLANCE: Duration = Duration::from_millis(5);
/// Time that the supervisor takes to restart a node.
const RESTART: Duration = Duration::from_millis(100);
/// Maximum lag of a member that follows closely: it has applied what was committed this long ago.
const CLOSELY: Duration = Duration::from_millis(200);

/// Scenario in progress.
#[derive(Debug)]
pub struct Stage {
    scenario: Arc<Scenario>,
    director: Director,
    timeline: Timeline,
    /// Time at which the cluster was ready and the scenario began.
    began: Option<Instant>,
    /// Time of the latest step or end of a fault. The cluster may not be ready right after it.
    touched: Instant,
    /// Number of faults started so far.
    faults: u64,
    /// Indexes of the stopped nodes.
    stopped: BTreeSet<usize>,
    /// Unfinished tasks of operators, with the time of the next request.
    chores: Vec<(Chore, Instant)>,
    /// Time of the latest reading of the commit index, its result, and the result before it.
    marks: (Instant, LogIndex, LogIndex),
    /// Time at which a fault next changes by itself, in milliseconds of simulated time.
    changes_at: Option<u64>,
    /// Number of clock jumps made, by node index and fault. A node without an entry has a correct
    /// clock.
    jumps: BTreeMap<usize, BTreeMap<FaultId, u64>>,
    /// Number of kills by each crash loop.
    kills: BTreeMap<FaultId, u64>,
    /// Indexes of the nodes that a CPU limit has paused, by fault.
    starved: BTreeMap<FaultId, BTreeSet<usize>>,
    /// Start counters of the nodes when the faults were last applied.
    lives: Vec<u64>,
    findings: Vec<Finding>,
}

impl Stage {
    /// Prepares the run of a scenario.
    pub fn new(scenario: Arc<Scenario>) -> Stage {
        Stage {
            director: Director::default(),
            timeline: Timeline::new(&scenario),
            scenario,
            began: None,
            touched: Instant::default(),
            faults: 0,
            stopped: BTreeSet::new(),
            chores: Vec::new(),
            marks: (Instant::default(), LogIndex(0), LogIndex(0)),
            changes_at: None,
            jumps: BTreeMap::new(),
            kills: BTreeMap::new(),
            starved: BTreeMap::new(),
            lives: Vec::new(),
            findings: Vec::new(),
        }
    }

    /// Records a change that may keep the cluster from being ready.
    fn touch(&mut self, now: Instant, since_the_beginning: Duration) {
        self.touched = now;
        self.timeline.is_ready(since_the_beginning, false);
    }

    /// Returns the results of the expectations.
    pub fn into_findings(self) -> Vec<Finding> {
        self.findings
    }
}

fn millis(now: Instant) -> u64 {
    now.0.as_millis() as u64
}

/// Execution of a scenario.
impl World {
    /// Runs the scenario from beginning to end.
    pub fn perform(&mut self) -> Checked {
        self.arrange(self.now, Happening::Scene);
        self.run_until("all nodes follow a leader, so that the scenario can begin", |world| {
            world.stage.as_ref().is_some_and(|stage| stage.began.is_some())
        })?;
        let lasts = self.schedule.duration;
        self.run(self.now + lasts, |_| false)?;
        Ok(())
    }

    /// Observes the cluster and begins the step that is due.
    pub fn scene(&mut self) -> Checked {
        if self.peace {
            return Ok(());
        }
        // Takes the runner out of `self`, because the runner needs `self` mutably.
        let Some(mut stage) = self.stage.take() else { return Ok(()) };
        let done = self.look(&mut stage);
        self.stage = Some(stage);
        self.arrange(self.now + GLANCE, Happening::Scene);
        done
    }

    fn look(&mut self, stage: &mut Stage) -> Checked {
        let ready = self.is_ready(stage);
        let mut sight = Sight {
            now: Duration::ZERO,
            ready,
            elections: self.elected.len() as u64,
            writes: self.clients.acknowledged,
            faults: self.injected.len(),
        };
        let Some(began) = stage.began else {
            if ready {
                stage.began = Some(self.now);
                stage.director = Director::new(&sight);
                stage.timeline.leads(Duration::ZERO, self.leading());
                self.story
                    .tell(self.now, || format!("— the scenario begins: {}", stage.scenario.name));
            }
            return Ok(());
        };
        sight.now = self.now.since(began);
        stage.timeline.is_ready(sight.now, ready);
        stage.timeline.leads(sight.now, self.leading());
        if self.members.1.outgoing.is_empty() {
            stage.timeline.has_voters(sight.now, self.members.1.voters.len() as u64);
        }
        if self.end_faults(stage, sight.now)? {
            stage.touch(self.now, sight.now);
        }
        self.go_on_with_faults(stage)?;
        self.do_chores(stage)?;
        let scenario = Arc::clone(&stage.scenario);
        if let Some(place) = stage.director.due(&scenario, &sight) {
            match self.begin_step(stage, place, &scenario.steps[place])? {
                None => {
                    stage.touch(self.now, sight.now);
                    stage.timeline.begun(place, sight.now);
                    stage.director.begun(&sight);
                }
                Some(why) => stage.director.refused(why),
            }
        }
        Ok(())
    }

    /// Returns the leader of the newest term.
    fn leading(&self) -> Option<NodeId> {
        let node = &self.nodes[self.leader()];
        node.leads.then_some(node.id)
    }

    /// Returns true if there is a leader and every member follows it closely.
    fn is_ready(&self, stage: &mut Stage) -> bool {
        if self.now >= stage.marks.0 + CLOSELY {
            stage.marks = (self.now, self.properties.committed(), stage.marks.1);
        }
        if stage.began.is_some() && self.now < stage.touched + CLOSELY {
            return false;
        }
        let Some(leader) = self.leading() else { return false };
        let follows = |id: &NodeId| {
            let node = &self.nodes[(id.0 - 1) as usize];
            let applied = node.replica.as_ref().map(|replica| replica.machine().applied_index());
            node.paused == 0
                && node.core().is_some_and(|core| core.leader() == Some(leader))
                && applied >= Some(stage.marks.2)
        };
        self.members.0 > LogIndex(0) && self.members.1.members().iter().all(follows)
    }

    fn view(&self) -> View {
        let is_there = |node: &&super::node::Node| node.born && !node.retired && !node.removed;
        View {
            all: self.nodes.iter().filter(is_there).map(|node| node.id).collect(),
            voters: self.members.1.voters.clone(),
            leader: self.leading(),
            ..View::default()
        }
    }

    /// Begins a step, or returns the reason why it cannot begin yet.
    fn begin_step(
        &mut self,
        stage: &mut Stage,
        place: usize,
        step: &Step,
    ) -> Result<Option<String>, Broken> {
        match &step.deed {
            Deed::Nothing => {}
            Deed::Heal => {
                self.story.tell(self.now, || "— all faults are healed".to_owned());
                self.heal_injected(stage)?;
            }
            Deed::Fault(wish) => return self.inject(stage, place, step, wish),
            Deed::Order(order) => {
                let done = self.order(stage, order);
                self.story.tell(self.now, || format!("— {}", step.text));
                return done;
            }
        }
        Ok(None)
    }

    /// Ends everything that the scenario started, before the liveness check.
    pub fn end_the_scenario(&mut self) -> Checked {
        let Some(mut stage) = self.stage.take() else { return Ok(()) };
        stage.timeline.lasted = self.schedule.duration;
        stage.chores.clear();
        let healed = self.heal_injected(&mut stage);
        for place in std::mem::take(&mut stage.stopped) {
            self.nodes[place].held_down -= 1;
        }
        self.stage = Some(stage);
        healed
    }
}
