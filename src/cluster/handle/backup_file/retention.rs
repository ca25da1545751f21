//! Deletion and replacement of older backups, but only of those that are certainly of one cluster.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use super::source::open_encrypted;
use crate::backup_cipher::decrypt;
use kvraft_supervisor::backup::CLUSTER_ID_RANGE;

/// The other backups of a cluster in the directory of its newest one.
pub struct OlderBackups {
    /// Sorted by the time of their last change.
    files: Vec<(SystemTime, PathBuf)>,
    /// Number of backups there whose cluster or passphrase differs.
    pub foreign: usize,
}

impl OlderBackups {
    pub fn beside(newest: &Path, passphrase: Option<&str>) -> io::Result<OlderBackups> {
        let newest = std::path::absolute(newest)?;
        let cluster = cluster_of(&newest, passphrase);
        let mut older = OlderBackups { files: Vec::new(), foreign: 0 };
        for entry in fs::read_dir(newest.parent().unwrap_or(&newest))? {
            let entry = entry?;
            let path = entry.path();
            let metadata = entry.metadata()?;
            let is_backup = metadata.is_file() && path.extension().is_some_and(|it| it == "snap");
            if !is_backup || path == newest {
                continue;
            }
            if cluster.is_some() && cluster_of(&path, passphrase) == cluster {
                older.files.push((metadata.modified()?, path));
            } else {
                older.foreign += 1;
            }
        }
        older.files.sort();
        Ok(older)
    }

    /// Deletes the oldest, so that `keep` remain with the newest.
    pub fn delete(self, keep: usize) -> io::Result<()> {
        self.files.iter().rev().skip(keep - 1).try_for_each(|(_, path)| fs::remove_file(path))
    }
}

/// True if nothing but an older backup of the same cluster is lost if `new` takes the name `old`.
pub fn may_replace(new: &Path, old: &Path, passphrase: Option<&str>) -> bool {
    let Ok(metadata) = fs::metadata(old) else { return true };
    let is_same_cluster = || cluster_of(old, passphrase) == cluster_of(new, passphrase);
    metadata.is_file() && (metadata.len() == 0 || is_same_cluster())
}

/// Returns the bytes in which a backup has the id of its cluster. etcd's snapshots name no cluster,
/// and all have the same magic number there.
fn cluster_of(path: &Path, passphrase: Option<&str>) -> Option<Vec<u8>> {
    let mut header = [0; CLUSTER_ID_RANGE.end];
    match open_encrypted(path) {
        None => File::open(path).ok()?.read_exact(&mut header).ok()?,
        Some(file) => {
            // Decryption stops when the header is full.
            let error = decrypt(passphrase?, file, &mut header[..]).err()?;
            (error.kind() == io::ErrorKind::WriteZero).then_some(())?;
        }
    }
    Some(header[CLUSTER_ID_RANGE].to_vec())
}
