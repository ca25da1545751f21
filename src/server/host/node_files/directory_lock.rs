//! Lock that gives one process the exclusive use of a node directory.
//!
//! Two processes that append to the same log would destroy it. The kernel's lock on `<dir>/lock`
//! ends with the process that holds it, however that process exits. The file itself stays and has
//! no meaning. Somebody may delete it, so the directory is locked too.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use kvraft_config::LockedFile;

/// Reason why a node directory cannot be locked.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    #[error(
        "the node directory {} is in use by process {holder}; stop that process first",
        directory.display()
    )]
    Held { directory: PathBuf, holder: String },
    #[error("cannot lock the node directory {}: {source}", directory.display())]
    Io { directory: PathBuf, source: io::Error },
}

/// Exclusive right to use a node directory, until dropped.
#[derive(Debug)]
pub struct DirectoryLock {
    _file: LockedFile,
    _directory: LockedFile,
}

impl DirectoryLock {
    /// Takes the lock, or returns an error that names the process holding it.
    pub fn take(directory: &Path) -> Result<DirectoryLock, LockError> {
        let failed = |source| LockError::Io { directory: directory.to_owned(), source };
        let mut file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(directory.join("lock"))
            .map_err(failed)?;
        let handle = File::open(directory).map_err(failed)?;
        // Called by its path, because the standard library has a method with the same name.
        let lock = |file: &File| fs2::FileExt::try_lock_exclusive(file);
        if let Err(error) = lock(&file).and_then(|()| lock(&handle)) {
            if error.kind() != fs2::lock_contended_error().kind() {
                return Err(failed(error));
            }
            // Process ID of the holder, used only in the message.
            let mut holder = String::new();
            let _ = file.read_to_string(&mut holder);
            let holder = if holder.is_empty() { "(unknown)".to_owned() } else { holder };
            return Err(LockError::Held { directory: directory.to_owned(), holder });
        }
        // Information for operators only. Writing it fails on a full disk, but the node must start
        // anyway, because it can still serve reads.
        let _ = file
            .set_len(0)
            .and_then(|()| file.rewind())
            .and_then(|()| write!(file, "{}", std::process::id()));
        Ok(DirectoryLock { _file: LockedFile(file), _directory: LockedFile(handle) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lock_is_exclusive_and_released_on_drop() {
        let directory = tempfile::tempdir().unwrap();
        let lock = DirectoryLock::take(directory.path()).unwrap();
        let error = DirectoryLock::take(directory.path()).unwrap_err();
        assert!(error.to_string().contains(&std::process::id().to_string()), "{error}");
        std::fs::remove_file(directory.path().join("lock")).unwrap();
        assert!(matches!(DirectoryLock::take(directory.path()), Err(LockError::Held { .. })));
        drop(lock);
        DirectoryLock::take(directory.path()).unwrap();
    }

    #[test]
    fn a_missing_directory_is_named() {
        let directory = tempfile::tempdir().unwrap();
        let missing = directory.path().join("none");
        let error = DirectoryLock::take(&missing).unwrap_err();
        assert!(error.to_string().contains("none"), "{error}");
    }
}
