//! Carries out faults. Random faults and those of a scenario only say which effects they have.

use std::time::Duration;

use crate::SimulatedCore;
use crate::disk_damage::DiskDamage;
use crate::properties::PropertyResult;
use crate::schedule::{CrashLoss, SimFault};
use crate::simulation::Simulation;
use crate::snapshot_fault::SnapshotFault;
use kvraft_chaos::catalog::{Corruption, Damage, LogFile};
use kvraft_kv::version::LATEST_VERSION;
use kvraft_replica::Event;
use kvraft_storage::required_end::END_FILE;

/// Action on one node. Links and disks instead follow from all active faults together.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Effect {
    /// Keeps the node from starting until the fault ends.
    HoldDown,
    /// Lasts until the fault ends.
    Pause,
    /// Lasts until the fault ends.
    ClockRate(f64),
    ClockJump(Duration),
    Crash(CrashLoss),
    Damage(DiskDamage),
    DamageMarker(Damage, f64),
    FailOneSync,
    Upgrade,
    Campaign,
}

impl Effect {
    pub fn of_random_fault(fault: &SimFault) -> Vec<Effect> {
        use {DiskDamage::*, Effect::*};
        match *fault {
            SimFault::Crash { loss, .. } | SimFault::PowerCut { loss } => {
                vec![HoldDown, Crash(loss)]
            }
            SimFault::Pause { .. } => vec![Pause],
            SimFault::Drift { rate, .. } => vec![ClockRate(rate)],
            SimFault::Jump { by, .. } => vec![ClockJump(by)],
            SimFault::Campaign { .. } => vec![Campaign],
            SimFault::Upgrade { .. } => vec![HoldDown, Crash(CrashLoss::Nothing), Upgrade],
            SimFault::CorruptLog { position, .. } => vec![HoldDown, Damage(FlipBit(position))],
            SimFault::LoseEnd { damage, position, .. } => {
                vec![HoldDown, Damage(LoseEnd(damage, position))]
            }
            SimFault::DamageSnapshot { fault, .. } if fault.crashes => {
                vec![HoldDown, Crash(CrashLoss::Nothing), Damage(Snapshot(fault))]
            }
            SimFault::DamageSnapshot { fault, .. } => vec![Damage(Snapshot(fault))],
            SimFault::Wipe { .. } => vec![HoldDown, Damage(Wipe)],
            _ => Vec::new(),
        }
    }

    /// A scenario names neither what a crash loses nor the position of damage.
    pub fn of_scenario(
        effects: &kvraft_chaos::Effects,
        loss: CrashLoss,
        position: f64,
    ) -> Vec<Effect> {
        let all = [
            effects.pauses.then_some(Effect::Pause),
            effects.keeps_down().then_some(Effect::HoldDown),
            effects.corruption.as_ref().map(|&Corruption { file, damage, .. }| match file {
                LogFile::Segment if damage == Damage::Flip => {
                    Effect::Damage(DiskDamage::FlipBit(position))
                }
                LogFile::Segment => Effect::Damage(DiskDamage::LoseEnd(damage, position)),
                LogFile::Snapshot => {
                    let fault = SnapshotFault { damage, crashes: true, position };
                    Effect::Damage(DiskDamage::Snapshot(fault))
                }
                LogFile::Marker => Effect::DamageMarker(damage, position),
            }),
            effects.keeps_down().then_some(Effect::Crash(loss)),
            effects.disk.as_ref().filter(|disk| disk.sync_error).map(|_| Effect::FailOneSync),
        ];
        all.into_iter().flatten().collect()
    }
}

impl<C: SimulatedCore> Simulation<C> {
    pub(crate) fn begin_effects(&mut self, index: usize, effects: &[Effect]) -> PropertyResult {
        for effect in effects {
            let node = &mut self.nodes[index];
            match *effect {
                Effect::HoldDown => node.held_down += 1,
                Effect::Pause => node.paused += 1,
                Effect::ClockRate(rate) => {
                    node.clock.set_rate(self.now, rate);
                    self.clock_changed(index);
                }
                Effect::ClockJump(by) => {
                    node.clock.jump(self.now, by);
                    self.clock_changed(index);
                }
                Effect::Crash(loss) => self.crash(index, loss),
                Effect::Damage(damage) => self.damage(index, damage)?,
                Effect::DamageMarker(damage, position) => {
                    node.damage_file(END_FILE, damage, position)
                }
                Effect::FailOneSync => node.disk.fail_one_sync_after(0),
                Effect::Upgrade => node.supports = LATEST_VERSION,
                Effect::Campaign if node.paused > 0 => {}
                Effect::Campaign => self.turn(index, Event::Campaign)?,
            }
        }
        Ok(())
    }

    /// Reverts those of the effects that last.
    pub(crate) fn end_effects(&mut self, index: usize, effects: &[Effect]) -> PropertyResult {
        for effect in effects {
            let node = &mut self.nodes[index];
            match effect {
                Effect::HoldDown => {
                    node.held_down -= 1;
                    self.start(index)?;
                }
                Effect::Pause => {
                    node.paused -= 1;
                    node.superseded = None;
                    self.resume(index)?;
                }
                Effect::ClockRate(_) => self.begin_effects(index, &[Effect::ClockRate(1.0)])?,
                _ => {}
            }
        }
        Ok(())
    }
}
