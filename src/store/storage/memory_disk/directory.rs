//! Changes to the directory of an in-memory disk.

use std::collections::BTreeMap;

use super::FileName;

/// Change to the directory, which survives a crash completely or not at all.
#[derive(Clone, Debug)]
pub enum DirectoryChange {
    Created { name: FileName, file: u64 },
    Renamed { from: FileName, to: FileName, file: u64 },
    Deleted { name: FileName, file: u64 },
}

impl DirectoryChange {
    /// Applies the change to a directory in which earlier changes may be missing.
    pub fn apply(self, names: &mut BTreeMap<FileName, u64>) {
        let mut remove = |name: &str, file| {
            if names.get(name) == Some(&file) {
                names.remove(name);
            }
        };
        match self {
            DirectoryChange::Deleted { name, file } => remove(&name, file),
            DirectoryChange::Created { name, file } => drop(names.insert(name, file)),
            DirectoryChange::Renamed { from, to, file } => {
                remove(&from, file);
                names.insert(to, file);
            }
        }
    }
}
