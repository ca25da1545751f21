//! Faults of a scenario. Links, clocks and disks use the same fault tables as real nodes. Process
//! faults have the same effects as the random ones.
//!
//! # Caveats
//! The clock of a restarted node is correct until its faults are applied again, which happens at
//! once.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{RESTART_DELAY, index_of, millis};
use crate::SimulatedCore;
use crate::effects::Effect;
use crate::properties::{PropertyResult, PropertyViolation};
use crate::scenario_state::SimScenarioRunner;
use crate::schedule::CrashLoss;
use crate::simulation::{ScheduledEvent, Simulation};
use kvraft_chaos::catalog::Symptom;
use kvraft_chaos::link::Policy;
use kvraft_chaos::{Effects, Fault, FaultId, FaultTable, Injection};
use kvraft_storage::DiskFaultPolicy;
use kvraft_types::{Instant, NodeId};

/// Period of a CPU limit in milliseconds. A limited node is paused for the rest of each period.
const PERIOD: u64 = 100;

/// Predicate that selects faults of a node by their effects.
type FaultFilter = fn(&Effects) -> bool;

impl<C: SimulatedCore> Simulation<C> {
    fn table(&self, of: usize) -> FaultTable {
        Fault::table(0, self.injected.iter().map(|(_, fault)| fault), self.nodes[of].id)
    }

    /// Returns the `network` of a link, followed by its distance and by each of the scenario's
    /// faults on it.
    pub(crate) fn link_faults(&self, network: Policy, from: usize, to: usize) -> Vec<Policy> {
        let table = self.table(from);
        let injected = kvraft_chaos::link_faults(&table, self.nodes[to].id, millis(self.now));
        let distance = self.regions.policy(self.nodes[from].id, self.nodes[to].id);
        [network].into_iter().chain(distance).chain(injected).collect()
    }

    /// Returns the effects of the scenario's faults on a disk.
    pub fn trouble(&self, index: usize) -> DiskFaultPolicy {
        match self.injected.is_empty() {
            true => DiskFaultPolicy::default(),
            false => self.table(index).disk_faults(millis(self.now)),
        }
    }

    /// Returns the data that the disk would lose if the node crashed at this moment.
    pub(super) fn loss(&self, index: usize) -> CrashLoss {
        match self.trouble(index) {
            DiskFaultPolicy { torn: true, .. } => CrashLoss::Some,
            DiskFaultPolicy { lose_unsynced: true, .. } => CrashLoss::Unsynced,
            _ => CrashLoss::Nothing,
        }
    }

    pub(super) fn inject(
        &mut self,
        runner: &mut SimScenarioRunner,
        index: usize,
        injection: Injection,
    ) -> Result<Option<String>, PropertyViolation> {
        let (id, view) = (FaultId(runner.faults), self.view());
        let fault = match injection.start(id, &view, C::FAULT_MODEL, millis(self.now)) {
            Ok(fault) => fault,
            Err(why) => return Ok(Some(why.to_string())),
        };
        runner.faults += 1;
        self.story.record(self.now, || format!("— {fault}"));
        self.mix(runner.faults);
        self.injected.push((index, fault.clone()));
        for id in &fault.nodes {
            self.begin_effects(index_of(*id), &self.effects_on(&fault, *id))?;
        }
        self.apply_injected(runner);
        Ok(None)
    }

    fn effects_on(&self, fault: &Fault, id: NodeId) -> Vec<Effect> {
        // The seed determines the position of a flipped bit.
        let position = (self.digest % 1000) as f64 / 1000.0;
        Effect::of_scenario(&fault.effects_on(id), self.loss(index_of(id)), position)
    }

    /// Applies the faults in their current state to links, clocks and disks.
    pub(super) fn apply_injected(&mut self, runner: &mut SimScenarioRunner) {
        let now = millis(self.now);
        let tables: Vec<FaultTable> =
            (0..self.nodes.len()).map(|index| self.table(index)).collect();
        runner.changes_at = tables.iter().filter_map(|table| table.next_change(now)).min();
        runner.incarnations = self.nodes.iter().map(|node| node.life).collect();
        self.apply_policies();
        self.apply_disks();
        for (index, table) in tables.iter().enumerate() {
            let rate = table.clock_rate(now);
            let was_wrong = runner.jumps.contains_key(&index);
            let mut made = runner.jumps.remove(&index).unwrap_or_default();
            let jumps = table.clock_jumps(now, &mut made);
            let is_wrong = rate != 1.0 || !made.is_empty();
            if is_wrong || was_wrong {
                self.disturb_clock(index, rate, &jumps, table.sets_clock_back(now));
            }
            if is_wrong {
                runner.jumps.insert(index, made);
            }
        }
    }

    fn disturb_clock(&mut self, index: usize, rate: f64, jumps: &[i64], set_back: bool) {
        let (now, clock) = (self.now, &mut self.nodes[index].clock);
        if !set_back {
            clock.resume(now);
        }
        clock.set_rate(now, rate);
        for jump in jumps {
            let by = Duration::from_millis(jump.unsigned_abs());
            match *jump > 0 {
                true => clock.jump(now, by),
                false => clock.set_back(now, by),
            }
        }
        self.clock_changed(index);
    }

    /// Ends the faults whose time is over, and switches flapping faults on and off.
    pub(super) fn end_faults(&mut self, runner: &mut SimScenarioRunner) -> PropertyResult {
        let now = millis(self.now);
        while let Some(over) = self.injected.iter().position(|(_, fault)| fault.is_over(now)) {
            let (step, fault) = self.injected.remove(over);
            runner.interpreter.fault_ended(step, runner.elapsed(self.now));
            runner.interpreter.unsettle();
            self.end_on_nodes(runner, &fault)?;
            self.apply_injected(runner);
        }
        let is_new = |(index, node): (usize, &crate::node::Node<C>)| {
            runner.incarnations.get(index).is_some_and(|life| *life != node.life)
        };
        let restarted = !runner.jumps.is_empty() && self.nodes.iter().enumerate().any(is_new);
        if restarted || runner.changes_at.is_some_and(|change| change <= now) {
            self.apply_injected(runner);
        }
        Ok(())
    }

    /// Releases a node from the faults that pause it or keep it down, because an operator starts,
    /// kills or stops it. The end of these faults will not affect the node. Returns their number.
    pub(super) fn release_from_faults(
        &mut self,
        runner: &mut SimScenarioRunner,
        index: usize,
        is: FaultFilter,
    ) -> u32 {
        let id = self.nodes[index].id;
        let mut count = 0;
        while let Some(position) =
            self.injected.iter().position(|(_, fault)| is(&fault.effects_on(id)))
        {
            count += 1;
            let nodes = &mut self.injected[position].1.nodes;
            nodes.remove(&id);
            if nodes.is_empty() {
                let (step, _) = self.injected.remove(position);
                runner.interpreter.fault_ended(step, runner.elapsed(self.now));
            }
        }
        count
    }

    fn end_on_nodes(&mut self, runner: &mut SimScenarioRunner, fault: &Fault) -> PropertyResult {
        self.story.record(self.now, || format!("— fault ends: {fault}"));
        if fault.spec.lets_clients_see(Symptom::ShortLeases) {
            let since = Instant::from_millis(fault.since_millis);
            self.clients.transcript.clock_gains(since, self.now);
        }
        runner.kills.remove(&fault.id);
        for index in runner.throttled.remove(&fault.id).unwrap_or_default() {
            self.end_effects(index, &[Effect::Pause])?;
        }
        for id in &fault.nodes {
            self.end_effects(index_of(*id), &self.effects_on(fault, *id))?;
        }
        Ok(())
    }

    /// Continues the faults that act repeatedly: crash loops and CPU limits.
    pub(super) fn advance_periodic_faults(
        &mut self,
        runner: &mut SimScenarioRunner,
    ) -> PropertyResult {
        let now = millis(self.now);
        for (_, fault) in self.injected.clone() {
            let after = now.saturating_sub(fault.since_millis);
            let Some(effects) = fault.nodes.first().map(|id| fault.effects_on(*id)) else {
                continue;
            };
            if let Some(interval) = effects.kill_interval_millis {
                let due = after / interval + 1;
                let killed = runner.kills.insert(fault.id, due).unwrap_or(0);
                if killed < due {
                    self.kill_again(&fault);
                }
            }
            if let Some(share) = effects.cpu_share {
                let pause = (after % PERIOD) as f64 >= share * PERIOD as f64;
                self.throttle(runner, &fault, pause)?;
            }
        }
        Ok(())
    }

    fn kill_again(&mut self, fault: &Fault) {
        for index in fault.nodes.iter().map(|id| index_of(*id)) {
            let loss = self.loss(index);
            self.crash(index, loss);
            self.enqueue(self.now + RESTART_DELAY, ScheduledEvent::Start { node: index });
        }
    }

    fn throttle(
        &mut self,
        runner: &mut SimScenarioRunner,
        fault: &Fault,
        pause: bool,
    ) -> PropertyResult {
        let starved = runner.throttled.entry(fault.id).or_default();
        if pause == starved.is_empty() {
            let indexes: BTreeSet<usize> = fault.nodes.iter().map(|id| index_of(*id)).collect();
            *starved = if pause { indexes.clone() } else { BTreeSet::new() };
            for index in indexes {
                match pause {
                    true => self.begin_effects(index, &[Effect::Pause])?,
                    false => self.end_effects(index, &[Effect::Pause])?,
                }
            }
        }
        Ok(())
    }

    /// Ends the faults of all steps except the `kept` ones.
    pub(super) fn heal_injected(
        &mut self,
        runner: &mut SimScenarioRunner,
        kept: &BTreeSet<usize>,
    ) -> PropertyResult {
        let healed = self.injected.extract_if(.., |(step, _)| !kept.contains(step));
        for (step, fault) in Vec::from_iter(healed) {
            runner.interpreter.fault_ended(step, runner.elapsed(self.now));
            self.end_on_nodes(runner, &fault)?;
        }
        self.apply_injected(runner);
        Ok(())
    }
}
