//! Descendants of a process.

use std::collections::BTreeMap;
use std::io;

use crate::process::Identity;

/// Returns a living `ancestor` and its living descendants, which can be found only while it lives.
pub fn with(ancestor: &Identity) -> io::Result<Vec<Identity>> {
    let mut identities = vec![ancestor.clone()];
    for pid in of(ancestor.pid.cast_signed())? {
        identities.extend(Identity::of(pid.cast_unsigned())?);
    }
    // After its exit, the pid may have belonged to another process.
    Ok(if ancestor.is_alive()? { identities } else { Vec::new() })
}

/// Returns the pids of the children of `ancestor`, of their children, and so on.
pub(crate) fn of(ancestor: i32) -> io::Result<Vec<i32>> {
    let mut children: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
    for entry in std::fs::read_dir("/proc")?.flatten() {
        if let Ok(Ok(Some(stat))) =
            entry.file_name().to_string_lossy().parse().map(crate::process::stat)
        {
            children.entry(stat.ppid).or_default().push(stat.pid);
        }
    }
    let (mut found, mut parents) = (Vec::new(), vec![ancestor]);
    while let Some(parent) = parents.pop() {
        let children = children.remove(&parent).unwrap_or_default();
        found.extend(&children);
        parents.extend(children);
    }
    Ok(found)
}
