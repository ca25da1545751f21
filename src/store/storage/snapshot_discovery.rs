//! Snapshots that are present at start-up, and the rule that decides which of them count.
//!
//! The snapshot mark in the log decides. A newer snapshot is an orphan: the node crashed after the
//! snapshot got its name and before its mark was durable. It is deleted. Nothing relies on it, and
//! the log still has the entries that it covers, because a log is compacted only after the mark.
//! Without the snapshot that the mark names, the log needs a [repair](super::snapshot_repair).
//! Older snapshots stay until the node decides which ones to keep.
//!
//! Only both ends of the marked snapshot are read here: its header, and its last bytes, which
//! reveal a file that was cut short. The whole file is verified when the state machine
//! [loads](super::SegmentLog::load_snapshot) it, before anything relies on it.

use std::collections::btree_map::{BTreeMap, Entry};

use kvraft_core_api::SnapshotMetadata;
use kvraft_types::LogIndex;

use super::disk::{Disk, Operation, Outcome};
use super::error::LogError;
use super::format::Identity;
use super::snapshot_file::{SnapshotFile, UnusableSnapshot};
use super::snapshot_format::{
    END_LEN, MAX_SNAPSHOT_HEADER, Piece, SnapshotDamage, SnapshotSalt, decode_piece,
    decode_snapshot_header, parse_snapshot_name,
};

/// Returns the file name of the newest snapshot beyond the mark.
pub fn newest_beyond(files: &[(String, u64)], mark: &SnapshotMetadata) -> Option<String> {
    let named = files.iter().filter_map(|(file, _)| Some((parse_snapshot_name(file)?.ok()?, file)));
    let beyond = named.filter(|((index, _), _)| *index > mark.index);
    beyond.max().map(|(_, file)| file.clone())
}

/// Snapshots of a log.
#[derive(Default)]
pub struct SnapshotDiscovery {
    /// Snapshots that count. The marked one is among them even if it is missing.
    pub snapshots: BTreeMap<LogIndex, SnapshotFile>,
    /// True if the marked snapshot has no file.
    pub is_missing: bool,
    /// File names of orphans.
    pub orphans: Vec<String>,
}

impl SnapshotDiscovery {
    /// Examines the files without changing them.
    pub fn scan<D: Disk>(
        disk: &mut D,
        identity: Identity,
        files: &[(String, u64)],
        mark: &SnapshotMetadata,
    ) -> Result<SnapshotDiscovery, LogError> {
        let mut discovery = SnapshotDiscovery::default();
        for (file, length) in files {
            let Some(name) = parse_snapshot_name(file) else { continue };
            let (index, term) = name.map_err(|what| LogError::UnexpectedFile {
                file: file.clone(),
                what: what.to_owned(),
            })?;
            if index > mark.index || (index == mark.index && term != mark.term) {
                discovery.orphans.push(file.clone());
            } else {
                discovery.snapshots.insert(index, SnapshotFile::new(index, term, *length));
            }
        }
        if mark.index > LogIndex(0) {
            match discovery.snapshots.entry(mark.index) {
                Entry::Occupied(entry) => {
                    let file = entry.into_mut();
                    if let Err(damage) = check_ends(disk, identity, file) {
                        file.give_up(damage);
                    }
                }
                Entry::Vacant(entry) => {
                    entry.insert(SnapshotFile::new(mark.index, mark.term, 0)).give_up(None);
                    discovery.is_missing = true;
                }
            }
        }
        Ok(discovery)
    }

    /// Returns the damage of the marked snapshot.
    pub fn unusable(&self) -> Option<UnusableSnapshot> {
        self.snapshots.values().find_map(|file| file.unusable.clone())
    }
}

/// Fails with the damage at either end of the file, or with `None` if it cannot be read.
fn check_ends<D: Disk>(
    disk: &mut D,
    identity: Identity,
    file: &SnapshotFile,
) -> Result<(), Option<SnapshotDamage>> {
    let damaged = |offset, what: &str| Err(Some(SnapshotDamage { offset, what: what.to_owned() }));
    let mut read = |offset, length| {
        let read = disk.execute(Operation::Read { file: file.name(), offset, length });
        read.map(Outcome::into_bytes).map_err(|_| None)
    };
    match decode_snapshot_header(&read(0, MAX_SNAPSHOT_HEADER)?, identity.cluster)? {
        Some((found, _)) if (found.index, found.term) == (file.index, file.term) => {}
        Some(_) => return damaged(0, "the snapshot is for another entry"),
        None => return damaged(0, "the file ends within its header"),
    }
    let at = file.bytes.saturating_sub(END_LEN as u64);
    let salt = SnapshotSalt::new(identity.cluster, file.index, file.term);
    match decode_piece(&read(at, END_LEN)?, at, salt)? {
        Some(Piece::End { .. }) => Ok(()),
        _ => damaged(at, "the end marker is missing"),
    }
}
