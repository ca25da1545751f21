//! Watch over etcd's log and database, which other programs may delete or replace while it runs.
//!
//! etcd does not notice that. It acknowledges writes into a deleted file, and loses them when it
//! exits. So the sidecar keeps these files open too, and ends etcd if one is not in its place.
//! After any exit of etcd, it copies such files back, and the supervisor starts the member again.
//!
//! A file that was overwritten cannot be saved. The sidecar then leaves a note that keeps the
//! member from starting, because it would vote without entries that it has acknowledged.

mod held_file;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Result, bail};
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, getppid};

use held_file::{HeldFile, Kind};
use kvraft_config::etcd::{data_directory, force_new_cluster_file, log_directory};
use kvraft_storage::file_disk::watch::{Accident, Disturbance, FileId, accident_of};

pub const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Time without a change after which another program, such as `rm -r`, counts as finished.
const QUIET_TIME: Duration = Duration::from_millis(500);

/// Maximum number of waits for such a time.
const MAX_WAITS: u32 = 6;

/// Time after a new snapshot in which etcd may replace its database with the leader's.
const INSTALL_TIME: Duration = Duration::from_secs(10);

pub struct DataWatch {
    node_directory: PathBuf,
    /// Parent of the node's directory. The sidecar never creates it.
    nodes: File,
    /// Place for the files if that parent is deleted.
    pub outer_rescue: Option<PathBuf>,
    etcd: Pid,
    held: BTreeMap<PathBuf, HeldFile>,
    /// True once etcd has started. Before, it may cut a torn end off its log.
    pub has_started: bool,
    /// Files that etcd used at the last check although they were not in their place.
    misplaced: BTreeSet<PathBuf>,
    /// True if the watch has ended etcd.
    has_killed: bool,
    last_snapshot: Option<Instant>,
}

/// Fails if an earlier run has lost data, unless the operator has chosen this member to recover.
pub fn check_start(node_directory: &Path) -> Result<()> {
    let note = note_file(node_directory);
    let Ok(why) = fs::read_to_string(&note) else { return Ok(()) };
    if !force_new_cluster_file(node_directory).exists() {
        bail!("cannot start: {}", why.trim_end());
    }
    Ok(fs::remove_file(note)?)
}

fn note_file(node_directory: &Path) -> PathBuf {
    data_directory(node_directory).join("data-lost")
}

impl DataWatch {
    pub fn new(node_directory: &Path, etcd: u32) -> io::Result<DataWatch> {
        Ok(DataWatch {
            node_directory: node_directory.to_owned(),
            nodes: File::open(node_directory.parent().unwrap_or(node_directory))?,
            outer_rescue: None,
            etcd: Pid::from_raw(etcd as i32),
            held: BTreeMap::new(),
            has_started: false,
            misplaced: BTreeSet::new(),
            has_killed: false,
            last_snapshot: None,
        })
    }

    /// Ends etcd if it uses a file that is not in its place, or that was overwritten.
    pub fn check(&mut self) {
        if self.has_killed {
            return;
        }
        self.hold_new_files();
        let misplaced = self.find_misplaced();
        // etcd itself renames a new database over the one that it has open, and then opens that.
        let is_confirmed = !misplaced.is_disjoint(&self.misplaced);
        self.misplaced = misplaced;
        if (is_confirmed || self.find_overwritten().is_some()) && self.is_etcd_alive() {
            self.has_killed = kill(self.etcd, Signal::SIGKILL).is_ok();
        }
    }

    /// Saves what can be saved after etcd has exited. Returns a report if anything was wrong.
    pub fn finish(&mut self) -> Option<String> {
        self.hold_new_files();
        let lost = self.lost_files();
        let cause = self.find_overwritten().or_else(|| lost.first().cloned())?;
        self.wait_until_quiet();
        let nodes = self.nodes_directory();
        if accident_of(nodes, &self.nodes).is_some() {
            let failure = self.rescue().err().map(|why| format!("; its data is not saved: {why}"));
            let failure = failure.unwrap_or_default();
            return Some(format!(
                "{} was deleted or moved while etcd ran{failure}",
                nodes.display()
            ));
        }
        let outcome = match self.put_all_back(&cause) {
            Ok(()) if cause.accident != Accident::Changed => {
                let _ = fs::remove_file(note_file(&self.node_directory));
                return Some(format!("{cause} while etcd ran, and all its data was saved"));
            }
            Ok(()) => "its data is lost".to_owned(),
            Err(error) => format!("its data cannot be saved: {error}"),
        };
        let report = format!(
            "{cause} while etcd ran, and {outcome}. Replace this member or, without a quorum, run \
             `kvctl snapshot restore` on a backup or on a copy of {}",
            self.snapshot_directory().join("db").display()
        );
        // If this fails too, etcd finds no log, or reports the damage itself.
        let _ = fs::write(note_file(&self.node_directory), format!("{report}\n"));
        Some(report)
    }

    /// Copies the files out of a cluster that was deleted. A renamed cluster still has them.
    fn rescue(&self) -> io::Result<()> {
        let Some(outer) = self.outer_rescue.as_ref().filter(|path| path.exists()) else {
            return Ok(());
        };
        if self.nodes.metadata()?.nlink() > 0 {
            return Ok(());
        }
        for (path, file) in &self.held {
            let to = outer.join(path.strip_prefix(&self.node_directory).map_err(io::Error::other)?);
            DirBuilder::new().recursive(true).mode(0o700).create(to.parent().unwrap_or(outer))?;
            file.copy_to(&to)?;
        }
        Ok(())
    }

    fn nodes_directory(&self) -> &Path {
        self.node_directory.parent().unwrap_or(&self.node_directory)
    }

    fn snapshot_directory(&self) -> PathBuf {
        data_directory(&self.node_directory).join("member/snap")
    }

    /// The sidecar is etcd's child, so this also shows that the ID is not another process's.
    fn is_etcd_alive(&self) -> bool {
        getppid() == self.etcd
    }

    fn hold_new_files(&mut self) {
        let directories = [log_directory(&self.node_directory), self.snapshot_directory()];
        for entry in directories.iter().flat_map(fs::read_dir).flatten().flatten() {
            self.hold(entry.path(), &entry.path());
        }
    }

    /// Opens the file that belongs at `path` through `source`, unless one is held for that path.
    fn hold(&mut self, path: PathBuf, source: &Path) {
        if !self.held.contains_key(&path)
            && let Some(kind) = Kind::of(&path)
            && let Ok(file) = HeldFile::open(source, kind)
        {
            if kind == Kind::Snapshot && self.has_started {
                self.last_snapshot = Some(Instant::now());
            }
            self.held.insert(path, file);
        }
    }

    /// Returns the needed files that are not in their place, and releases those that etcd itself
    /// has removed.
    fn find_misplaced(&mut self) -> BTreeSet<PathBuf> {
        let has = |kind| self.held.values().any(|file| file.kind == kind);
        let is_complete = has(Kind::Log) && has(Kind::Database);
        if is_complete && self.held.iter().all(|(path, file)| file.accident(path).is_none()) {
            return BTreeSet::new();
        }
        let Some(in_use) = self.files_in_use() else { return self.misplaced.clone() };
        let snapshots = self.held.iter().filter(|(_, file)| file.kind == Kind::Snapshot);
        let newest_snapshot = snapshots.map(|(path, _)| path.clone()).next_back();
        let mut misplaced = BTreeSet::new();
        self.held.retain(|path, file| {
            if file.accident(path).is_none() {
                return true;
            }
            let has_successor =
                fs::metadata(path).is_ok_and(|it| in_use.contains(&FileId::of(&it)));
            let is_needed = in_use.contains(&file.id) || newest_snapshot.as_ref() == Some(path);
            if is_needed && !has_successor {
                misplaced.insert(path.clone());
            }
            misplaced.contains(path)
        });
        misplaced
    }

    /// Returns the files that etcd has open, and holds those that were deleted before any check.
    /// Returns `None` if etcd is exiting, when it closes files that it still needs.
    fn files_in_use(&mut self) -> Option<Vec<FileId>> {
        let data = data_directory(&self.node_directory);
        let mut in_use = Vec::new();
        let mut kinds = BTreeSet::new();
        for entry in fs::read_dir(format!("/proc/{}/fd", self.etcd)).ok()?.flatten() {
            let Ok(link) = fs::read_link(entry.path()) else { continue };
            let deleted = link.to_str().and_then(|it| it.strip_suffix(" (deleted)"));
            let path = deleted.map_or(link.as_path(), Path::new);
            let Some(kind) = Kind::of(path) else { continue };
            if deleted.is_some() && path.starts_with(&data) {
                self.hold(path.to_owned(), &entry.path());
            }
            in_use.extend(fs::metadata(entry.path()).map(|it| FileId::of(&it)));
            kinds.insert(kind);
        }
        let is_running = kinds.contains(&Kind::Log) && kinds.contains(&Kind::Database);
        (is_running && self.is_etcd_alive()).then_some(in_use)
    }

    fn find_overwritten(&mut self) -> Option<Disturbance> {
        let mut held = self.held.iter_mut().filter(|_| self.has_started);
        let path = held.find_map(|(path, file)| file.is_overwritten().then(|| path.clone()))?;
        Some(Disturbance { path, accident: Accident::Changed })
    }

    /// Returns the files that must be put back after etcd has exited.
    fn lost_files(&self) -> Vec<Disturbance> {
        let may_have_installed = self.last_snapshot.is_some_and(|it| it.elapsed() < INSTALL_TIME);
        let lost = |(path, file): (&PathBuf, &HeldFile)| {
            let accident = file.accident(path)?;
            // etcd may have replaced its database since the last check.
            let is_own = file.kind == Kind::Database
                && accident == Accident::Replaced
                && !self.has_killed
                && (may_have_installed || !file.is_newer_than(path));
            (!is_own).then(|| Disturbance { path: path.clone(), accident })
        };
        self.held.iter().filter_map(lost).collect()
    }

    fn wait_until_quiet(&self) {
        let nodes = self.nodes_directory();
        let paths = self.held.keys().flat_map(|it| it.ancestors());
        let paths: BTreeSet<&Path> = paths.filter(|it| it.starts_with(nodes)).collect();
        let modified = |path: &&Path| fs::metadata(path).and_then(|it| it.modified()).ok();
        let times = || -> Vec<Option<SystemTime>> { paths.iter().map(modified).collect() };
        for _ in 0..MAX_WAITS {
            let before = times();
            std::thread::sleep(QUIET_TIME);
            if before == times() {
                return;
            }
        }
    }

    /// Until this has finished, a note keeps the member from starting with a part of its files.
    fn put_all_back(&self, cause: &Disturbance) -> io::Result<()> {
        let note =
            format!("{cause} while etcd ran, and its data was not saved. Replace this member");
        self.lost_files().iter().try_for_each(|it| self.put_back(&it.path, &note))
    }

    fn put_back(&self, path: &Path, note: &str) -> io::Result<()> {
        let parents = path.ancestors().skip(1);
        let own: Vec<_> = parents.filter(|it| it.starts_with(&self.node_directory)).collect();
        for directory in own.iter().rev().filter(|it| !it.exists()) {
            DirBuilder::new().mode(0o700).create(directory)?;
        }
        if !self.held[path].equals(path).unwrap_or(false) {
            fs::write(note_file(&self.node_directory), note)?;
            self.held[path].copy_to(path)?;
        }
        // An injected fault may fail these syncs, as it fails etcd's.
        for path in [path, self.nodes_directory()].into_iter().chain(own) {
            let _ = File::open(path).and_then(|file| file.sync_all());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;

    const LOG: &str = "nodes/1/etcd/member/wal/0-0.wal";
    const DATABASE: &str = "nodes/1/etcd/member/snap/db";

    /// Runs `script` just before a member exits whose log has two frames, one more than `old`.
    fn exit_after(script: &str) -> (tempfile::TempDir, Option<String>) {
        let root = tempfile::tempdir().unwrap();
        let shell = |script: &str| {
            let mut shell = std::process::Command::new("sh");
            shell.args(["-ec", script]).env("LOG", LOG).env("DB", DATABASE).current_dir(&root);
            assert!(shell.status().unwrap().success(), "{script}");
        };
        shell("mkdir -p ${LOG%/*} ${DB%/*}; echo data > $DB; truncate -s 4096 $LOG");
        let log = File::options().write(true).open(root.path().join(LOG)).unwrap();
        log.write_all_at(b"\x08\0\0\0\0\0\0\0entry 1.", 0).unwrap();
        shell("cp $LOG old");
        log.write_all_at(b"\x08\0\0\0\0\0\0\0entry 2.", 16).unwrap();
        let mut watch = DataWatch::new(&root.path().join("nodes/1"), u32::MAX >> 1).unwrap();
        watch.has_started = true;
        watch.check();
        shell(script);
        let report = watch.finish();
        (root, report)
    }

    #[test]
    fn a_file_that_is_not_in_its_place_is_copied_back() {
        for script in ["mv old $LOG; touch -d @1 db; mv db $DB", "rm -r nodes/1"] {
            let (root, report) = exit_after(script);
            assert!(report.unwrap().contains("all its data was saved"), "{script}");
            assert!(fs::read(root.path().join(LOG)).unwrap()[24..].starts_with(b"entry 2."));
            assert_eq!(fs::read(root.path().join(DATABASE)).unwrap(), b"data\n");
            check_start(&root.path().join("nodes/1")).unwrap();
        }
    }

    #[test]
    fn a_copy_that_fails_sets_nothing_aside_and_an_equal_file_needs_none() {
        for (source, may_start) in [("old", false), ("$LOG", true)] {
            let (root, _) = exit_after(&format!("cp {source} new; mv new $LOG; mkdir $LOG.saving"));
            assert!(root.path().join(LOG).exists());
            assert_eq!(check_start(&root.path().join("nodes/1")).is_ok(), may_start);
        }
    }

    #[test]
    fn an_overwritten_file_keeps_the_member_from_starting() {
        for script in ["cp old $LOG", ": > $DB"] {
            let (root, _) = exit_after(script);
            let error = check_start(&root.path().join("nodes/1")).unwrap_err();
            assert!(error.to_string().contains("overwritten or truncated"), "{error}");
        }
    }

    #[test]
    fn a_defragmented_database_and_a_deleted_cluster_stay_as_they_are() {
        assert_eq!(exit_after("echo new > db; mv db $DB").1, None);
        let (root, report) = exit_after("rm -r nodes");
        assert!(report.is_some() && !root.path().join("nodes").exists());
    }
}
