//! Disk space that a cluster reserves for its small files.
//!
//! On a full disk, the nodes can still serve reads, because their logs have reserved space of their
//! own. But before the nodes start, the supervisor must write its state, which takes a few
//! kilobytes. So each cluster keeps an empty file of fixed size and deletes it when the disk is
//! full.

use std::path::Path;
use std::{fs, io};

use rustix::fs::{FallocateFlags, fallocate, statvfs};

use kvraft_config::ClusterDirectory;

/// Size of the reserve. All small files of a supervisor and its nodes fit several times.
const BYTES: u64 = 512 << 10;

/// Deletes the reserve if the disk is full, and creates it again once there is space. Errors are
/// ignored, because a cluster can work without the reserve.
pub fn maintain(directory: &ClusterDirectory) {
    let path = directory.path().join("reserve");
    let Ok(space) = statvfs(directory.path()) else { return };
    let available = space.f_bavail.saturating_mul(space.f_frsize);
    let settled = match (available < BYTES, path.exists()) {
        (true, true) => fs::remove_file(&path),
        (false, false) if available > 16 * BYTES => allocate(&path),
        _ => Ok(()),
    };
    if settled.is_err() {
        let _ = fs::remove_file(&path);
    }
}

fn allocate(path: &Path) -> io::Result<()> {
    // Setting only the length would not allocate any space.
    let file = fs::File::create_new(path)?;
    Ok(fallocate(&file, FallocateFlags::empty(), 0, BYTES)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reserve_is_created_once_and_allocates_its_space() {
        use std::os::unix::fs::MetadataExt;
        let temporary = tempfile::tempdir().unwrap();
        let directory = ClusterDirectory::at(temporary.path()).unwrap();
        maintain(&directory);
        maintain(&directory);
        let metadata = fs::metadata(temporary.path().join("reserve")).unwrap();
        assert!(metadata.len() == BYTES && metadata.blocks() * 512 >= BYTES, "{metadata:?}");
    }
}
