//! File that reveals a copy of a directory which was made while the directory was in use.
//!
//! Such a copy has each node's files from another moment, and lacks the writes that followed. Its
//! nodes would vote twice, and issue revisions again. A move to another file system is a copy too.
//! So the file names the inode of its directory and the time of its own creation, which no copy
//! keeps, and data whose file names others starts only through a recovery.

use std::fs::{self, File, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

pub const FILE: &str = "in-use";

#[derive(Debug, thiserror::Error)]
#[error(
    "the data in {} was copied, or moved to another file system, while it was in use, so it may \
     lack votes and acknowledged writes",
    .0.display()
)]
pub struct CopiedInUse(pub PathBuf);

/// Marks `directory` as in use. A full disk must not prevent a start, so this cannot fail.
pub fn set(directory: &Path) {
    let file = directory.join(FILE);
    if let Some(stamp) = File::create(&file).ok().and_then(|_| stamp(directory)) {
        let _ = fs::write(file, stamp.map(|number| number.to_string()).join(" "));
    }
}

pub fn clear(directory: &Path) {
    let _ = fs::remove_file(directory.join(FILE));
}

/// Fails if `directory` is a copy of one that was in use.
pub fn check(directory: &Path) -> Result<(), CopiedInUse> {
    let text = fs::read_to_string(directory.join(FILE)).unwrap_or_default();
    // Versions before 0.2.0 wrote only the inode.
    let written = text.split(' ').map_while(|number| number.parse::<u64>().ok());
    match stamp(directory).into_iter().flatten().zip(written).all(|(own, other)| own == other) {
        true => Ok(()),
        false => Err(CopiedInUse(directory.to_owned())),
    }
}

fn stamp(directory: &Path) -> Option<[u64; 2]> {
    let file = fs::metadata(directory.join(FILE)).ok()?;
    Some([fs::metadata(directory).ok()?.ino(), creation_nanos(&file)])
}

/// Returns the Unix time at which a file was created, or zero if its file system does not store it.
pub fn creation_nanos(metadata: &Metadata) -> u64 {
    let created = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    created.unwrap_or_default().as_nanos() as u64
}
