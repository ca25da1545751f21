//! Watch over the files of a running node, which other programs may delete, replace or change.
//!
//! # The rule
//!
//! Twice a second, and when it stops, the node compares its files with what it expects.
//!
//! | disturbed | reaction |
//! |---|---|
//! | a socket, `node.log`, a [small file](small_files) | the node puts it back, and continues |
//! | a snapshot | the replica verifies it, and takes a new one |
//! | the rest of the log, the directory | the node stops serving, and [saves](save) its data |
//!
//! # Caveats
//!
//! The other program may not have finished. `rm -r` fails if a file appears in a directory that it
//! has just emptied, and `cp` would overwrite the new files. So the node creates nothing before its
//! directory has been quiet for a moment.

mod rescue;
mod save;
mod small_files;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::mpsc::{Receiver, TryRecvError};
use std::time::{Duration, SystemTime};

use prometheus::IntCounter;

use super::event_loop::log_throttle;
use super::rotating_file::append_to;
use super::{LogFile, NodeError};
use kvraft_core_api::Consensus;
use kvraft_host::observe::Registry;
use kvraft_net::rate_limit::LogThrottle;
use kvraft_replica::{Replica, log_rewrite};
use kvraft_rpc::KeptSocket;
use kvraft_storage::FileDisk;
use kvraft_storage::file_disk::watch::{
    Disturbance, Findings, accident_of, set_aside, start_check,
};
use small_files::SmallFiles;

use kvraft_host::node_files::create_directory;
pub(crate) use rescue::Rescue;
pub(crate) use save::{Ending, MemoryState};

const STDERR_FILE: &str = "node.stderr";

const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Number of checks for which the directory must be unchanged before a file is put back.
const QUIET_CHECKS: u32 = 2;

/// Watch over one run of a node.
pub(crate) struct FileWatch<C: Consensus> {
    replica: Rc<RefCell<Replica<C, FileDisk>>>,
    directory: PathBuf,
    handle: File,
    rescue: Option<Rc<Rescue>>,
    small_files: SmallFiles,
    log_file: Option<LogFile>,
    /// File `node.stderr`, if it is the standard error. The supervisor quotes it in its events.
    stderr: Option<File>,
    pub sockets: Vec<KeptSocket>,
    /// Check that the disk's thread has not answered yet.
    pending: Option<Receiver<Findings>>,
    /// Findings about snapshots that the replica was told of.
    snapshots: Vec<Disturbance>,
    quiet: QuietPeriod,
    restored: IntCounter,
    throttle: LogThrottle,
}

/// Number of checks since the directory has last changed.
#[derive(Default)]
struct QuietPeriod {
    modified: Option<SystemTime>,
    checks: u32,
}

impl QuietPeriod {
    fn is_over(&mut self, directory: &File) -> bool {
        let modified = directory.metadata().and_then(|it| it.modified()).ok();
        let checks = if modified == self.modified { self.checks.saturating_add(1) } else { 0 };
        *self = QuietPeriod { modified, checks };
        checks >= QUIET_CHECKS
    }
}

impl<C: Consensus> FileWatch<C> {
    pub fn new(
        replica: Rc<RefCell<Replica<C, FileDisk>>>,
        directory: &Path,
        rescue: Option<Rc<Rescue>>,
        log_file: Option<LogFile>,
        registry: &Registry,
    ) -> Result<FileWatch<C>, NodeError> {
        let help = "Sockets and small files of this node that it put back while it ran.";
        Ok(FileWatch {
            replica,
            directory: directory.to_owned(),
            handle: File::open(directory)?,
            rescue,
            small_files: SmallFiles::read(directory),
            log_file,
            stderr: own_stderr(directory),
            sockets: Vec::new(),
            pending: None,
            snapshots: Vec::new(),
            quiet: QuietPeriod::default(),
            restored: registry.counter("kvraft_files_restored_total", help)?,
            throttle: log_throttle(),
        })
    }

    /// Puts small files back. Returns the finding after which the node must stop serving.
    pub async fn run(&mut self) -> Disturbance {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            if let Some(disturbance) = self.check_directory().or_else(|| self.check_log()) {
                return disturbance;
            }
            if self.quiet.is_over(&self.handle) {
                self.restore_small_files(&self.directory.clone());
                self.restore_sockets();
            }
        }
    }

    fn check_directory(&self) -> Option<Disturbance> {
        let accident = accident_of(&self.directory, &self.handle)?;
        Some(Disturbance { path: self.directory.clone(), accident })
    }

    /// Handles the answer to the previous check, and starts the next one.
    fn check_log(&mut self) -> Option<Disturbance> {
        let found = match self.pending.as_ref().map(Receiver::try_recv) {
            Some(Err(TryRecvError::Empty)) => return None,
            Some(Ok(findings)) => report_added_files(findings),
            Some(Err(TryRecvError::Disconnected)) | None => Vec::new(),
        };
        if let Some(disturbance) = found.iter().find(|it| !it.is_of_snapshot()) {
            return Some(disturbance.clone());
        }
        let mut replica = self.replica.borrow_mut();
        if found.iter().any(|it| !self.snapshots.contains(it)) {
            log_rewrite::check_snapshot(&mut replica);
        }
        self.snapshots = found;
        let directory = self.directory.join("log");
        self.pending = log_rewrite::log(&replica).map(|log| start_check(log, &directory));
        None
    }

    /// Puts the logs and the small files into `directory` if it lacks them.
    fn restore_small_files(&mut self, directory: &Path) {
        let path = directory.join("node.log");
        if let Some(reopened) = self.log_file.as_ref().and_then(|log| log.reopen(&path)) {
            self.report(&path, reopened.map(|()| None));
        }
        let path = directory.join(STDERR_FILE);
        if self.stderr.as_ref().is_some_and(|file| accident_of(&path, file).is_some()) {
            let reopened = self.reopen_stderr(&path);
            self.report(&path, reopened.map(|()| None));
        }
        for (path, result) in self.small_files.restore(directory) {
            self.report(&path, result);
        }
    }

    fn reopen_stderr(&mut self, path: &Path) -> io::Result<()> {
        let file = append_to(path)?;
        nix::unistd::dup2_stderr(&file)?;
        self.stderr = Some(file);
        Ok(())
    }

    fn restore_sockets(&mut self) {
        let mut sockets = std::mem::take(&mut self.sockets);
        for socket in sockets.iter_mut().filter(|socket| socket.is_lost()) {
            let aside = if socket.is_blocked() { set_aside(socket.path()) } else { Ok(None) };
            let restored = aside.and_then(|aside| socket.restore().map(|()| aside));
            self.report(socket.path(), restored);
        }
        self.sockets = sockets;
    }

    /// Logs the attempt to put `path` back. Its result names the file that was set aside.
    fn report(&self, path: &Path, result: io::Result<Option<PathBuf>>) {
        let path = path.display();
        match result {
            Ok(aside) => {
                self.restored.inc();
                let aside = aside.map(|it| format!("; the other file is now {}", it.display()));
                tracing::warn!(
                    "put {path} back, which was deleted or replaced{}",
                    aside.unwrap_or_default()
                );
            }
            Err(error) => {
                if let Some(held_back) = self.throttle.allow() {
                    tracing::error!(
                        held_back,
                        "{path} was deleted or replaced, and cannot be put back: {error}"
                    );
                }
            }
        }
    }
}

/// Logs the files that a check has set aside, and returns its other findings.
fn report_added_files(findings: Findings) -> Vec<Disturbance> {
    report_set_aside(&findings.set_aside);
    findings.disturbances
}

fn report_set_aside(paths: &[PathBuf]) {
    for path in paths {
        let path = path.display();
        tracing::warn!("what another program put into the log is now {path}");
    }
}

/// Returns the standard error if it is the file in `directory`.
fn own_stderr(directory: &Path) -> Option<File> {
    let file = File::from(io::stderr().as_fd().try_clone_to_owned().ok()?);
    accident_of(&directory.join(STDERR_FILE), &file).is_none().then_some(file)
}

/// Returns a value that changes whenever one of `directories`, or a file in it, does.
fn fingerprint(directories: &[PathBuf]) -> BTreeSet<(PathBuf, u64, Option<SystemTime>)> {
    let entries = directories.iter().flat_map(fs::read_dir).flatten().flatten();
    // The node itself keeps writing to its log.
    let entries = entries.filter(|entry| entry.file_name() != "node.log");
    let paths = entries.map(|entry| entry.path()).chain(directories.iter().cloned());
    let describe = |path: PathBuf| {
        let metadata = path.symlink_metadata().ok()?;
        Some((path, metadata.len(), metadata.modified().ok()))
    };
    paths.filter_map(describe).collect()
}
