//! `snapshot save --keep`: deletes older backups, but only those that are certainly of one cluster.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

use super::source::open_encrypted;
use crate::output;
use kvraft_backup_cipher::decrypt;
use kvraft_supervisor::backup::CLUSTER_ID_RANGE;

/// Deletes the oldest backups of the same cluster beside `newest`, so that `keep` remain with it.
pub fn delete_older(newest: &Path, keep: usize, passphrase: Option<&str>) -> io::Result<()> {
    let (newest, mut older, mut foreign) = (std::path::absolute(newest)?, Vec::new(), 0);
    let cluster = cluster_of(&newest, passphrase);
    for entry in fs::read_dir(newest.parent().unwrap_or(&newest))? {
        let entry = entry?;
        let (path, metadata) = (entry.path(), entry.metadata()?);
        if metadata.is_file() && path != newest && path.extension().is_some_and(|it| it == "snap") {
            match cluster.is_some() && cluster_of(&path, passphrase) == cluster {
                true => older.push((metadata.modified()?, path)),
                false => foreign += 1,
            }
        }
    }
    if foreign > 0 {
        output::note(format!("files kept because their cluster or passphrase differs: {foreign}"));
    }
    older.sort();
    older.iter().rev().skip(keep - 1).try_for_each(|(_, path)| fs::remove_file(path))
}

/// Returns the bytes in which a backup has the id of its cluster.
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
