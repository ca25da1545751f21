//! Search for processes by their command line, which outlasts the files that it names.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::{fs, io};

use crate::Identity;

/// Returns this user's other processes whose arguments `select` accepts, with its result.
///
/// It skips processes in another mount namespace, because their paths mean other files.
pub fn select<T>(select: impl Fn(&[OsString]) -> Option<T>) -> io::Result<Vec<(Identity, T)>> {
    let user = nix::unistd::geteuid().as_raw();
    let own_namespace = fs::read_link("/proc/self/ns/mnt").ok();
    let mut found = Vec::new();
    // Processes may exit while they are listed. Those that cannot be read are skipped.
    for entry in fs::read_dir("/proc")?.flatten() {
        let pid = entry.file_name().to_str().and_then(|name| name.parse::<u32>().ok());
        let Some(pid) = pid.filter(|pid| *pid != std::process::id()) else { continue };
        if !entry.metadata().is_ok_and(|metadata| metadata.uid() == user) {
            continue;
        }
        let Ok(line) = fs::read(entry.path().join("cmdline")) else { continue };
        let arguments = line.split(|byte| *byte == 0).map(|it| OsStr::from_bytes(it).to_owned());
        if let Some(selected) = select(&Vec::from_iter(arguments))
            && fs::read_link(entry.path().join("ns/mnt")).ok() == own_namespace
            && let Some(identity) = Identity::of(pid)?
        {
            found.push((identity, selected));
        }
    }
    Ok(found)
}
