//! Runs a scenario in the simulator.
//!
//! The faults are those of [`chaos`](kvraft_chaos), and the links receive them in the same
//! tables as in real nodes. Operators' requests are repeated until they succeed. The scenario
//! begins when the cluster is ready. Its expectations are evaluated after the faults have ended and
//! all histories have been checked.
//!
//! [`faults`] starts and ends faults, `admin` carries out operators' requests, and `verdict`
//! evaluates the expectations.

mod admin;
pub mod faults;
mod verdict;

use std::sync::Arc;
use std::time::Duration;

use super::SimulatedCore;
use super::properties::{PropertyResult, PropertyViolation};
use super::scenario_state::SimScenarioRunner;
use super::simulation::{ScheduledEvent, Simulation};
use kvraft_chaos::ClusterView;
use kvraft_scenario::action::StepAction;
use kvraft_scenario::{ClusterObservation, Step, StepScheduler};
use kvraft_types::{Instant, LogIndex, NodeId};

/// Interval between two observations of the cluster.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Time that the supervisor takes to restart a node.
const RESTART_DELAY: Duration = Duration::from_millis(100);
/// Maximum lag of a member that follows closely: it has applied what was committed this long ago.
const MAX_LAG: Duration = Duration::from_millis(200);

fn millis(now: Instant) -> u64 {
    now.0.as_millis() as u64
}

/// Execution of a scenario.
impl<C: SimulatedCore> Simulation<C> {
    /// Runs the scenario from beginning to end.
    pub fn run_scenario(&mut self) -> PropertyResult {
        self.enqueue(self.now, ScheduledEvent::Scene);
        self.run_until("all nodes follow a leader, so that the scenario can begin", |world| {
            world.stage.as_ref().is_some_and(|runner| runner.began.is_some())
        })?;
        let lasts = self.schedule.duration;
        self.run(self.now + lasts, |_| false)?;
        Ok(())
    }

    /// Observes the cluster and begins the step that is due.
    pub fn poll_scenario(&mut self) -> PropertyResult {
        if self.peace {
            return Ok(());
        }
        // Takes the runner out of `self`, because the runner needs `self` mutably.
        let Some(mut runner) = self.stage.take() else { return Ok(()) };
        let done = self.advance_scenario(&mut runner);
        self.stage = Some(runner);
        self.enqueue(self.now + POLL_INTERVAL, ScheduledEvent::Scene);
        done
    }

    fn advance_scenario(&mut self, runner: &mut SimScenarioRunner) -> PropertyResult {
        let ready = self.is_ready(runner);
        let mut observation = ClusterObservation {
            now: Duration::ZERO,
            ready,
            elections: self.elected.len() as u64,
            writes: self.clients.acknowledged,
            faults: self.injected.len(),
        };
        let Some(began) = runner.began else {
            if ready {
                runner.began = Some(self.now);
                runner.scheduler = StepScheduler::new(&observation);
                runner.timeline.leads(Duration::ZERO, self.leading());
                self.story.record(self.now, || {
                    format!("— the scenario begins: {}", runner.scenario.name)
                });
            }
            return Ok(());
        };
        observation.now = self.now.since(began);
        runner.timeline.is_ready(observation.now, ready);
        runner.timeline.leads(observation.now, self.leading());
        if self.members.1.outgoing.is_empty() {
            runner.timeline.has_voters(observation.now, self.members.1.voters.len() as u64);
        }
        if self.end_faults(runner, observation.now)? {
            runner.touch(self.now, observation.now);
        }
        self.advance_periodic_faults(runner)?;
        self.retry_pending_steps(runner)?;
        self.advance_restarts(runner);
        let scenario = Arc::clone(&runner.scenario);
        if let Some(index) = runner.scheduler.due(&scenario, &observation) {
            match self.begin_step(runner, index, &scenario.steps[index])? {
                None => {
                    runner.touch(self.now, observation.now);
                    runner.timeline.begun(index, observation.now);
                    runner.scheduler.begun(&observation);
                }
                Some(why) => runner.scheduler.refused(why),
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
    fn is_ready(&self, runner: &mut SimScenarioRunner) -> bool {
        if self.now >= runner.commit_samples.0 + MAX_LAG {
            runner.commit_samples =
                (self.now, self.properties.committed(), runner.commit_samples.1);
        }
        if runner.began.is_some() && self.now < runner.touched + MAX_LAG {
            return false;
        }
        let follows = |id: &NodeId| self.follows_closely(runner, (id.0 - 1) as usize);
        self.members.0 > LogIndex(0) && self.members.1.members().iter().all(follows)
    }

    fn follows_closely(&self, runner: &SimScenarioRunner, index: usize) -> bool {
        let Some(leader) = self.leading() else { return false };
        let node = &self.nodes[index];
        let applied = node.replica.as_ref().map(|replica| replica.machine().applied_index());
        node.paused == 0
            && node.core().is_some_and(|core| core.leader() == Some(leader))
            && applied >= Some(runner.commit_samples.2)
    }

    fn view(&self) -> ClusterView {
        let is_there = |node: &&super::node::Node<C>| node.born && !node.retired && !node.removed;
        ClusterView {
            all: self.nodes.iter().filter(is_there).map(|node| node.id).collect(),
            voters: self.members.1.voters.clone(),
            leader: self.leading(),
            ..ClusterView::default()
        }
    }

    /// Begins a step, or returns the reason why it cannot begin yet.
    fn begin_step(
        &mut self,
        runner: &mut SimScenarioRunner,
        index: usize,
        step: &Step,
    ) -> Result<Option<String>, PropertyViolation> {
        if step.is_live_only {
            self.story.record(self.now, || format!("— left out: {}", step.text));
            runner.timeline.ended(index, self.now.since(runner.began.unwrap_or_default()));
            return Ok(None);
        }
        let node = |id: NodeId| &self.nodes[(id.0 - 1) as usize];
        let is_running = |id| node(id).replica.is_some() && node(id).paused == 0;
        let is_stopped = |id| node(id).held_down > 0;
        let action = match step.action.with_follower(&self.view(), is_running, is_stopped) {
            Ok(action) => action,
            Err(why) => return Ok(Some(why.to_string())),
        };
        match &action {
            // `unsupported_steps` reports these.
            StepAction::ClientFault(_) | StepAction::ServiceFault(_) => {}
            StepAction::Nothing => {}
            StepAction::Heal => {
                self.story.record(self.now, || "— all faults are healed".to_owned());
                self.heal_injected(runner)?;
            }
            StepAction::Fault(spec) => return self.inject(runner, index, step, spec),
            StepAction::Admin(request) => {
                let done = self.begin_admin_step(runner, request);
                self.story.record(self.now, || format!("— {}", step.text));
                return done;
            }
        }
        Ok(None)
    }

    /// Ends everything that the scenario started, before the liveness check.
    pub fn end_the_scenario(&mut self) -> PropertyResult {
        let Some(mut runner) = self.stage.take() else { return Ok(()) };
        runner.timeline.lasted = self.schedule.duration;
        runner.pending_steps.clear();
        runner.restarts.clear();
        let healed = self.heal_injected(&mut runner);
        for index in std::mem::take(&mut runner.stopped) {
            self.nodes[index].held_down -= 1;
        }
        self.stage = Some(runner);
        healed
    }
}
