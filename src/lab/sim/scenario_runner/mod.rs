//! The simulated back end of the [interpreter](kvraft_chaos::scenario::interpreter).
//!
//! The faults are those of [`chaos`](kvraft_chaos), and the links receive them in the same
//! tables as in real nodes. Operators' requests are repeated until they succeed. The scenario
//! begins when the cluster is ready. Its expectations are evaluated after the faults have ended and
//! all histories have been checked.
//!
//! `faults` starts and ends faults, `admin` carries out operators' requests, and `verdict`
//! evaluates the expectations. [`support`] leaves out what only a live cluster has.

mod admin;
mod faults;
pub mod support;
mod verdict;

use std::collections::BTreeSet;
use std::time::Duration;

use super::SimulatedCore;
use super::properties::{PropertyResult, PropertyViolation};
use super::scenario_state::{MAX_LAG, SimScenarioRunner};
use super::simulation::{ScheduledEvent, Simulation};
use kvraft_chaos::ClusterView;
use kvraft_chaos::scenario::{Command, Observation, Roles};
use kvraft_types::{Instant, LogIndex, NodeId};

/// Interval between two observations of the cluster.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Time that the supervisor takes to restart a node.
const RESTART_DELAY: Duration = Duration::from_millis(100);

fn index_of(id: NodeId) -> usize {
    (id.0 - 1) as usize
}

fn millis(now: Instant) -> u64 {
    now.0.as_millis() as u64
}

/// Execution of a scenario.
impl<C: SimulatedCore> Simulation<C> {
    /// Runs the scenario from beginning to end.
    pub fn run_scenario(&mut self) -> PropertyResult {
        if let Some(scenario) =
            self.schedule.scenario.as_ref().filter(|file| file.regions.is_some())
        {
            self.regions.regions.clone_from(&scenario.regions);
            self.regions.round_trips.clone_from(&scenario.round_trips);
            self.regions.follow_members(&(1..=scenario.nodes).map(NodeId).collect());
            self.apply_policies();
        }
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
        let members = &self.members.1;
        let observation = Observation {
            now: runner.elapsed(self.now),
            is_ready: self.is_ready(runner),
            leader: self.leading(),
            voters: members.outgoing.is_empty().then_some(members.voters.len() as u64),
            elections: self.elected.len() as u64,
            writes: self.clients.acknowledged,
            requests: runner.pending_steps.len() + runner.restarts.len(),
        };
        if runner.began.is_none() {
            if observation.is_ready {
                runner.begin(self.now, observation);
                let name = &runner.scenario.name;
                self.story.record(self.now, || format!("— the scenario begins: {name}"));
            }
            return Ok(());
        }
        runner.interpreter.observe(observation);
        self.end_faults(runner)?;
        self.advance_periodic_faults(runner)?;
        self.retry_pending_steps(runner)?;
        self.advance_restarts(runner);
        let Some((index, step)) = runner.interpreter.due() else { return Ok(()) };
        let refusal = match runner.interpreter.command(&step, &self.roles()) {
            Ok(command) => self.perform(runner, index, &step.text, command)?,
            Err(why) => Some(why),
        };
        match refusal {
            None => runner.interpreter.begun(),
            Some(why) => _ = runner.interpreter.refused(why),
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
        let follows = |id: &NodeId| self.follows_closely(runner, index_of(*id));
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
            regions: self.regions.nodes.clone(),
            ..ClusterView::default()
        }
    }

    fn roles(&self) -> Roles {
        let running = self.nodes.iter().filter(|node| node.replica.is_some() && node.paused == 0);
        let stopped = self.nodes.iter().filter(|node| node.held_down > 0);
        Roles {
            view: self.view(),
            fault_model: C::FAULT_MODEL,
            running: running.map(|node| node.id).collect(),
            stopped: stopped.map(|node| node.id).collect(),
        }
    }

    /// Carries out the command of a step, or returns the reason why it cannot begin yet.
    fn perform(
        &mut self,
        runner: &mut SimScenarioRunner,
        index: usize,
        text: &str,
        command: Command,
    ) -> Result<Option<String>, PropertyViolation> {
        match command {
            Command::Nothing if text.is_empty() => {}
            Command::Nothing | Command::ClientFault(_) | Command::ServiceFault(_) => {
                self.story.record(self.now, || format!("— left out: {text}"));
            }
            Command::Heal { kept } => {
                self.story.record(self.now, || "— all faults are healed".to_owned());
                self.heal_injected(runner, &kept)?;
            }
            Command::Fault(injection) => return self.inject(runner, index, injection),
            Command::Admin(action) => {
                self.begin_admin_step(runner, action)?;
                self.story.record(self.now, || format!("— {text}"));
            }
        }
        Ok(None)
    }

    /// Ends everything that the scenario started, before the liveness check.
    pub fn end_the_scenario(&mut self) -> PropertyResult {
        let Some(mut runner) = self.stage.take() else { return Ok(()) };
        runner.interpreter.timeline.lasted = self.schedule.duration;
        runner.pending_steps.clear();
        runner.restarts.clear();
        let healed = self.heal_injected(&mut runner, &BTreeSet::new());
        for index in std::mem::take(&mut runner.stopped) {
            self.nodes[index].held_down -= 1;
        }
        self.stage = Some(runner);
        healed
    }
}
