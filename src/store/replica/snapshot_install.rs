//! Installation of a snapshot that the leader sent.
//!
//! # The problem
//! When the core requests the installation, the snapshot is complete, verified and durable, and the
//! core counts its entries as applied. But building a state machine of a gigabyte takes seconds.
//! Meanwhile the node must continue to answer heartbeats, and the core hands over the entries that
//! follow.
//!
//! # The rule
//! The replica reads the parts one by one, each in its own turn, into a *second* state machine.
//! Until that one is complete, the first one stays in use. It answers stale reads. Linearizable
//! reads wait, because it has not applied the entries that they need. Entries that the core hands
//! over [wait](super::apply) too. Then the second machine replaces the first, and the waiting
//! entries are applied.
//!
//! The two machines share the values that have not changed. A replica that has served nothing
//! [since its start](super::start_barrier) needs no first machine, and frees its keys beforehand.
//!
//! The snapshot also covers writes that were proposed here at or before its index. Their outcomes
//! are part of the state but cannot be determined from it, so their clients get "unknown".
//!
//! # Caveats
//! If the snapshot turns out to be damaged during the installation, although it was verified a
//! moment before, the disk or the memory is unreliable. The log may no longer contain anything
//! before the snapshot. So the node stops and reports the problem. The next start loads the same
//! snapshot, because its mark is in the log, and [replaces](super::repair) it if it is damaged.

use bytes::Bytes;

use super::Fatal;
use super::context::Context;
use kvraft_core_api::{Consensus, SnapshotMetadata};
use kvraft_kv::{AppliedState, Restore};
use kvraft_storage::snapshot_format::snapshot_name;
use kvraft_storage::{Disk, LogError, SegmentLog};
use kvraft_types::LogIndex;

/// Installation of a snapshot in progress.
#[derive(Clone, Debug)]
pub struct SnapshotInstall {
    mark: SnapshotMetadata,
    restore: Restore,
    /// Offset of the part that is being read.
    at: u64,
}

impl SnapshotInstall {
    /// Returns the last entry that the snapshot covers.
    pub fn index(&self) -> LogIndex {
        self.mark.index
    }
}

/// Installer of received snapshots.
#[derive(Default)]
pub(super) struct Installer {
    /// Last received snapshot, until the core decides what to do with it.
    pub received: Option<SnapshotMetadata>,
    current: Option<SnapshotInstall>,
}

impl Installer {
    /// Returns the index of the snapshot that is being installed.
    pub fn index(&self) -> Option<LogIndex> {
        self.current.as_ref().map(SnapshotInstall::index)
    }

    /// Starts to install the received snapshot of `index`.
    pub fn begin(
        &mut self,
        cx: &mut Context<impl Consensus>,
        log: &mut SegmentLog<impl Disk>,
        index: LogIndex,
    ) {
        let Some(mark) = self.received.take().filter(|mark| mark.index == index) else {
            cx.failure
                .get_or_insert(Fatal::Snapshot { index, why: "it was never received".into() });
            return;
        };
        self.current = Some(SnapshotInstall { mark, restore: cx.state.begin_restore(), at: 0 });
        log.read_part(index, 0);
    }

    /// Takes a part that the log has read. Returns true if the state was replaced.
    pub fn take_part(
        &mut self,
        cx: &mut Context<impl Consensus>,
        log: &mut SegmentLog<impl Disk>,
        (index, at): (LogIndex, u64),
        (part, next): (Option<Bytes>, Option<u64>),
    ) -> Result<bool, String> {
        let current = self.current.as_mut().filter(|it| (it.index(), it.at) == (index, at));
        let Some(current) = current else { return Ok(false) };
        let part = part.ok_or("a part of it is unreadable, although it was verified on arrival")?;
        current.restore.take(&part).map_err(|error| error.to_string())?;
        if let Some(next) = next {
            current.at = next;
            log.read_part(index, next);
        } else if let Some(SnapshotInstall { mark, restore, .. }) = self.current.take() {
            (cx.options.discard)(cx.state.restore(mark, restore)?);
            cx.counters.snapshots_installed += 1;
        }
        Ok(next.is_none())
    }
}

/// Loads the snapshot of `mark` at a start, if there is one.
pub fn load(
    log: &mut SegmentLog<impl Disk>,
    mark: &SnapshotMetadata,
    state: &mut AppliedState,
) -> Result<(), LogError> {
    let SnapshotMetadata { index, term, .. } = *mark;
    if index == LogIndex(0) {
        state.configuration = mark.configuration.clone();
        return Ok(());
    }
    let mut restore = state.begin_restore();
    log.load_snapshot(index, &mut |part| restore.take(part).map_err(|e| e.to_string()))?;
    let file = snapshot_name(index, term);
    let unusable = |what| LogError::DamagedSnapshot { index, file, offset: 0, what };
    state.restore(mark.clone(), restore).map(drop).map_err(unusable)
}
