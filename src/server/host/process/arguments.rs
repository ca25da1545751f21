//! Search for processes by their command line, which outlasts the files that it names.

use std::ffi::OsString;
use std::{fs, io};

use crate::process::{Identity, ProcessList};

/// Returns this user's other processes whose arguments `select` accepts, with its result.
///
/// It skips processes in another mount namespace, because their paths mean other files.
pub fn select<T>(select: impl Fn(&[OsString]) -> Option<T>) -> io::Result<Vec<(Identity, T)>> {
    let own_namespace = fs::read_link("/proc/self/ns/mnt").ok();
    let mut found = Vec::new();
    for (pid, arguments) in ProcessList::read()?.0 {
        if let Some(selected) = select(&arguments)
            && fs::read_link(format!("/proc/{pid}/ns/mnt")).ok() == own_namespace
            && let Some(identity) = Identity::of(pid)?
        {
            found.push((identity, selected));
        }
    }
    Ok(found)
}
