//! Replacement of a log whose files another program has disturbed.
//!
//! # The problem
//!
//! The node may crash, or find the disk full, at any step. The disturbed files may then be all
//! that is left of its data.
//!
//! # The rule
//!
//! 1. A marker (`required_end`) tells the next start where the log must end.
//! 2. The log is [written again](crate::rewrite), beside the old files. If something else has taken
//!    the place of the whole directory, it goes into a [staging directory](staging_directory).
//!    Its segment gets its name last, so a new log that has a segment is complete and synced.
//! 3. Only then are the other program's files set aside.
//!
//! Every start first [finishes or undoes](resume) what an interruption has left.

mod released;

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use super::watch::{Accident, Disturbance, FileId, set_aside};
use super::{FileDisk, create_directory, describe_directory, list_files, open_directory};
use crate::disk::DiskError;
use crate::format::parse_segment_name;
use crate::log::SegmentLog;
use crate::required_end::LogEnd;
use crate::rewrite::durable_end;
use kvraft_config::Durability;

/// Replacement of a log that has begun.
pub struct Replacement {
    directory: PathBuf,
    /// Directory that gets the new log.
    target: PathBuf,
    /// Files to set aside at the end, unless a new file has taken their name.
    foreign: Vec<(PathBuf, FileId)>,
    /// False if a start could take the present files for the whole log.
    is_guarded: bool,
}

impl Replacement {
    /// Begins to replace `log`, whose check in `directory` has `found` these disturbances.
    pub fn begin(
        log: &SegmentLog<FileDisk>,
        directory: &Path,
        found: &[Disturbance],
    ) -> Replacement {
        let marked = create_directory(directory).and_then(|()| mark_end(log, directory));
        let is_taken =
            found.iter().any(|it| it.path == directory && it.accident == Accident::Replaced);
        let files = found.iter().map(|it| &it.path).filter(|path| *path != directory);
        Replacement {
            directory: directory.to_owned(),
            target: if is_taken { staging_directory(directory) } else { directory.to_owned() },
            foreign: files.filter_map(|path| Some((path.clone(), id_at(path)?))).collect(),
            is_guarded: marked.is_ok() || found.iter().all(Disturbance::is_of_snapshot),
        }
    }

    pub fn target(&self) -> &Path {
        &self.target
    }

    /// Opens the disk for the new log. Takes no lock, because the old log's disk may hold it.
    pub fn open(&self) -> Result<FileDisk, DiskError> {
        let handle = open_directory(&self.target)?;
        FileDisk::start(&self.target, handle, Durability::Fsync, Box::new(|| {}))
    }

    /// Ends a replacement whose new log is complete. Returns the paths of what it has set aside.
    pub fn finish(self) -> io::Result<Vec<PathBuf>> {
        if self.target != self.directory {
            return Ok(install(&self.target, &self.directory)?.into_iter().collect());
        }
        let mut moved = Vec::new();
        for (path, _) in self.foreign.iter().filter(|(path, id)| id_at(path) == Some(*id)) {
            moved.extend(set_aside(path)?);
        }
        sync(&self.directory).map(|()| moved)
    }

    /// Ends a replacement that has failed. If the disk had no room even for the marker, the newest
    /// segment gets a name that a start refuses.
    pub fn abandon(self) -> io::Result<()> {
        if self.is_guarded {
            return Ok(());
        }
        let files = list_files(&self.directory)?;
        if let Some((name, _)) = files.iter().rfind(|(name, _)| is_segment(name)) {
            let path = self.directory.join(name);
            fs::rename(&path, path.with_extension("incomplete.seg"))?;
        }
        sync(&self.directory)
    }
}

/// Returns the directory whose log, if it is complete, replaces that in `directory` at a start.
pub fn staging_directory(directory: &Path) -> PathBuf {
    directory.with_added_extension("replacement")
}

/// Finishes or undoes an interrupted replacement of the log in `directory`.
pub fn resume(directory: &Path) -> Result<(), DiskError> {
    let staged = staging_directory(directory);
    let resumed = if staged.is_dir() {
        install(&staged, directory).map(drop)
    } else {
        released::undo_rescue(directory)
    };
    resumed.map_err(|error| describe_directory(directory, "end the interrupted rescue of", &error))
}

/// Moves the log in `staged` to `directory`, and returns the path of what it has set aside. An
/// incomplete log replaces no directory, and is deleted.
pub fn install(staged: &Path, directory: &Path) -> io::Result<Option<PathBuf>> {
    if directory.is_dir() && !list_files(staged)?.iter().any(|(name, _)| is_segment(name)) {
        return fs::remove_dir_all(staged).map(|()| None);
    }
    // The writer may have died before it synced the segment's name.
    sync(staged)?;
    let aside = set_aside(directory)?;
    fs::rename(staged, directory)?;
    sync(&directory.join("..")).map(|()| aside)
}

/// Creates the marker of the end of `log` in `directory`.
pub fn mark_end(log: &SegmentLog<FileDisk>, directory: &Path) -> io::Result<()> {
    mark(directory, durable_end(log))
}

/// Moves the markers in `from` to the log in `directory`, if there is one.
pub fn move_markers(from: &Path, directory: &Path) -> io::Result<()> {
    let ends = LogEnd::required_by(&list_files(from)?);
    for name in ends.into_iter().map(LogEnd::marker_name).filter(|_| directory.is_dir()) {
        fs::rename(from.join(&name), directory.join(&name))?;
        sync(directory)?;
    }
    Ok(())
}

fn mark(directory: &Path, end: LogEnd) -> io::Result<()> {
    File::create(directory.join(end.marker_name()))?;
    sync(directory)
}

fn is_segment(name: &str) -> bool {
    parse_segment_name(name).is_some()
}

fn id_at(path: &Path) -> Option<FileId> {
    path.symlink_metadata().ok().map(|it| FileId::of(&it))
}

fn sync(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}
