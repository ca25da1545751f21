//! Release of a file's lock at a certain moment.
//!
//! Closing a file does not release its lock while a child of another thread has a copy of the
//! handle, which it keeps from its fork to its exec. Taking the lock again could then fail.

use std::fs::File;

/// File whose lock, if it has one, ends when this value is dropped.
#[derive(Debug)]
pub struct LockedFile(pub File);

impl Drop for LockedFile {
    fn drop(&mut self) {
        let _ = self.0.unlock();
    }
}
