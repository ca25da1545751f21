//! Locations of the history and the report of a run.
//!
//! Every run writes both files, because evidence must not be lost if nobody requested it in
//! advance. They go to the paths on the command line or else into the cluster's directory, which
//! keeps the newest few runs and is removed with the cluster. Runs on temporary clusters write them
//! to the home directory of all clusters.
//!
//! The files contain keys, values and the output of the user's programs, so they are private.

use std::fs::{self, DirBuilder, File, Permissions, TryLockError};
use std::io::{self, BufWriter, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use nix::unistd::{AccessFlags, access};

use crate::common::units::unix_millis;
use crate::failure::Failure;
use kvraft_config::{ClusterDirectory, Home, create_private_directory};
use kvraft_supervisor::remote::ClientAccess;

/// Number of runs to keep.
const KEPT_RUNS: usize = 5;

/// Name of the directory for runs in a cluster's directory.
const CLUSTER_RUNS: &str = "verify";

/// Length of the beginning of a file, which tells its kind.
const HEAD_BYTES: u64 = 16 << 10;

/// Kind of file that a command writes. It replaces only a file of the same kind, so that a slip in
/// a path cannot destroy a backup or the user's own work.
#[derive(Clone, Copy, Debug)]
pub enum FileKind {
    History,
    Report,
    Summary,
    Junit,
    Scenario,
    Simulation,
    Lesson,
}

impl FileKind {
    /// Fails if `path` is a file with other content. An empty file, a pipe or a device passes.
    pub fn check(self, path: &Path) -> Result<(), Failure> {
        if !path.is_file() {
            return Ok(());
        }
        let mut head = Vec::new();
        let read = File::open(path).and_then(|file| file.take(HEAD_BYTES).read_to_end(&mut head));
        read.map_err(|error| cannot_write(path, &error))?;
        let head = String::from_utf8_lossy(&head);
        let (name, start, mark) = match self {
            FileKind::History => ("history", "{", "\"process\":"),
            FileKind::Report => ("report", "<!doctype html>", "<title>kvraft "),
            FileKind::Summary => ("summary", "# ", "(`kvctl chaos run`, "),
            FileKind::Junit => ("JUnit report", "<?xml", "<testsuite"),
            FileKind::Scenario => ("scenario", "", "\nteaches = "),
            FileKind::Simulation => ("saved simulation", "{", "\"schedule\":"),
            FileKind::Lesson => ("exported lesson", "<!doctype html>", "<title>Learn Raft"),
        };
        if head.trim().is_empty() || (head.starts_with(start) && head.contains(mark)) {
            return Ok(());
        }
        let why = format!("{} exists and is no {name}, so it was not replaced", path.display());
        Err(Failure::usage(why).next("choose another file, or remove this one"))
    }
}

/// Options for the locations of the files.
#[derive(Debug, clap::Args)]
pub struct OutputFileArgs {
    /// File for the history
    #[arg(long, value_name = "FILE")]
    pub history: Option<PathBuf>,
    /// File for the report, which is a single HTML page
    #[arg(long, value_name = "FILE")]
    pub report: Option<PathBuf>,
    /// File for the verdict as JUnit XML
    #[arg(long, value_name = "FILE")]
    pub junit: Option<PathBuf>,
}

/// Returns the directory for runs on a cluster.
pub fn runs_directory(cluster: &ClusterDirectory) -> PathBuf {
    match ClientAccess::read(cluster).and_then(|_| Home::from_environment().ok()) {
        // The directory of a cluster on other machines ends with the command.
        Some(home) => temporary_runs_directory(&home),
        None => follow_link(cluster.path().join(CLUSTER_RUNS)),
    }
}

/// Returns the directory for runs on temporary clusters. No cluster can have this name.
pub fn temporary_runs_directory(home: &Home) -> PathBuf {
    home.path().join(".verify")
}

/// Sends the files of runs on a temporary cluster to `outer`, so that they outlive the cluster.
/// Does nothing if the user cannot write there.
pub fn redirect_runs(cluster: &ClusterDirectory, outer: &Home) -> io::Result<()> {
    let target = temporary_runs_directory(outer);
    let existing = target.ancestors().find(|path| path.exists());
    if existing.is_none_or(|path| access(path, AccessFlags::W_OK).is_err()) {
        return Ok(());
    }
    symlink(&target, cluster.path().join(CLUSTER_RUNS))
}

/// Returns the target of a link, because the printed paths must work after the link is gone.
fn follow_link(path: PathBuf) -> PathBuf {
    fs::read_link(&path).ok().filter(|target| target.is_absolute()).unwrap_or(path)
}

/// Files of a run.
#[derive(Debug)]
pub struct OutputFiles {
    pub history: PathBuf,
    pub report: PathBuf,
    pub junit: Option<PathBuf>,
    /// Directory of the run, unless both the history and the report are elsewhere.
    pub directory: Option<PathBuf>,
    /// Lock that keeps other runs from removing the directory of this one.
    _lock: Option<File>,
}

impl OutputFiles {
    /// Selects the paths in `files` or else a new directory below `runs`.
    pub fn choose(files: &OutputFileArgs, runs: &Path, seed: u64) -> Result<OutputFiles, Failure> {
        let OutputFileArgs { history, report, junit } = files;
        let own = match (history, report) {
            (Some(_), Some(_)) => PathBuf::new(),
            _ => create_run_directory(runs, seed)?,
        };
        let _lock = File::open(&own).ok().filter(|directory| directory.try_lock_shared().is_ok());
        let absolute = |path: &PathBuf| std::path::absolute(path).unwrap_or_else(|_| path.clone());
        let or = |given: &Option<PathBuf>, name: &str| {
            given.as_ref().map_or_else(|| own.join(name), absolute)
        };
        let history = or(history, "history.jsonl");
        let report = or(report, "report.html");
        let directory = own.is_dir().then_some(own);
        Ok(OutputFiles { history, report, junit: junit.clone(), directory, _lock })
    }

    /// Checks the paths of the reports, and returns the writer of the history. Its buffer is
    /// small, so that the file follows the run closely.
    pub fn create_history(&self) -> Result<Box<dyn Write>, Failure> {
        check_writable(&self.report, FileKind::Report)?;
        let history = create(&self.history, FileKind::History)?;
        self.junit.iter().try_for_each(|path| create(path, FileKind::Junit).map(drop))?;
        Ok(Box::new(BufWriter::new(history)))
    }
}

/// Creates a directory for this run, and removes those of old runs that have ended.
pub fn create_run_directory(all: &Path, seed: u64) -> Result<PathBuf, Failure> {
    let failed =
        |error: io::Error| Failure::failed(format!("cannot use {}: {error}", all.display()));
    create_private_directory(all)?;
    let mut runs: Vec<PathBuf> =
        fs::read_dir(all).map_err(failed)?.flatten().map(|entry| entry.path()).collect();
    runs.retain(|path| is_run(path));
    // The names begin with the time. Its number of digits stays the same for the next two
    // centuries.
    runs.sort();
    for old in runs.iter().take((runs.len() + 1).saturating_sub(KEPT_RUNS)) {
        // Another run may be using the directory, or removing it.
        let Ok(directory) = File::open(old) else { continue };
        if !matches!(directory.try_lock(), Err(TryLockError::WouldBlock)) && old.exists() {
            fs::remove_dir_all(old).map_err(failed)?;
        }
    }
    // Another command with the same seed may start in the same millisecond.
    let mut millis = unix_millis();
    loop {
        let new = all.join(format!("{millis}-seed-{seed}"));
        match DirBuilder::new().mode(0o700).create(&new) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => millis += 1,
            created => return created.map(|()| new).map_err(failed),
        }
    }
}

/// Fails before the run if the file could not be written at its end. An earlier file stays until
/// then, because the run may end without a result.
pub fn check_writable(path: &Path, kind: FileKind) -> Result<(), Failure> {
    kind.check(path)?;
    let checked = match File::create_new(path) {
        Ok(_) => fs::remove_file(path),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            // A symbolic link may lead to a file that does not exist yet.
            File::options().append(true).create(true).mode(0o600).open(path).map(drop)
        }
        Err(error) => Err(error),
    };
    checked.map_err(|error| cannot_write(path, &error))
}

/// Creates a file, or empties it. A run that fails thus leaves no earlier JUnit report for CI.
pub fn create(path: &Path, kind: FileKind) -> Result<File, Failure> {
    kind.check(path)?;
    create_private(path).map_err(|error| cannot_write(path, &error))
}

fn create_private(path: &Path) -> io::Result<File> {
    let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(path)?;
    // An existing file keeps its mode. That of a device, such as /dev/null, must not change.
    let metadata = file.metadata()?;
    if metadata.is_file() && metadata.permissions().mode() & 0o077 != 0 {
        // The file may belong to a user who has chosen to share it, or be on a disk without modes.
        let _ = file.set_permissions(Permissions::from_mode(0o600));
    }
    Ok(file)
}

pub fn write(path: &Path, kind: FileKind, text: &str) -> Result<(), Failure> {
    create(path, kind)?.write_all(text.as_bytes()).map_err(|error| cannot_write(path, &error))
}

fn cannot_write(path: &Path, error: &io::Error) -> Failure {
    Failure::failed(format!("cannot write {}: {error}", path.display()))
}

/// True for a directory that [`create_run_directory`] created. Anything else belongs to the user.
fn is_run(path: &Path) -> bool {
    let parts = path.file_name().and_then(|name| name.to_str()?.split_once("-seed-"));
    let is_number = |text: &str| text.parse::<u64>().is_ok();
    parts.is_some_and(|(time, seed)| is_number(time) && is_number(seed)) && path.is_dir()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_runs_are_kept() {
        let directory = tempfile::tempdir().unwrap();
        let all = directory.path().join("verify");
        let made: Vec<PathBuf> = (0..KEPT_RUNS as u64 + 2)
            .map(|seed| create_run_directory(&all, seed).unwrap())
            .collect();
        let left = fs::read_dir(&all).unwrap().count();
        assert_eq!(left, KEPT_RUNS);
        assert!(made[2..].iter().all(|run| run.is_dir()) && !made[1].exists());
    }

    #[test]
    fn only_directories_of_old_runs_are_removed() {
        let runs = tempfile::tempdir().unwrap();
        let [file, saved] = [".DS_Store", "1-seed-1.saved"].map(|name| runs.path().join(name));
        fs::write(&file, "").unwrap();
        fs::create_dir(&saved).unwrap();
        for seed in 0..KEPT_RUNS as u64 + 3 {
            create_run_directory(runs.path(), seed).unwrap();
        }
        assert!(file.exists() && saved.exists());
        assert_eq!(fs::read_dir(runs.path()).unwrap().count(), KEPT_RUNS + 2);
    }

    #[test]
    fn a_run_in_progress_keeps_its_directory() {
        let runs = tempfile::tempdir().unwrap();
        let none = OutputFileArgs { history: None, report: None, junit: None };
        let begin = |seed| OutputFiles::choose(&none, runs.path(), seed).unwrap();
        let first = begin(0);
        (1..KEPT_RUNS as u64 + 3).for_each(|seed| drop(begin(seed)));
        first.create_history().unwrap();
    }
}
