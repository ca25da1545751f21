//! Last step of a node that has stopped serving: it writes its log again if that was disturbed.
//!
//! The replica cannot continue on the new files, so the node then starts again. Its supervisor
//! records the exit and its reason as an event.
//!
//! | the node's directory | the data goes to |
//! |---|---|
//! | is in its place | that directory |
//! | is deleted, renamed or replaced | the [rescue directory](super::rescue) |
//! | has moved with everything around it | the directory at its new path |
//! | is deleted with its local cluster | a directory that the supervisor has made beside that |
//! | is deleted with everything around it | nowhere |

use std::fs;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::{FileWatch, fingerprint, report_added_files, report_set_aside};
use kvraft_core_api::Consensus;
use kvraft_replica::log_rewrite;
use kvraft_storage::file_disk::rescue::Replacement;
use kvraft_storage::file_disk::watch::{Disturbance, check_at_stop, record_stop};
use kvraft_storage::{DiskError, DiskErrorKind};

/// Time without a change after which another program counts as finished.
const QUIET_TIME: Duration = Duration::from_secs(1);

/// The same for a node that was asked to stop, whose supervisor waits only for some seconds.
const QUIET_TIME_AT_STOP: Duration = Duration::from_millis(250);

/// Maximum number of waits for such a time.
const MAX_WAITS: u32 = 5;

/// State of the replica's memory, which may replace the log only if it is sound.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum MemoryState {
    Sound,
    /// The node has panicked or diverged.
    Suspect,
}

/// Outcome of the last check of a node's files.
pub(crate) enum Ending {
    /// The log is in its place.
    Intact,
    /// The next start finds everything. The error says what happened.
    Saved(DiskError),
    /// An operator must act.
    Failed(DiskError),
}

/// Reason why the data is not saved.
#[derive(Debug, thiserror::Error)]
enum SaveError {
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Log(#[from] kvraft_storage::LogError),
    #[error("it has no reliable state in memory")]
    NoState,
}

impl<C: Consensus> FileWatch<C> {
    /// Checks the files for the last time, and saves what is missing. `noticed` is the finding that
    /// has stopped the node, if one has.
    pub async fn finish(
        mut self,
        noticed: Option<Disturbance>,
        memory: MemoryState,
        is_asked_to_stop: bool,
    ) -> Ending {
        let log = self.directory.join("log");
        let first = noticed.or_else(|| self.check_directory());
        let Some(first) = first.or_else(|| self.check_log_at(&log).into_iter().next()) else {
            self.restore_at_stop().await;
            log_rewrite::log(&self.replica.borrow()).inspect(|log| record_stop(log));
            return Ending::Intact;
        };
        self.wait_until_quiet(if is_asked_to_stop { QUIET_TIME_AT_STOP } else { QUIET_TIME }).await;
        let Some(lost) = self.check_directory() else {
            let saved = self.save_into(&self.directory.clone(), memory);
            return self.conclude(&first, saved);
        };
        let rescue = self.rescue.as_ref();
        if let Some(rescue) =
            rescue.and_then(|it| it.begin(log_rewrite::log(&self.replica.borrow())))
        {
            let saved = rescue.map_err(SaveError::from).and_then(|it| self.save_into(&it, memory));
            return self.conclude(&lost, saved);
        }
        let outer = self.rescue.as_ref().and_then(|rescue| rescue.outer.clone());
        let advice = match self.present_path().or(outer.filter(|path| path.exists())) {
            None => {
                "its data is gone, and a copy on another file system may lack its last writes; if \
                 that was an accident, replace the node or restore a backup"
                    .to_owned()
            }
            Some(path) => match self.save_into(&path, memory) {
                Ok(_) => format!("its data is now in {}; start it from there", path.display()),
                Err(error) => return self.conclude(&lost, Err(error)),
            },
        };
        Ending::Failed(self.error(&lost, &advice))
    }

    /// Puts back small files that have vanished since the last check.
    async fn restore_at_stop(&mut self) {
        if !self.small_files.needs_restoring(&self.directory) {
            return;
        }
        self.wait_until_quiet(QUIET_TIME_AT_STOP).await;
        if self.check_directory().is_none() {
            self.restore_small_files(&self.directory.clone());
        }
    }

    async fn wait_until_quiet(&self, quiet: Duration) {
        let own = [self.directory.clone(), self.directory.join("log")];
        // The parent changes while `rm -r` works through the other nodes' directories.
        let parent = || fs::metadata(self.directory.parent()?).ok()?.modified().ok();
        for _ in 0..MAX_WAITS {
            let before = (fingerprint(&own), parent());
            tokio::time::sleep(quiet).await;
            if before == (fingerprint(&own), parent()) {
                return;
            }
        }
    }

    fn check_log_at(&self, directory: &Path) -> Vec<Disturbance> {
        let replica = self.replica.borrow();
        let findings = log_rewrite::log(&replica).map(|log| check_at_stop(log, directory));
        report_added_files(findings.unwrap_or_default())
    }

    /// Returns the path to which the node's directory was moved, or `None` if it is deleted.
    fn present_path(&self) -> Option<PathBuf> {
        self.handle.metadata().ok().filter(|it| it.nlink() > 0)?;
        fs::read_link(format!("/proc/self/fd/{}", self.handle.as_raw_fd())).ok()
    }

    /// Makes `directory` complete. Returns the number of entries that peers must supply.
    fn save_into(&mut self, directory: &Path, memory: MemoryState) -> Result<u64, SaveError> {
        let path = directory.join("log");
        let found = self.check_log_at(&path);
        let replacement = log_rewrite::log(&self.replica.borrow())
            .filter(|_| !found.is_empty())
            .map(|log| Replacement::begin(log, &path, &found));
        self.restore_small_files(directory);
        let Some(replacement) = replacement else { return Ok(0) };
        // In another directory, a missing log is expected.
        for disturbance in found.iter().filter(|_| directory == self.directory) {
            tracing::warn!("{disturbance}");
        }
        let written = self.write_log(&replacement, memory);
        if written.is_ok() {
            report_set_aside(&replacement.finish()?);
        } else if let Err(error) = replacement.abandon() {
            tracing::error!(
                "cannot mark the log as incomplete: {error}; do not start this node with it"
            );
        }
        written
    }

    fn write_log(&self, replacement: &Replacement, memory: MemoryState) -> Result<u64, SaveError> {
        if memory == MemoryState::Suspect {
            return Err(SaveError::NoState);
        }
        let mut target = replacement.open()?;
        self.small_files.complete_log(replacement.target())?;
        let written = log_rewrite::rewrite(&mut self.replica.borrow_mut(), &mut target);
        Ok(written.ok_or(SaveError::NoState)??)
    }

    fn conclude(&self, cause: &Disturbance, saved: Result<u64, SaveError>) -> Ending {
        match saved {
            Ok(0) => Ending::Saved(self.error(cause, "it has saved all its data")),
            Ok(lost) => {
                let outcome =
                    format!("it has saved its data except {lost} entries, which peers must supply");
                Ending::Saved(self.error(cause, &outcome))
            }
            Err(error) => {
                let outcome = format!(
                    "it cannot save its data: {error}; it has deleted nothing, and if it does not \
                     start again, put its files back or replace it"
                );
                Ending::Failed(self.error(cause, &outcome))
            }
        }
    }

    fn error(&self, cause: &Disturbance, outcome: &str) -> DiskError {
        DiskError {
            kind: DiskErrorKind::Other,
            action: "keep using".to_owned(),
            file: self.directory.display().to_string(),
            reason: format!("{cause} while the node ran, and {outcome}"),
        }
    }
}
