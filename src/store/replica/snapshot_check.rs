//! Checks of the newest snapshot while the replica runs.
//!
//! # The problem
//! A running replica rarely reads its snapshot. Damage would stay hidden until a follower needs the
//! file, or until the next start. By then the state in memory, from which the file is easily
//! written again, may be gone. In a cluster of one it was the only other copy.
//!
//! # The rule
//! The replica verifies one piece of the file at a fixed interval, round and round. The log also
//! verifies every chunk that it reads for a peer. An operator's request for a snapshot that exists
//! already is answered after a check of the whole file, because a backup is about to copy it.
//! Damage is reported, and makes a [new snapshot](super::snapshots) due.
//!
//! A replica that finds the damage at its start has no state, and [repairs](super::repair) first.

use std::time::Duration;

use crate::context::Context;
use crate::snapshot_notice::{Replacement, SnapshotNotice};
use kvraft_core_api::Consensus;
use kvraft_storage::{Disk, SegmentLog, snapshot_repair};
use kvraft_types::known_bugs::RepairBug;
use kvraft_types::{Instant, LogIndex};

/// Time between the checks of two pieces, each of 1 MiB.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Minimum time from one replacement to the next, for a disk that fails every read.
const REPLACEMENT_INTERVAL: Duration = Duration::from_secs(1);

/// Schedule of the checks, and the state of a replacement.
#[derive(Debug, Default)]
pub(super) struct SnapshotCheck {
    /// `None` while there is no snapshot.
    next_piece: Option<Instant>,
    /// Snapshot for whose check an operator waits.
    requested: Option<LogIndex>,
    /// Damaged snapshot on which the log still depends.
    damaged: Option<LogIndex>,
    next_replacement: Instant,
}

impl SnapshotCheck {
    pub fn next_deadline(&self) -> Option<Instant> {
        self.next_piece
    }

    /// Starts to check the whole snapshot of `index` for an operator.
    pub fn request(&mut self, log: &mut SegmentLog<impl Disk>, index: LogIndex) {
        self.requested = Some(index);
        self.next_replacement = Instant::default();
        snapshot_repair::check_whole(log, index);
    }

    /// Returns the snapshot of a request once it has proved to be intact.
    pub fn take_confirmed(&mut self, log: &SegmentLog<impl Disk>) -> Option<LogIndex> {
        let checked = self.requested.take_if(|_| !snapshot_repair::is_checking(log))?;
        snapshot_repair::damage(log, checked).is_none().then_some(checked)
    }

    /// Continues the checks of the `newest` snapshot. Returns true if it must be replaced now.
    pub fn maintain(
        &mut self,
        cx: &mut Context<impl Consensus>,
        log: &mut SegmentLog<impl Disk>,
        newest: LogIndex,
    ) -> bool {
        let bugs = cx.options.consensus.bugs;
        if self.next_piece.take_if(|due| *due <= cx.now).is_some() {
            snapshot_repair::check_next_piece(log, newest);
        }
        if newest > LogIndex(0) && !bugs.is(RepairBug::SnapshotNeverChecked) {
            self.next_piece.get_or_insert(cx.now + CHECK_INTERVAL);
        }
        while let Some(unusable) = snapshot_repair::take_damage(log) {
            self.damaged = self.damaged.max(Some(unusable.index));
            cx.notices.push(SnapshotNotice::Damaged(unusable));
        }
        let Some(damaged) = self.damaged else { return false };
        if log.marked() > damaged || snapshot_repair::damage(log, damaged).is_none() {
            self.damaged = None;
            self.next_replacement = cx.now + REPLACEMENT_INTERVAL;
            cx.notices.push(SnapshotNotice::Replaced(Replacement::NewSnapshot));
            return false;
        }
        damaged == newest
            && self.next_replacement <= cx.now
            && !bugs.is(RepairBug::SnapshotNotRewritten)
    }
}
