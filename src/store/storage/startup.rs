//! Changes that a start makes on the disk after recovery has read everything.
//!
//! The order matters, because the power may fail between any two steps: the recovered data becomes
//! durable first, and the files that it replaces are deleted afterwards.

use super::disk::{Disk, DiskErrorKind, Operation, Outcome};
use super::error::LogError;
use super::format::{HEALED_FILE, NEXT_FILE, RESERVE};
use super::segment_discovery::FoundSegment;
use super::snapshot_format::{RECEIVING_FILE, TAKING_FILE};

/// Makes the bytes and names that recovery has read durable. After a process has died, both may
/// exist in memory only, and the next power cut would destroy them.
///
/// A damaged log needs this as much as an intact one:
/// 1. A node opens segment 2, and dies before the directory is synced.
/// 2. The last group of segment 1 becomes corrupt. The node starts and finds the damage, because
///    the header of segment 2 proves that the group was durable. The node begins to repair it.
/// 3. The power fails. If the name of segment 2 was never synced, that proof is gone, and the next
///    start would mistake the damaged group for a torn tail and cut it.
pub fn sync_recovered<D: Disk>(disk: &mut D, last: &FoundSegment) -> Result<(), LogError> {
    disk.execute(Operation::Sync { file: last.file.clone() })?;
    disk.execute(Operation::SyncDirectory)?;
    Ok(())
}

/// Extends the last segment, whose groups `end` there, to its `usual` size if the disk has the
/// space. Returns the length that it is certain to have after a crash.
pub fn grow<D: Disk>(
    disk: &mut D,
    last: &FoundSegment,
    end: u64,
    usual: u64,
) -> Result<u64, LogError> {
    let mut has_space = |operation| match disk.execute(operation) {
        Err(error) if error.kind == DiskErrorKind::NoSpace => Ok(false),
        result => result.map(|_| true),
    };
    let size = usual.max(end + RESERVE).max(last.length);
    let is_extended = has_space(Operation::Allocate { file: last.file.clone(), size })?;
    let length = if is_extended { size } else { last.length };
    // A file that was long enough needs this too, because the process that extended it may have
    // died before it did this.
    let is_durable = length > end && has_space(Operation::reach(&last.file, length, true))?;
    Ok(if is_durable { length } else { end })
}

/// Returns the names and lengths of all files.
pub fn list<D: Disk>(disk: &mut D) -> Result<Vec<(String, u64)>, LogError> {
    match disk.execute(Operation::List)? {
        Outcome::Files(files) => Ok(files),
        _ => Ok(Vec::new()),
    }
}

/// Deletes the temporary files that were in use when the node stopped.
pub fn delete_temporary<D: Disk>(disk: &mut D, files: &[(String, u64)]) -> Result<(), LogError> {
    let temporary = [NEXT_FILE, TAKING_FILE, RECEIVING_FILE, HEALED_FILE];
    for (file, _) in files.iter().filter(|(name, _)| temporary.contains(&name.as_str())) {
        disk.execute(Operation::Delete { file: file.clone() })?;
    }
    Ok(())
}

/// Deletes obsolete files, and makes their deletion durable.
pub fn delete_durably<D: Disk>(disk: &mut D, files: Vec<String>) -> Result<(), LogError> {
    if files.is_empty() {
        return Ok(());
    }
    for file in files {
        disk.execute(Operation::Delete { file })?;
    }
    disk.execute(Operation::SyncDirectory)?;
    Ok(())
}
