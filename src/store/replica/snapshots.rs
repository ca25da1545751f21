//! Snapshots that this replica takes of its own state while writes continue.
//!
//! # The problem
//! A snapshot of a large state takes long to write. Writes must continue meanwhile, and the
//! snapshot must capture *one* moment. If all replicas took their snapshots at the same time, all
//! disks would be busy at once. And a snapshot must never contain more than the durable log: a node
//! that lost the end of its log in a crash would otherwise return with entries in its state that
//! were never committed.
//!
//! # The rule
//! 1. *Start*: about [`snapshot_log_bytes`](super::Options::snapshot_log_bytes) of commands have
//!    been applied since the last snapshot. This threshold varies by up to a quarter for each
//!    snapshot, according to the replica's own seed, so that replicas drift apart. A snapshot also
//!    starts if an operator requests one, or if the state has shrunk by as much, to less than half.
//!    In that case the last snapshot uses far more disk space than the next one will.
//!    A large state waits for more: 80 to 100 % of its own size. With a fixed threshold, the bytes
//!    written to fill a store would grow with the square of its size.
//!    A snapshot starts at once if the newest one is damaged, or if a peer needs a newer one for
//!    its [repair](super::repair).
//! 2. *Content*: a clone of the state machine as of the last applied entry. The clone takes O(1).
//! 3. *Writing*: one part at a time; the next part follows when the previous one is durable. So the
//!    disk never gets more than one part besides the log's own groups, and memory holds one part.
//! 4. *End*: the log itself must be durable up to the snapshot's index. Only then is the core
//!    informed. It marks the snapshot in the log and decides which entries may be deleted.
//!
//! ```text
//!   clone ─► begin, part ─► (durable) part ─► … ─► finish, once the log is durable that far
//!         ─► SnapshotSaved ─► core ─► Persist{mark} ─► Compact{to} ─► segments, old snapshots go
//! ```
//!
//! # Disk usage
//! The disk holds the newest snapshot, an older one while it is being sent, and part of the log
//! before the newest snapshot. A follower that is slightly behind gets entries from this part,
//! which is faster than sending the whole state. The core keeps
//! [`keep_entries`](kvraft_core_api::Config::keep_entries) entries. But a number of entries does
//! not limit their size, and ten thousand large values fill a disk. So this replica tells its core
//! to compact what exceeds [`keep_log_bytes`](super::Options::keep_log_bytes), or a quarter of the
//! snapshot's size if that is larger. While a follower lacks entries that the snapshot covers, the
//! limit is the snapshot's whole size. It must not be lower:
//!
//! 1. S2 lacks entries that are deleted. S1 sends its snapshot, which takes ten seconds.
//! 2. Meanwhile clients write, and S1 takes further snapshots.
//! 3. S2 has installed the snapshot and needs the entries of these ten seconds. If they were
//!    deleted, S1 would have to send another snapshot, and another.
//!
//! As long as the link carries more than the clients write, those entries are smaller than the
//! snapshot. So they still exist.
//!
//! # Caveats
//! No snapshot is taken while a received one is being installed, because the state is about to be
//! replaced.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::common_snapshots::CommonSnapshots;
use crate::context::Context;
use kvraft_core_api::{Consensus, Entry, Input};
use kvraft_kv::{AppliedState, MachineSnapshot, StateMachine};
use kvraft_storage::{Disk, SegmentLog};
use kvraft_types::known_bugs::Bug;
use kvraft_types::{Instant, LogIndex, Random};

/// Delay before the next attempt after a failed snapshot. The usual cause is a full disk.
const RETRY_AFTER: Duration = Duration::from_secs(10);

/// Size in bytes that counts for each entry in addition to its payload.
const ENTRY_BYTES: u64 = 40;

/// Size of a state that is cheap enough to write as often as the settings ask.
const SMALL_STATE_BYTES: u64 = 1 << 20;

/// Snapshots that this replica takes of its own state.
#[derive(Clone, Debug)]
pub struct Snapshots {
    log_bytes: u64,
    random: Random,
    /// Threshold for the next snapshot, close to `log_bytes`.
    threshold: u64,
    /// Bytes of log applied since the state of the last snapshot.
    applied_bytes: u64,
    /// Last entry that a snapshot on this replica covers.
    newest: LogIndex,
    /// Size of the state at the last snapshot; `None` right after a start or an installation.
    state_bytes: Option<u64>,
    /// State at the last cleanup of the disk: the index that the snapshot's mark covered, and the
    /// snapshots that were still being read.
    last_cleanup: (LogIndex, BTreeSet<LogIndex>),
    /// Last entry for which a repairing peer has requested a snapshot.
    needed_by_peer: LogIndex,
    /// Last entry to discard on request, once the mark of its snapshot is durable.
    discard_up_to: Option<LogIndex>,
    job: Option<SnapshotJob>,
    pub(super) retry_at: Option<Instant>,
    /// State before the last entry, used only to simulate a known bug.
    before_last: Option<StateMachine>,
    common: CommonSnapshots,
}

/// Snapshot that is being written.
#[derive(Clone, Debug)]
struct SnapshotJob {
    index: LogIndex,
    /// Part of [`Snapshots::applied_bytes`] that the snapshot covers.
    applied_bytes: u64,
    stage: SnapshotStage,
}

#[derive(Clone, Debug)]
enum SnapshotStage {
    /// A part is being written to the disk; these parts follow.
    Writing(Box<MachineSnapshot>),
    /// All parts are written, but the log is not durable up to the snapshot's index yet.
    Written,
    /// The snapshot is getting its final name.
    Finishing,
}

impl Snapshots {
    /// Creates the state of a replica whose newest snapshot covers the log up to `newest`.
    pub fn starting_from(newest: LogIndex, log_bytes: u64, seed: u64) -> Snapshots {
        let mut snapshots = Snapshots {
            log_bytes,
            random: Random::from_seed(seed.rotate_left(17)),
            threshold: 0,
            applied_bytes: 0,
            newest,
            state_bytes: None,
            last_cleanup: (LogIndex(0), BTreeSet::new()),
            needed_by_peer: LogIndex(0),
            discard_up_to: None,
            job: None,
            retry_at: None,
            before_last: None,
            common: CommonSnapshots::default(),
        };
        snapshots.draw_threshold();
        snapshots
    }

    fn draw_threshold(&mut self) {
        let spread = self.log_bytes / 2;
        let less = self.log_bytes - self.log_bytes / 4;
        self.threshold = less.saturating_add(self.random.below(spread.saturating_add(1).max(1)));
    }

    /// Counts an applied entry with `bytes` of payload.
    pub fn count(&mut self, bytes: usize) {
        self.applied_bytes += bytes as u64 + ENTRY_BYTES;
    }

    /// Keeps the state before the last entry, to simulate a known bug.
    pub fn remember(&mut self, machine: StateMachine) {
        self.before_last = Some(machine);
    }

    /// Returns the last entry that a snapshot on this replica covers.
    pub fn newest(&self) -> LogIndex {
        self.newest
    }

    /// Returns the index of the snapshot that is being written.
    pub fn taking(&self) -> Option<LogIndex> {
        self.job.as_ref().map(|job| job.index)
    }

    /// Records that a received snapshot of `index` has replaced the state.
    pub fn installed(&mut self, index: LogIndex) {
        self.newest = index;
        self.state_bytes = None;
        self.applied_bytes = 0;
        self.before_last = None;
    }

    /// Records that the state equals that of the newest snapshot, after a start or an installation.
    pub(super) fn restored(&mut self, cx: &Context<impl Consensus>) {
        if !cx.capabilities().independent_snapshots {
            self.common.keep(cx);
        }
    }

    /// Makes a snapshot due, unless the newest one covers the applied entry `index`.
    pub(super) fn cover_for_peer(&mut self, index: LogIndex) {
        self.needed_by_peer = self.needed_by_peer.max(index);
    }

    /// Counts an entry before it is applied.
    pub(super) fn before_apply(&mut self, cx: &mut Context<impl Consensus>, entry: &Entry) {
        self.count(entry.size());
        if !cx.capabilities().independent_snapshots {
            self.common.count(cx, entry);
        }
        if cx.options.consensus.bugs.is(Bug::SnapshotAheadOfState) {
            self.remember(cx.state.machine().clone());
        }
    }

    /// Returns the newest state of which this replica may take a snapshot.
    pub(super) fn newest_state<'a>(
        &'a self,
        cx: &'a Context<impl Consensus>,
    ) -> Option<&'a AppliedState> {
        match cx.capabilities().independent_snapshots {
            true => Some(&cx.state),
            false => self.common.peek(),
        }
    }

    /// Finishes a snapshot that waited for the log.
    pub(super) fn finish_if_durable(
        &mut self,
        log: &mut SegmentLog<impl Disk>,
        core: &impl Consensus,
    ) {
        if let Some(SnapshotJob { index, stage, .. }) = &mut self.job
            && matches!(stage, SnapshotStage::Written)
            && core.status().durable_index >= *index
        {
            log.snapshot_finish();
            *stage = SnapshotStage::Finishing;
        }
    }

    /// Starts a snapshot if one is due, if an operator has requested one, or if the newest one is
    /// damaged. Only in the last case may it have the same index.
    pub(super) fn begin_if_due(
        &mut self,
        cx: &mut Context<impl Consensus>,
        log: &mut SegmentLog<impl Disk>,
        is_requested: bool,
        is_damaged: bool,
    ) {
        self.state_bytes.get_or_insert_with(|| cx.state.usage().size);
        let is_wanted = is_requested
            || self.needed_by_peer > self.newest
            || self.has_log_grown()
            || self.has_state_shrunk(cx);
        let state = match cx.capabilities().independent_snapshots {
            _ if self.job.is_some() || self.retry_at.is_some_and(|at| at > cx.now) => return,
            true => Some(&cx.state)
                .filter(|state| is_damaged || is_wanted && state.index() > self.newest),
            false => self.common.latest().filter(|it| is_damaged || it.index() > self.newest),
        };
        let Some((mark, mut parts)) = state.and_then(AppliedState::snapshot) else { return };
        let index = mark.index;
        if let Some(mut before) = self.before_last.take() {
            before.skip(index);
            parts = before.snapshot();
        }
        log.snapshot_begin(mark);
        self.state_bytes = Some(cx.state.usage().size);
        self.draw_threshold();
        let stage = SnapshotStage::Writing(Box::new(parts));
        self.job = Some(SnapshotJob { index, applied_bytes: self.applied_bytes, stage });
        self.write_next_part(cx, log);
    }

    /// True if the log since the last snapshot is worth the cost of the next one.
    fn has_log_grown(&self) -> bool {
        let Snapshots { applied_bytes, threshold, log_bytes, state_bytes, .. } = *self;
        let state = u128::from(state_bytes.unwrap_or(0).saturating_sub(SMALL_STATE_BYTES));
        // The share varies as the threshold does, so that large replicas also drift apart.
        let share =
            || state / 2 + state * 2 / 5 * u128::from(threshold) / u128::from(log_bytes.max(1));
        applied_bytes >= threshold && u128::from(applied_bytes) >= share()
    }

    /// True if the last snapshot uses far more disk space than a snapshot of the current state
    /// would.
    fn has_state_shrunk(&self, cx: &Context<impl Consensus>) -> bool {
        let Snapshots { state_bytes, threshold, .. } = *self;
        let (size, state_bytes) = (cx.state.usage().size, state_bytes.unwrap_or(0));
        // The state continues to shrink until all compacted versions are gone.
        size < state_bytes / 2 && state_bytes - size >= threshold && !cx.state.usage().has_garbage
    }

    /// Writes the next part after the previous one has become durable.
    pub(super) fn write_next_part(
        &mut self,
        cx: &mut Context<impl Consensus>,
        log: &mut SegmentLog<impl Disk>,
    ) {
        let Some(SnapshotJob { stage, .. }) = &mut self.job else { return };
        let SnapshotStage::Writing(parts) = stage else { return };
        if let Some(part) = parts.next() {
            log.snapshot_write(&part);
        } else if let SnapshotStage::Writing(parts) =
            std::mem::replace(stage, SnapshotStage::Written)
        {
            (cx.options.discard)(parts.into_machine());
        }
    }

    /// Handles a snapshot that is durable under its final name.
    pub(super) fn saved(&mut self, cx: &mut Context<impl Consensus>, index: LogIndex) {
        if let Some(job) = self.job.take_if(|job| job.index == index) {
            self.applied_bytes -= job.applied_bytes.min(self.applied_bytes);
        }
        self.newest = self.newest.max(index);
        cx.counters.snapshots_taken += 1;

        cx.inputs.push_back(Input::SnapshotSaved { index });
    }

    /// Returns false for a snapshot that was abandoned for a received one, which is no failure.
    pub(super) fn failed(&mut self, cx: &mut Context<impl Consensus>, index: LogIndex) -> bool {
        let Some(job) = self.job.take_if(|job| job.index == index) else { return false };
        if let SnapshotStage::Writing(parts) = job.stage {
            (cx.options.discard)(parts.into_machine());
        }
        cx.counters.snapshots_failed += 1;
        self.retry_at = Some(cx.now + RETRY_AFTER);
        true
    }

    /// Abandons the snapshot that is being written, if any, because the state is about to be
    /// replaced.
    pub(super) fn abandon(
        &mut self,
        cx: &mut Context<impl Consensus>,
        log: &mut SegmentLog<impl Disk>,
    ) {
        self.common.restart(&cx.options);
        let Some(SnapshotJob { stage, .. }) = self.job.take() else { return };
        log.snapshot_abort();
        if let SnapshotStage::Writing(parts) = stage {
            (cx.options.discard)(parts.into_machine());
        }
    }

    pub(super) fn discard_covered_entries(&mut self) {
        self.discard_up_to = Some(self.newest);
    }

    /// Removes older snapshots and excess log. This is possible when the mark of the newest
    /// snapshot has become durable, or when an older snapshot is no longer being read.
    pub(super) fn clean_up_disk(
        &mut self,
        cx: &mut Context<impl Consensus>,
        log: &mut SegmentLog<impl Disk>,
        core: &impl Consensus,
        in_use: BTreeSet<LogIndex>,
    ) {
        let covered = log.marked();
        if let Some(to) = self.discard_up_to.take_if(|to| *to <= covered) {
            cx.inputs.push_back(Input::Compact { to });
        }
        if self.last_cleanup.0 == covered && self.last_cleanup.1 == in_use {
            return;
        }
        log.retain_snapshots(&in_use);
        let newest = log.snapshots().last().map_or(0, |(_, bytes)| *bytes);
        // Without a stable leader, no member knows how far the others are.
        let is_needed = !cx.capabilities().stable_leader
            || core.status().peers.values().any(|peer| peer.match_index < covered);
        let share = if is_needed { newest } else { newest / 4 };
        if let Some(to) = log.surplus(cx.options.keep_log_bytes.max(share)) {
            cx.inputs.push_back(Input::Compact { to });
        }
        self.last_cleanup = (covered, in_use);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_take_their_snapshots_at_different_times_around_the_same_size() {
        let mut seen = std::collections::BTreeSet::new();
        for seed in 0..50 {
            let mut snapshots = Snapshots::starting_from(LogIndex(0), 1 << 20, seed);
            for _ in 0..20 {
                snapshots.draw_threshold();
                assert!((786_432..=1_310_720).contains(&snapshots.threshold));
                seen.insert(snapshots.threshold);
            }
        }
        assert!(seen.len() > 900);
        let never = Snapshots::starting_from(LogIndex(0), u64::MAX, 7);
        assert!(never.threshold > u64::MAX / 2);
    }

    #[test]
    fn the_log_between_snapshots_is_proportional_to_a_large_state() {
        for (state_mib, expected_mib) in [(0, 48..=80), (50, 48..=80), (1_000, 799..=1_000)] {
            for seed in 0..50 {
                let mut snapshots = Snapshots::starting_from(LogIndex(0), 64 << 20, seed);
                snapshots.state_bytes = Some(state_mib << 20);
                while !snapshots.has_log_grown() {
                    snapshots.count(1 << 20);
                }
                let log_mib = snapshots.applied_bytes >> 20;
                assert!(expected_mib.contains(&log_mib), "{log_mib} MiB for {state_mib} MiB");
            }
        }
    }
}
