//! Detection of damaged snapshots, and the changes with which a log does without one.
//!
//! A snapshot file is verified when it is loaded, whenever a chunk of it is read for a peer, and on
//! request ([`check_next_piece`], [`check_whole`]). A file that fails is *unusable*: the log
//! serves nothing from it, and a new snapshot of the same index overwrites it. The log never
//! deletes it for being unusable, because a read may have failed for a passing reason.
//!
//! If the marked snapshot is unusable at a start, the log can [`rewind`] to an earlier state, or
//! [adopt](SegmentLog::adopt_snapshot) a later one. Either becomes durable when the log
//! [heals](SegmentLog::heal).
//!
//! These are functions and not methods, because the methods of [`SegmentLog`] are public API.

use super::disk::Disk;
use super::log::SegmentLog;
pub use super::snapshot_file::UnusableSnapshot;
use kvraft_core_api::{Entry, SnapshotMetadata};
use kvraft_types::LogIndex;

/// Returns the damage of the snapshot of `index`, if any was found.
pub fn damage(log: &SegmentLog<impl Disk>, index: LogIndex) -> Option<&UnusableSnapshot> {
    log.snapshots.files.get(&index)?.unusable.as_ref()
}

/// Returns an unusable snapshot that no earlier call has returned.
pub fn take_damage(log: &mut SegmentLog<impl Disk>) -> Option<UnusableSnapshot> {
    let mut files = log.snapshots.files.values_mut();
    let file = files.find(|file| !file.is_usable() && !file.is_reported)?;
    file.is_reported = true;
    file.unusable.clone()
}

/// Verifies one piece of the snapshot of `index` in the background. Successive calls go round the
/// file.
pub fn check_next_piece(log: &mut SegmentLog<impl Disk>, index: LogIndex) {
    log.snapshots.check_next_piece(index);
    log.start_background();
}

/// Verifies the whole snapshot of `index` in the background.
pub fn check_whole(log: &mut SegmentLog<impl Disk>, index: LogIndex) {
    log.snapshots.check_whole(index);
    log.start_background();
}

/// Returns true until the checks that were requested are done.
pub fn is_checking(log: &SegmentLog<impl Disk>) -> bool {
    log.snapshots.check.is_reading
}

/// Makes a log that was just opened refuse writes until it has healed.
pub fn suspend(log: &mut SegmentLog<impl Disk>) {
    log.is_damaged = true;
}

/// Makes the log continue from `base`, an intact snapshot before the marked one or the empty
/// state. `entries` must include all between `base` and the log's first entry.
pub fn rewind(
    log: &mut SegmentLog<impl Disk>,
    base: SnapshotMetadata,
    entries: impl IntoIterator<Item = Entry>,
) {
    log.repaired.extend(entries.into_iter().map(|entry| (entry.index, entry)));
    log.writer.contents.metadata.snapshot = base;
    log.gives_up_data = true;
}

/// Replaces the snapshot and all entries with the `founding` entry. The hard state stays.
pub fn reset(log: &mut SegmentLog<impl Disk>, founding: Entry) {
    let metadata = &mut log.writer.contents.metadata;
    metadata.damaged.clear();
    metadata.last_index = founding.index;
    rewind(log, SnapshotMetadata::default(), [founding]);
}
