//! Starts and ends the random faults of a schedule. The end of a fault reverts its whole effect.

use std::ops::Range;
use std::time::Duration;

use super::coverage::CoverageEvent;
use super::effects::Effect;
use super::liveness::limit_jitter;
use super::properties::{PropertyResult, PropertyViolation};
use super::schedule::{Fault, FaultTrigger, Schedule, SimFault, Target};
use super::script::Script;
use super::simulation::{ActiveFault, ScheduledEvent, Simulation};
use super::{SimulatedCore, format};
use kvraft_chaos::link::Policy;
use kvraft_storage::DiskFaultPolicy;

/// Start and end of faults.
impl<C: SimulatedCore> Simulation<C> {
    /// Schedules the faults that start at a fixed time.
    pub fn arrange_faults(&mut self) {
        for fault in 0..self.schedule.faults.len() {
            if let FaultTrigger::At(at) = self.schedule.faults[fault].when {
                self.enqueue(self.now + at, ScheduledEvent::FaultBegins { fault });
            }
        }
    }

    /// Schedules the faults that follow the latest election.
    pub fn arrange_faults_after_election(&mut self) {
        for fault in 0..self.schedule.faults.len() {
            match self.schedule.faults[fault].when {
                FaultTrigger::AfterElection { nth, wait } if nth == self.elected.len() as u64 => {
                    self.enqueue(self.now + wait, ScheduledEvent::FaultBegins { fault });
                }
                _ => {}
            }
        }
    }

    /// Starts a fault, unless it is active or the faults have ended.
    pub fn fault_begins(&mut self, fault: usize) -> PropertyResult {
        if self.peace || self.in_force.contains_key(&fault) {
            return Ok(());
        }
        let (what, lasts) = {
            let fault = &self.schedule.faults[fault];
            (fault.what.clone(), fault.lasts)
        };
        let nodes = self.affected_nodes(&what);
        self.count_fault(&what);
        self.story.record(self.now, || match what.lasts() {
            true => format!("— {what} (for {})", format::duration(lasts)),
            false => format!("— {what}"),
        });
        self.mix(fault as u64);
        self.in_force.insert(fault, ActiveFault { what: what.clone(), nodes: nodes.clone() });
        self.enqueue(self.now + lasts, ScheduledEvent::FaultEnds { fault });
        let effects = Effect::of_random_fault(&what);
        nodes.iter().try_for_each(|index| self.begin_effects(*index, &effects))?;
        self.update_links_or_disks(&what);
        match what {
            SimFault::Operator(request) => self.send_admin_request(request)?,
            SimFault::Cut { .. } | SimFault::Noise { .. } if self.script.is_none() => {
                self.reset_connections()
            }
            SimFault::Jump { .. } => self.clients.transcript.clock_gains(self.now, self.now),
            SimFault::Drift { rate, .. } if rate > 1.0 => {
                self.clients.transcript.clock_gains(self.now, self.now + lasts);
            }
            _ => {}
        }
        Ok(())
    }

    /// Must follow the start and the end of a fault.
    fn update_links_or_disks(&mut self, what: &SimFault) {
        use SimFault::*;
        match what {
            SlowDisk { .. } | FullDisk { .. } | FailedSync { .. } => self.apply_disks(),
            Split { .. }
            | Isolate { .. }
            | Ring
            | Deafen { .. }
            | Mute { .. }
            | Cut { .. }
            | Noise { .. }
            | NoiseAround { .. } => self.apply_policies(),
            _ => {}
        }
    }

    /// Ends a fault, unless it has already ended.
    pub fn fault_ends(&mut self, fault: usize) -> PropertyResult {
        let Some(ActiveFault { what, nodes }) = self.in_force.remove(&fault) else { return Ok(()) };
        if !what.lasts() {
            return Ok(());
        }
        self.story.record(self.now, || format!("— fault ends: {what}"));
        self.update_links_or_disks(&what);
        let effects = Effect::of_random_fault(&what);
        nodes.into_iter().try_for_each(|index| self.end_effects(index, &effects))
    }

    /// Resumes a node and delivers the events that arrived during its pause.
    pub fn resume(&mut self, index: usize) -> PropertyResult {
        while self.nodes[index].paused == 0 {
            let Some(event) = self.nodes[index].inbox.pop_front() else { break };
            self.turn(index, event)?;
        }
        self.clock_changed(index);
        Ok(())
    }

    /// Ends all active faults and prevents new ones.
    pub fn end_all_faults(&mut self) -> PropertyResult {
        self.peace = true;
        while let Some(fault) = self.in_force.keys().next().copied() {
            self.fault_ends(fault)?;
        }
        self.end_the_scenario()?;
        self.apply_policies();
        Ok(())
    }

    fn count_fault(&mut self, what: &SimFault) {
        let kind = match what {
            SimFault::PowerCut { .. } => CoverageEvent::PowerCut,
            SimFault::Pause { .. } => CoverageEvent::Pause,
            SimFault::Split { .. } | SimFault::Isolate { .. } | SimFault::Ring => {
                CoverageEvent::Partition
            }
            SimFault::Cut { both: true, .. } => CoverageEvent::Partition,
            SimFault::Deafen { .. } | SimFault::Mute { .. } | SimFault::Cut { .. } => {
                CoverageEvent::OneWay
            }
            SimFault::SlowDisk { .. } => CoverageEvent::SlowDisk,
            SimFault::FullDisk { .. } => CoverageEvent::FullDisk,
            SimFault::Drift { .. } | SimFault::Jump { .. } => CoverageEvent::ClockFault,
            SimFault::Campaign { .. } => CoverageEvent::Campaign,
            SimFault::Upgrade { .. } => CoverageEvent::Upgraded,
            // The others count where they take effect.
            _ => return,
        };
        self.coverage.count(kind);
    }
}

/// Targets of faults, and the combined effect of all active faults.
impl<C: SimulatedCore> Simulation<C> {
    fn affected_nodes(&self, what: &SimFault) -> Vec<usize> {
        match what {
            SimFault::PowerCut { .. } => (0..self.nodes.len()).collect(),
            SimFault::Split { group } => group
                .iter()
                .map(|id| (id.0 - 1) as usize)
                .filter(|p| *p < self.nodes.len())
                .collect(),
            SimFault::Operator(_) => Vec::new(),
            _ => what.clone().targets_mut().into_iter().map(|target| self.find(*target)).collect(),
        }
    }

    /// Returns the node that leads the newest term, or the first node if no node leads.
    pub fn leader(&self) -> usize {
        if !C::HAS_LEADER {
            let cores = self.nodes.iter().filter_map(|node| node.core());
            let proposer = cores.max_by_key(|core| core.checkpoint().term).and_then(C::leader);
            return proposer.map_or(0, |id| id.0 as usize - 1);
        }
        let leading = self.nodes.iter().enumerate().filter(|(_, node)| node.leads);
        let term = |index: usize| {
            let mirror = self.properties.mirror(self.nodes[index].id);
            mirror.and_then(|mirror| mirror.leads)
        };
        leading.map(|(index, _)| index).max_by_key(|index| term(*index)).unwrap_or(0)
    }

    /// Returns the index of the node that a target currently selects.
    pub fn find(&self, target: Target) -> usize {
        let size = self.nodes.len();
        match target {
            Target::Node(id) => (id.0.saturating_sub(1) as usize).min(size - 1),
            Target::Leader => self.leader(),
            Target::Follower(nth) => {
                let others = size.saturating_sub(1).max(1) as u64;
                (self.leader() + 1 + (nth % others) as usize) % size
            }
        }
    }

    /// Returns the active faults, each with the nodes that it affects.
    fn active_faults(&self) -> Vec<(SimFault, Vec<usize>)> {
        self.in_force.values().map(|it| (it.what.clone(), it.nodes.clone())).collect()
    }

    /// Sets each link to its policy under all active faults.
    pub fn apply_policies(&mut self) {
        let size = self.nodes.len();
        let mut network = self.schedule.setting.network.clone();
        if self.peace {
            network = limit_jitter(network);
        }
        let active = self.active_faults();
        for from in 0..size {
            for to in (0..size).filter(|to| *to != from) {
                let mut policy = network.clone();
                for (fault, nodes) in &active {
                    overlay(&mut policy, fault, nodes, (from, to), size);
                }
                match self.schedule.scenario {
                    Some(_) => self.set_link_faults(from, to, &self.link_faults(policy, from, to)),
                    None => self.set_policy(from, to, policy),
                }
            }
        }
    }

    pub fn apply_disks(&mut self) {
        let active = self.active_faults();
        for index in 0..self.nodes.len() {
            let mut latency: Range<Duration> = self.schedule.setting.disk.clone();
            let (mut full, mut failing) = (false, false);
            for (fault, _) in active.iter().filter(|(_, nodes)| nodes.contains(&index)) {
                match fault {
                    SimFault::SlowDisk { latency: slow, .. } => latency = slow.clone(),
                    SimFault::FullDisk { .. } => full = true,
                    SimFault::FailedSync { .. } => failing = true,
                    _ => {}
                }
            }
            let trouble = self.trouble(index);
            let slow = Duration::from_millis(trouble.delay_millis);
            let vary = Duration::from_millis(trouble.jitter_millis);
            let node = &mut self.nodes[index];
            node.latency = latency.start + slow.saturating_sub(vary)..latency.end + slow + vary;
            node.disk.set_writes_full(trouble.full);
            node.disk.set_capacity(full.then(|| node.disk.used()));
            node.disk.set_fail_syncs(failing);
        }
    }

    /// Returns true if an active fault makes the node's disk fail.
    pub fn disk_is_at_fault(&self, index: usize) -> bool {
        let DiskFaultPolicy { full, sync_error, .. } = self.trouble(index);
        let by_chance = self.active_faults().iter().any(|(fault, nodes)| {
            nodes.contains(&index)
                && matches!(fault, SimFault::FullDisk { .. } | SimFault::FailedSync { .. })
        });
        full || sync_error || by_chance
    }
}

/// Applies the effect of one fault to a link's policy.
fn overlay(
    policy: &mut Policy,
    fault: &SimFault,
    nodes: &[usize],
    (from, to): (usize, usize),
    size: usize,
) {
    let first = nodes.first().copied();
    let is = |index: usize| first == Some(index);
    match fault {
        SimFault::Split { .. } => {
            policy.cut |= nodes.contains(&from) != nodes.contains(&to);
        }
        SimFault::Isolate { .. } => policy.cut |= is(from) || is(to),
        SimFault::Deafen { .. } => policy.cut |= is(to),
        SimFault::Mute { .. } => policy.cut |= is(from),
        SimFault::Cut { both, .. } => {
            let second = nodes.get(1).copied();
            policy.cut |= is(from) && second == Some(to);
            policy.cut |= *both && is(to) && second == Some(from);
        }
        SimFault::Ring => {
            let apart = (from + size - to) % size;
            policy.cut |= apart != 1 && apart != size - 1;
        }
        SimFault::Noise { policy: noise } => add_noise(policy, noise),
        SimFault::NoiseAround { policy: noise, .. } if is(from) || is(to) => {
            add_noise(policy, noise)
        }
        _ => {}
    }
}

fn add_noise(policy: &mut Policy, noise: &Policy) {
    policy.loss = policy.loss.max(noise.loss);
    policy.duplicate = policy.duplicate.max(noise.duplicate);
    policy.reorder = policy.reorder.max(noise.reorder);
    policy.reorder_hold = policy.reorder_hold.max(noise.reorder_hold);
    policy.rate = policy.rate.into_iter().chain(noise.rate).min();
    if noise.delay > policy.delay {
        policy.delay = noise.delay;
        policy.jitter = noise.jitter;
        policy.distribution = noise.distribution;
    }
}

impl<C: SimulatedCore> Simulation<C> {
    /// Starts a scripted run. A node that stops itself is not restarted, but fails the run.
    pub fn scripted(
        schedule: Schedule,
        script: Script<C>,
    ) -> Result<Simulation<C>, PropertyViolation> {
        Simulation::create(schedule, false, Some(script))
    }

    /// Returns the script, if the run has one.
    pub fn script(&mut self) -> Option<&mut Script<C>> {
        self.script.as_mut()
    }

    /// Adds a fault to the schedule and starts it now. Returns its index, with which
    /// [`Simulation::fault_ends`] ends it early.
    pub fn start_fault(
        &mut self,
        what: SimFault,
        lasts: Duration,
    ) -> Result<usize, PropertyViolation> {
        let index = self.schedule.faults.len();
        self.schedule.faults.push(Fault { when: FaultTrigger::At(self.now.0), lasts, what });
        self.fault_begins(index)?;
        Ok(index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schedule::CrashLoss;

    #[test]
    fn rings_and_splits_cut_the_expected_links() {
        let cut = |what: SimFault, nodes: Vec<usize>, ends| {
            let mut policy = Policy::default();
            overlay(&mut policy, &what, &nodes, ends, 5);
            policy.cut
        };
        let ring = |to| cut(SimFault::Ring, vec![], (0, to));
        assert_eq!([1, 2, 3, 4].map(ring), [false, true, true, false]);
        let split = |ends| cut(SimFault::Split { group: vec![] }, vec![0, 1], ends);
        assert!(split((0, 2)) && split((3, 1)) && !split((0, 1)) && !split((2, 3)));
    }

    #[test]
    fn combined_noise_takes_the_worst_of_each_setting() {
        let mut policy = Policy { loss: 0.1, ..Policy::default() };
        add_noise(&mut policy, &Policy { loss: 0.05, duplicate: 0.2, ..Policy::default() });
        assert_eq!((policy.loss, policy.duplicate), (0.1, 0.2));
    }

    /// A crash is described even if the disk loses nothing.
    #[test]
    fn a_crash_describes_its_data_loss() {
        let crash = SimFault::Crash { target: Target::Leader, loss: CrashLoss::Nothing };
        assert_eq!(crash.to_string(), "the leader crashes, its disk keeps everything");
    }
}
