//! Damage to durable data, and the checks of its repair.
//!
//! # The problem
//! Damage can destroy the last copy of some data. The cluster then stops for good, and is right to.
//! Such a run cannot tell whether the repairs work.
//!
//! # The rule
//! Only one node is damaged at a time, and only so that the cluster can recover. Where that depends
//! on later events, an operator restores the snapshot's file if the node rightly refuses to start.
//! The simulator judges all of this from the disks, not from what the nodes report.

use std::time::Duration;

use super::SimulatedCore;
use super::coverage::CoverageEvent;
use super::node::{DamagedSnapshot, Node};
use super::properties::soundness::unsound;
use super::properties::{PropertyResult, Rule};
use super::schedule::CrashLoss;
use super::simulation::Simulation;
use super::snapshot_fault::SnapshotFault;
use kvraft_chaos::catalog::Damage;
use kvraft_known_bugs::Bug;
use kvraft_replica::{Replacement, SnapshotNotice};
use kvraft_storage::LogError;
use kvraft_storage::inspect::Inspection;
use kvraft_storage::memory_disk::replace_file;
use kvraft_storage::snapshot_format::parse_snapshot_name;
use kvraft_types::{LogIndex, NodeId};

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

/// Interval and number of the inspections within which a healed cluster must have replaced its
/// damaged snapshots.
const INSPECTION_INTERVAL: Duration = Duration::from_millis(500);
const MAX_INSPECTIONS: u32 = 120;

impl<C: SimulatedCore> Node<C> {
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
    /// Crashes a node and corrupts or empties its disk. If its peers cannot repair it, the cluster
    /// loses it permanently, so only one node may be damaged at a time. A cluster that needs all of
    /// its nodes gets only damage that it can repair.
    pub fn damage(&mut self, node_index: usize, corrupt_at: Option<f64>) {
        let bug = self.schedule.setting.bugs.is(Bug::WipedNodeReturns);
        let is_intact = |node: &Node<C>| !node.damaged && !node.has_snapshot_damage();
        if !(bug || self.nodes.iter().all(is_intact)) || !self.nodes[node_index].born {
            return;
        }
        let is_needed = !self.can_spare(self.nodes[node_index].id);
        if is_needed && (corrupt_at.is_none() || self.schedule.spares > 0) {
            return;
        }
        self.crash(node_index, CrashLoss::Nothing);
        let has_peers = self.nodes.len() > 1;
        let node = &mut self.nodes[node_index];
        match corrupt_at {
            Some(share) if is_needed => node.damaged = node.flip_repairable_bit(share, has_peers),
            Some(share) => node.damaged = node.flip_bit(share),
            None => {
                node.wipe();
                node.disk.set_ignore_syncs(self.schedule.setting.lying_disks);
                node.damaged = true;
                self.coverage.count(CoverageEvent::Wiped);
                if bug && self.nodes[node_index].create_log(None).is_ok() {
                    self.nodes[node_index].damaged = false;
                    self.properties.wiped(self.nodes[node_index].id);
                }
            }
        }
    }

    /// Damages a snapshot of a node. The node's log may be damaged already, but no other node.
    /// Nothing happens if members change, because the peers that the node knows may all leave.
    pub(crate) fn damage_snapshot(&mut self, node_index: usize, fault: SnapshotFault) {
        if fault.crashes {
            self.crash(node_index, CrashLoss::Nothing);
        }
        let id = self.nodes[node_index].id;
        let is_damaged = |it: &Node<C>| it.damaged && it.id != id || it.has_snapshot_damage();
        if self.schedule.spares == 0
            && !self.nodes.iter().any(is_damaged)
            && self.nodes[node_index].damage_snapshot(fault)
        {
            self.coverage.count(CoverageEvent::SnapshotDamaged);
        }
    }

    /// Returns true if the cluster keeps a quorum without `id`, in every configuration that a
    /// node knows.
    pub(crate) fn can_spare(&self, id: NodeId) -> bool {
        let cores = self.nodes.iter().filter_map(Node::core);
        let known = cores.map(|core| core.status().configuration);
        let is_left = |other: &&NodeId| **other != id && self.has_intact_disk(**other);
        known.chain([self.members.1.clone()]).all(|configuration| {
            [&configuration.voters, &configuration.outgoing].iter().all(|voters| {
                let left = voters.iter().filter(is_left).count();
                voters.is_empty() || C::FAULT_MODEL.is_quorum(left, voters.len())
            })
        })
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
                let has_whole_log = found.recovered.is_ok_and(|(_, first)| first == LogIndex(1));
                self.nodes.len() == 1 && !has_whole_log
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

    /// Checks that the nodes of a healed cluster replace their damaged snapshots by themselves.
    pub(crate) fn await_intact_snapshots(&mut self) -> PropertyResult {
        let find = |nodes: &[Node<C>]| {
            nodes.iter().find(|node| !node.retired && node.has_snapshot_damage()).map(|it| it.id)
        };
        for _ in 0..MAX_INSPECTIONS {
            if find(&self.nodes).is_none() {
                break;
            }
            self.run(self.now + INSPECTION_INTERVAL, |_| false)?;
        }
        let Some(id) = find(&self.nodes) else { return Ok(()) };
        SNAPSHOT_REPAIR.violated(format!(
            "the snapshot of node {id} is still damaged after {:?} without faults\n{}",
            INSPECTION_INTERVAL * MAX_INSPECTIONS,
            self.describe()
        ))
    }
}
