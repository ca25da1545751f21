//! File that reveals a copy of a directory which was made while the directory was in use.
//!
//! A move to another file system copies the files, and then deletes them. The writes that nodes
//! acknowledge in between are lost, and so is every message about it in the original. So the copy
//! must reveal this itself: it has a file that names the inode of another directory.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

pub const FILE: &str = "in-use";

pub const COPY_WARNING: &str = "this data was copied, or moved to another file system, without a \
    clean stop: any writes that were acknowledged after the copy began may be missing";

/// Marks `directory` as in use. A full disk must not prevent a start, so this cannot fail.
pub fn set(directory: &Path) {
    if let Ok(metadata) = fs::metadata(directory) {
        let _ = fs::write(directory.join(FILE), metadata.ino().to_string());
    }
}

pub fn clear(directory: &Path) {
    let _ = fs::remove_file(directory.join(FILE));
}

/// True if `directory` is a copy of one that was in use.
pub fn was_copied(directory: &Path) -> bool {
    let text = fs::read_to_string(directory.join(FILE)).unwrap_or_default();
    let Ok(original) = text.parse::<u64>() else { return false };
    fs::metadata(directory).is_ok_and(|it| it.ino() != original)
}
