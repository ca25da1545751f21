//! Damage to durable data, and the checks of its repair.
//!
//! The [limit of the damage](super::damage_limit) decides whether a fault takes effect. A node that
//! is right to refuse its start gets its snapshot back from an operator. The simulator judges all
//! of this from the disks, not from what the nodes report.

use std::time::Duration;

use super::SimulatedCore;
use super::coverage::CoverageEvent;
use super::node::{DamagedSnapshot, Node};
use super::properties::soundness::unsound;
use super::properties::{PropertyResult, Rule, progress};
use super::schedule::{CrashLoss, OperatorRequest, Target};
use super::simulation::Simulation;
use super::snapshot_fault::SnapshotFault;
use kvraft_chaos::catalog::Damage;
use kvraft_core_api::Configuration;
use kvraft_replica::{Replacement, SnapshotNotice};
use kvraft_storage::LogError;
use kvraft_storage::inspect::Inspection;
use kvraft_storage::memory_disk::replace_file;
use kvraft_storage::snapshot_format::parse_snapshot_name;
use kvraft_types::LogIndex;
use kvraft_types::known_bugs::Bug;

static SNAPSHOT_REPAIR: Rule = Rule {
    name: "snapshot repair",
    section: "ops/runbooks/corruption.md",
    says: "a node replaces a damaged snapshot and never sends it, a leader does not keep \
           sending a rejected one while it has a newer one, and a node pauses before it fetches \
           a rejected one again",
};

/// Number of times that a node may reject an outdated snapshot. A leader learns of a rejection
/// unless the response is lost, and this many are not lost in a row.
const MAX_REJECTIONS: u32 = 12;

/// Number of snapshots that one process may fetch and reject within [`REFETCH_PERIOD`]. Pauses that
/// double allow fewer, even on a clock that runs four times as fast.
const MAX_REFETCHES: usize = 6;
const REFETCH_PERIOD: Duration = Duration::from_millis(1_500);

/// Interval and number of the inspections within which a healed cluster must have repaired its
/// members.
const INSPECTION_INTERVAL: Duration = Duration::from_millis(500);
const MAX_INSPECTIONS: u32 = 120;

/// Damage to one disk. Positions run from 0 to 1.
#[derive(Clone, Copy, Debug)]
pub(crate) enum DiskDamage {
    FlipBit(f64),
    /// Damages a segment from a position on.
    LoseEnd(Damage, f64),
    Snapshot(SnapshotFault),
    Wipe,
}

impl<C: SimulatedCore> Node<C> {
    /// Returns true if the log or a snapshot is damaged.
    pub(crate) fn has_damage(&self) -> bool {
        self.damaged || self.has_snapshot_damage()
    }

    /// Returns true if the disk still shows the damage to a snapshot, or its consequences.
    pub(crate) fn has_snapshot_damage(&self) -> bool {
        let Some(damaged) = &self.damaged_snapshot else { return false };
        let Some(Inspection { snapshots, recovered: Ok((log, _)), .. }) = self.inspect() else {
            return true;
        };
        // A Byzantine node may have removed its log, and counts as faulty until it has caught up.
        let is_behind =
            !C::FAULT_MODEL.capabilities().log_matching && log.snapshot.index < damaged.index;
        is_behind || snapshots.iter().any(|snapshot| snapshot.damage.is_some())
    }

    /// Damages `file` at a `position` from 0 to 1.
    pub(crate) fn damage_file(&self, file: &str, damage: Damage, position: f64) {
        let length = self.disk.files().get(file).map_or(0, Vec::len);
        self.damage_at(file, damage, (position * length as f64) as usize);
    }

    pub(crate) fn damage_at(&self, file: &str, damage: Damage, offset: usize) {
        let Some(bytes) = self.disk.files().remove(file) else { return };
        match damage {
            Damage::Flip => _ = self.disk.flip_bit(file, offset as u64, offset as u32),
            Damage::Shorten => replace_file(&self.disk, file, &bytes[..offset]),
            Damage::Zero => {
                _ = self.disk.overwrite(file, offset as u64, &vec![0; bytes.len() - offset])
            }
            Damage::Delete => self.disk.remove(file),
        }
    }

    /// Damages a snapshot that the log has marked. Returns false if there is none.
    fn damage_snapshot(&mut self, fault: SnapshotFault) -> bool {
        let Some(Inspection { recovered: Ok((log, _)), .. }) = self.inspect() else { return false };
        let marked = self.disk.files().into_iter().filter_map(|(file, bytes)| {
            let (index, _) = parse_snapshot_name(&file)?.ok()?;
            (index <= log.snapshot.index).then_some(DamagedSnapshot { index, file, bytes })
        });
        let mut marked: Vec<_> = marked.collect();
        if marked.is_empty() {
            return false;
        }
        let position = fault.rounded_position();
        let thousandths = (position * 1000.0) as usize;
        let snapshot = marked.swap_remove(thousandths % marked.len());
        self.damage_file(&snapshot.file, fault.damage, position);
        self.damaged_snapshot = Some(snapshot);
        true
    }
}

/// Faults.
impl<C: SimulatedCore> Simulation<C> {
    /// Damages a node, unless that would exceed the limit of the run. Damage to a log crashes it.
    pub(crate) fn damage(&mut self, node_index: usize, damage: DiskDamage) -> PropertyResult {
        let node = &self.nodes[node_index];
        let is_snapshot = matches!(damage, DiskDamage::Snapshot(_));
        // Further damage to a log could hide the first, which a node need not notice.
        let is_damaged = node.has_snapshot_damage() || node.damaged && !is_snapshot;
        if !node.born || node.retired || is_damaged {
            return Ok(());
        }
        let damaged = self.ids_where(|other| other.id == node.id || other.has_damage());
        let is_first = damaged.len() == 1 && self.schedule.spares == 0;
        let exceeds_minority = !is_first && !self.can_spare(&(&damaged | &self.properties.liars));
        // A fixed group that needs all of its nodes first gets damage that it can repair.
        let is_needed = is_first && !self.can_spare(&damaged);
        let is_final = match damage {
            DiskDamage::LoseEnd(..) => !C::FAULT_MODEL.repairs_lost_end(self.nodes.len()),
            other => matches!(other, DiskDamage::Wipe),
        };
        if is_needed && is_final || exceeds_minority && !self.schedule.setting.damages_majority {
            return Ok(());
        }
        self.check_last_copies()?;
        if !is_snapshot {
            self.crash(node_index, CrashLoss::Nothing);
        }
        if self.damage_disk(node_index, damage, is_needed) {
            self.coverage.add(CoverageEvent::SeveralDamaged, (damaged.len() > 1).into());
            if exceeds_minority || self.destroyed.is_some() {
                self.note_destroyed_entries();
            }
        }
        Ok(())
    }

    /// Returns false if the disk has nothing that the damage could hit.
    fn damage_disk(&mut self, node_index: usize, damage: DiskDamage, is_needed: bool) -> bool {
        let has_peers = self.nodes.len() > 1;
        let setting = &self.schedule.setting;
        let node = &mut self.nodes[node_index];
        node.damaged = match damage {
            DiskDamage::Snapshot(fault) => {
                let is_hit = node.damage_snapshot(fault);
                self.coverage.add(CoverageEvent::SnapshotDamaged, is_hit.into());
                return is_hit;
            }
            DiskDamage::FlipBit(at) if is_needed => node.flip_repairable_bit(at, has_peers),
            DiskDamage::FlipBit(at) => node.flip_bit(at),
            DiskDamage::LoseEnd(damage, at) => {
                node.has_lost_end = node.lose_end(damage, at);
                node.has_lost_end
            }
            DiskDamage::Wipe => {
                node.wipe();
                node.disk.set_ignore_syncs(setting.lying_disks);
                self.coverage.count(CoverageEvent::Wiped);
                if setting.bugs.is(Bug::WipedNodeReturns) && node.create_log(None).is_ok() {
                    self.properties.wiped(node.id);
                    return true;
                }
                true
            }
        };
        node.damaged
    }

    /// Restores a node's damaged snapshot, as an operator would, if the node is right to refuse its
    /// start with `error`. Returns true in that case.
    pub(crate) fn restore_snapshot(&mut self, node_index: usize, error: &LogError) -> bool {
        let node = &self.nodes[node_index];
        let Some(DamagedSnapshot { index, file, bytes }) = &node.damaged_snapshot else {
            return false;
        };
        let (files, Some(found)) = (node.disk.files(), node.inspect()) else { return false };
        let is_right = match error {
            LogError::DamagedSnapshot { .. } | LogError::MissingSnapshot { .. } => {
                found.recovered.map_or(self.nodes.len() == 1, |(log, first)| {
                    let mut known = log.configurations.iter().map(|(_, members)| members);
                    let is_alone = |members: &Configuration| members.members().len() == 1;
                    is_alone(&log.snapshot.configuration)
                        && known.all(is_alone)
                        && first > LogIndex(1)
                })
            }
            // A newer snapshot beside a missing one looks as if the log had lost its last writes.
            LogError::Corrupt { what, .. } => {
                let is_newer = |name: &&String| {
                    parse_snapshot_name(name).is_some_and(|it| it.is_ok_and(|it| it.0 > *index))
                };
                !files.contains_key(file)
                    && files.keys().filter(is_newer).any(|it| what.contains(it))
            }
            _ => false,
        };
        if !is_right || files.get(file) == Some(bytes) {
            return false;
        }
        replace_file(&node.disk, file, bytes);
        let id = node.id;
        self.story
            .record(self.now, || format!("{id} needs an operator to restore {file}: {error}"));
        self.coverage.count(CoverageEvent::SnapshotRestored);
        true
    }
}

/// Checks.
impl<C: SimulatedCore> Simulation<C> {
    /// Counts and checks a node's report about a snapshot.
    pub(crate) fn check_notice(
        &mut self,
        node_index: usize,
        notice: SnapshotNotice,
    ) -> PropertyResult {
        let id = self.nodes[node_index].id;
        self.story.record(self.now, || format!("{id} reports: {notice}"));
        self.coverage.count(match notice {
            SnapshotNotice::Damaged(_) => CoverageEvent::SnapshotFoundDamaged,
            SnapshotNotice::Replaced(Replacement::NewSnapshot) => CoverageEvent::SnapshotRewritten,
            SnapshotNotice::Replaced(Replacement::OwnLog) => CoverageEvent::LogReplayed,
            SnapshotNotice::Replaced(Replacement::Peers) => CoverageEvent::SnapshotFetched,
            SnapshotNotice::Rejected { .. } => CoverageEvent::SnapshotRejected,
        });
        // A script may change a disk by itself, and a shortened log may name a deleted snapshot.
        let node = &self.nodes[node_index];
        let may_be_damaged =
            node.damaged_snapshot.is_some() || node.has_lost_end || self.script.is_some();
        match notice {
            SnapshotNotice::Damaged(it) if !may_be_damaged => {
                Err(unsound(format!("node {id} wrongly reports that {it}")))
            }
            SnapshotNotice::Rejected { index, lacked_space: true, .. } => {
                self.count_refetch(node_index)?;
                self.count_rejection(node_index, index)
            }
            SnapshotNotice::Rejected { index, why, .. } if self.properties.liars.is_empty() => {
                let how = format!("node {id} was sent a damaged snapshot of entry {index}: {why}");
                SNAPSHOT_REPAIR.violated(how)
            }
            _ => Ok(()),
        }
    }

    /// Checks that a node which fetches snapshots by itself pauses after it rejects one.
    fn count_refetch(&mut self, node_index: usize) -> PropertyResult {
        let node = &mut self.nodes[node_index];
        if !node.repairing && C::FAULT_MODEL.capabilities().stable_leader {
            return Ok(());
        }
        node.refetches.retain(|at| *at + REFETCH_PERIOD > self.now);
        node.refetches.push(self.now);
        if node.refetches.len() <= MAX_REFETCHES {
            return Ok(());
        }
        SNAPSHOT_REPAIR.violated(format!(
            "node {} has fetched and rejected {} snapshots within {REFETCH_PERIOD:?}",
            node.id,
            node.refetches.len()
        ))
    }

    fn count_rejection(&mut self, node_index: usize, index: LogIndex) -> PropertyResult {
        let leader = &self.nodes[self.leader()];
        let Some(core) = leader.core().filter(|_| leader.leads) else { return Ok(()) };
        let newest = core.status().snapshot_index;
        let node = &mut self.nodes[node_index];
        if newest <= index || node.repairing {
            return Ok(());
        }
        let before = if node.rejected.0 == index { node.rejected.1 } else { 0 };
        node.rejected = (index, before + 1);
        if before < MAX_REJECTIONS {
            return Ok(());
        }
        SNAPSHOT_REPAIR.violated(format!(
            "node {} has rejected the snapshot of entry {index} {before} times, and is sent it \
             again although the leader has one of entry {newest}",
            node.id
        ))
    }

    /// Checks that the members of a healed cluster repair their logs and snapshots.
    pub(crate) fn await_repairs(&mut self) -> PropertyResult {
        for _ in 0..MAX_INSPECTIONS {
            if self.unrepaired_member().is_none() {
                break;
            }
            // A recovery needs the answer of every voter, so an operator removes the dead ones.
            let dead = &self.ids_where(|node| node.retired) & &self.members.1.voters;
            if let Some(id) = dead.first() {
                self.send_admin_request(OperatorRequest::Remove { target: Target::Node(*id) })?;
            }
            self.run(self.now + INSPECTION_INTERVAL, |_| false)?;
        }
        let Some(node) = self.unrepaired_member() else { return Ok(()) };
        let rule = if node.repairing || node.damaged { &progress::RULE } else { &SNAPSHOT_REPAIR };
        rule.violated(format!(
            "node {} is still damaged after {:?} without faults\n{}",
            node.id,
            INSPECTION_INTERVAL * MAX_INSPECTIONS,
            self.describe()
        ))
    }

    fn unrepaired_member(&self) -> Option<&Node<C>> {
        let members = self.members.1.members();
        self.nodes.iter().filter(|node| !node.retired && members.contains(&node.id)).find(|node| {
            // A liar that delays its own requests may need longer to catch up.
            let recovers = node.has_lost_end && !self.properties.liars.contains(&node.id);
            node.repairing || recovers || node.has_snapshot_damage()
        })
    }
}
