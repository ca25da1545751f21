//! Snapshots that are present at start-up, and the rule that decides which of them count.
//!
//! The snapshot mark in the log decides. A newer snapshot is an orphan: the node crashed after the
//! snapshot got its name and before its mark was durable. It is deleted. Nothing relies on it, and
//! the log still has the entries that it covers, because a log is compacted only after the mark.
//! The snapshot that the mark names must exist; without it the log has a gap. Older snapshots stay
//! until the node decides which ones to keep.
//!
//! Only both ends of the marked snapshot are read here: its header, and its last bytes, which
//! reveal a file that was cut short. The whole file is verified when the state machine
//! [loads](super::SegmentLog::load_snapshot) it, before anything relies on it.

use std::collections::BTreeMap;

use kvraft_consensus::SnapshotMetadata;
use kvraft_consensus::types::{LogIndex, Term};

use super::disk::{Disk, Operation};
use super::error::LogError;
use super::format::Identity;
use super::snapshot_format::{
    END_LEN, MAX_SNAPSHOT_HEADER, Piece, SnapshotSalt, decode_piece, decode_snapshot_header,
    parse_snapshot_name, snapshot_name,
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
    /// Term and length in bytes of each snapshot that counts.
    pub snapshots: BTreeMap<LogIndex, (Term, u64)>,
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
                discovery.snapshots.insert(index, (term, *length));
            }
        }
        if mark.index > LogIndex(0) {
            let file = snapshot_name(mark.index, mark.term);
            match discovery.snapshots.get(&mark.index) {
                Some((_, length)) => check_ends(disk, identity, mark, &file, *length)?,
                None => return Err(LogError::MissingSnapshot { index: mark.index, file }),
            }
        }
        Ok(discovery)
    }
}

fn check_ends<D: Disk>(
    disk: &mut D,
    identity: Identity,
    mark: &SnapshotMetadata,
    file: &str,
    length: u64,
) -> Result<(), LogError> {
    let damaged = |offset, what: String| LogError::DamagedSnapshot {
        index: mark.index,
        file: file.to_owned(),
        offset,
        what,
    };
    let mut read = |offset, length| {
        disk.execute(Operation::Read { file: file.to_owned(), offset, length })
            .map(super::disk::Outcome::into_bytes)
    };
    let begin = read(0, MAX_SNAPSHOT_HEADER)?;
    match decode_snapshot_header(&begin, identity.cluster) {
        Ok(Some((found, _))) if (found.index, found.term) == (mark.index, mark.term) => {}
        Ok(Some(_)) => return Err(damaged(0, "the snapshot is for another entry".to_owned())),
        Ok(None) => return Err(damaged(0, "the file ends within its header".to_owned())),
        Err(damage) => return Err(damaged(damage.offset, damage.what)),
    }
    let at = length.saturating_sub(END_LEN as u64);
    let salt = SnapshotSalt::new(identity.cluster, mark.index, mark.term);
    match decode_piece(&read(at, END_LEN)?, at, salt) {
        Ok(Some(Piece::End { .. })) => Ok(()),
        Err(damage) => Err(damaged(damage.offset, damage.what)),
        _ => Err(damaged(at, "the end marker is missing".to_owned())),
    }
}
