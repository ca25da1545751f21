//! Place for the data of a node whose own directory is deleted or replaced while it runs.
//!
//! The [sandbox](crate::sandbox) keeps a node from creating its directory again: the right to do so
//! would include the directories of the other nodes. So each node of a local cluster has an empty
//! directory elsewhere in the cluster's. It saves its files there, and its next start moves them
//! back before it enters the sandbox.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use super::{STDERR_FILE, create_directory};
use kvraft_config::{NodeConfig, rescue_directory, rescued_files};
use kvraft_storage::file_disk::rescue::{install, mark_end, move_markers};
use kvraft_storage::file_disk::watch::{accident_of, set_aside};
use kvraft_storage::{DiskError, DiskErrorKind, FileDisk, SegmentLog};

/// Rescue directory of a running node.
pub(crate) struct Rescue {
    path: PathBuf,
    handle: File,
    /// Place for the data if the whole cluster is deleted.
    pub(super) outer: Option<PathBuf>,
}

impl Rescue {
    /// Creates the rescue directory of a node. Returns `None` if the node belongs to no
    /// local cluster, or if the disk is full.
    pub fn prepare(config: &NodeConfig) -> Option<Rescue> {
        let path = rescue_directory(&config.directory)?;
        for level in [path.parent()?, &path] {
            // Opening it shows whether it exists.
            let _ = create_directory(level);
        }
        Some(Rescue {
            handle: File::open(&path).ok()?,
            path,
            outer: config.outer_rescue_directory(),
        })
    }

    /// Creates the directory that takes the place of the node's. Returns `None` if the rescue
    /// directory is not in its place either.
    pub(super) fn begin(&self, log: Option<&SegmentLog<FileDisk>>) -> Option<io::Result<PathBuf>> {
        let files = rescued_files(&self.path);
        let create = || {
            // The marker comes first, because even a directory needs a block of the disk.
            log.map_or(Ok(()), |log| mark_end(log, &self.path))?;
            create_directory(&files)?;
            self.handle.sync_all()
        };
        accident_of(&self.path, &self.handle).is_none().then(|| create().map(|()| files.clone()))
    }

    /// Moves the files that the previous run has saved into `directory`. A crash in between leaves
    /// the rest for the next start.
    pub fn move_back(&self, directory: &Path) -> Result<(), DiskError> {
        let files = rescued_files(&self.path);
        let move_all = || {
            if files.exists() {
                move_files(&files, directory)?;
                self.handle.sync_all()?;
            }
            move_markers(&self.path, &directory.join("log"))
        };
        move_all().map_err(|error| DiskError {
            kind: DiskErrorKind::Other,
            action: format!("move the saved files in {} to", files.display()),
            file: directory.display().to_string(),
            reason: format!("{error}; move them yourself, and start the node again"),
        })
    }
}

fn move_files(from: &Path, to: &Path) -> io::Result<()> {
    for entry in fs::read_dir(from)?.collect::<io::Result<Vec<_>>>()? {
        let target = to.join(entry.file_name());
        // This start has made or read these already.
        let is_current =
            ["lock", "node.toml", STDERR_FILE].iter().any(|name| entry.file_name() == *name);
        let is_equal = || fs::read(&target).is_ok_and(|it| fs::read(entry.path()).ok() == Some(it));
        if entry.file_name() == "log" {
            install(&entry.path(), &target)?;
        } else if is_current && target.exists() || is_equal() {
            fs::remove_file(entry.path())?;
        } else {
            set_aside(&target)?;
            fs::rename(entry.path(), target)?;
        }
    }
    File::open(to)?.sync_all()?;
    fs::remove_dir(from)
}
