//! A copy of the directory `tls/` in memory.
//!
//! Running nodes trust the authority that they have started with. If that directory is deleted, a
//! new authority would split the cluster, so the old files must come back.

use std::collections::BTreeMap;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use kvraft_config::create_file;

/// The directory has a subdirectory for each certificate.
const MAX_DEPTH: usize = 2;

/// Files beyond this total are not copied.
const MAX_BYTES: u64 = 16 << 20;

#[derive(Default)]
pub struct CertificateCopy {
    files: BTreeMap<PathBuf, Vec<u8>>,
}

fn is_missing(path: &Path) -> bool {
    matches!(path.try_exists(), Ok(false))
}

fn list(directory: &Path, depth: usize) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    let below = |path: PathBuf| match path.is_dir() {
        true if depth > 1 => list(&path, depth - 1),
        true => Vec::new(),
        false => vec![path],
    };
    paths.flat_map(below).collect()
}

impl CertificateCopy {
    pub fn of(directory: &Path) -> CertificateCopy {
        let mut room = MAX_BYTES;
        let read = |path: PathBuf| {
            let metadata = fs::metadata(&path).ok().filter(fs::Metadata::is_file)?;
            room = room.checked_sub(metadata.len())?;
            let contents = fs::read(&path).ok()?;
            Some((path, contents))
        };
        CertificateCopy { files: list(directory, MAX_DEPTH).into_iter().filter_map(read).collect() }
    }

    /// True if one of the files is gone.
    pub fn is_incomplete(&self) -> bool {
        self.files.keys().any(|path| is_missing(path))
    }

    /// Writes the files again if all of them are gone. Single ones may be deleted on purpose.
    /// Returns true if it has done so.
    pub fn restore(&self) -> io::Result<bool> {
        if self.files.is_empty() || !self.files.keys().all(|path| is_missing(path)) {
            return Ok(false);
        }
        for (path, contents) in &self.files {
            if let Some(parent) = path.parent() {
                fs::DirBuilder::new().recursive(true).mode(0o700).create(parent)?;
            }
            create_file(path, contents)?;
        }
        Ok(true)
    }
}
