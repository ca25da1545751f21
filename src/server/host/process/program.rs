//! Programs that a running cluster starts again, while a build may replace their files.
//!
//! Each start uses the current file, so that a restart upgrades a node. But a build removes the
//! file first, or keeps it open for writing. A start then uses the file that last worked.

use std::cell::RefCell;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

pub struct Program {
    path: PathBuf,
    last_working: RefCell<Option<File>>,
}

impl Program {
    pub fn at(path: PathBuf) -> Program {
        let last_working = File::open(&path).ok().into();
        Program { path, last_working }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Passes a command for the program to `spawn`, and a second one if the file is unavailable.
    pub fn spawn<T>(&self, spawn: impl Fn(Command) -> io::Result<T>) -> io::Result<T> {
        let error = match spawn(Command::new(&self.path)) {
            Ok(child) => {
                if let Ok(file) = File::open(&self.path) {
                    self.last_working.replace(Some(file));
                }
                return Ok(child);
            }
            Err(error) => error,
        };
        let is_in_build =
            matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ExecutableFileBusy);
        let last_working = self.last_working.borrow();
        let Some(file) = last_working.as_ref().filter(|_| is_in_build) else { return Err(error) };
        let mut command = Command::new(format!("/proc/self/fd/{}", file.as_raw_fd()));
        command.arg0(&self.path);
        let child = spawn(command)?;
        tracing::warn!(
            %error,
            "cannot start {}, so its previous version runs", self.path.display()
        );
        Ok(child)
    }
}

/// Returns a command for the program of this process, even if its file was replaced or removed.
pub fn own_program() -> Command {
    let mut command = Command::new("/proc/self/exe");
    command.arg0(std::env::args_os().next().unwrap_or_default());
    command
}
