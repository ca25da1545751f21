//! Locks for data that the threads of a node share.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Takes a lock even if its last holder has panicked. The program is then about to stop, and a
/// second panic would hide the first.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
