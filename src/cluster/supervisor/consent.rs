//! Consent to changes that `heal` does not undo.
//!
//! A cluster may hold somebody's data, so such a change needs `--yes`. A temporary cluster needs
//! none, because it is removed with its command. A file in its directory marks it, which outlives
//! a supervisor.

use std::path::PathBuf;
use std::{fs, io};

use kvraft_chaos::catalog::LastingChange;
use kvraft_config::{ClusterConfig, ClusterDirectory, Durability};

#[derive(Debug, thiserror::Error)]
#[error("{0} for good, and the cluster is not temporary: pass --yes to proceed")]
pub struct LacksConsent(LastingChange);

/// The lasting changes that a command may make to its cluster.
#[derive(Clone, Copy, Debug)]
pub struct Consent {
    pub is_given: bool,
    /// True if every node syncs a write before it acknowledges the write.
    pub syncs: bool,
}

impl Consent {
    pub fn of(directory: &ClusterDirectory, yes: bool) -> Consent {
        let syncs = ClusterConfig::read(&directory.cluster_toml()).is_ok_and(|config| {
            config.node_ids().all(|id| config.node_settings(id).durability != Durability::None)
        });
        let is_temporary = fs::read(mark(directory)).is_ok_and(|text| text == identity(directory));
        Consent { is_given: yes || is_temporary, syncs }
    }

    pub fn check(self, change: Option<LastingChange>) -> Result<(), LacksConsent> {
        match change {
            Some(LastingChange::LostUnsyncedWrites) if self.syncs => Ok(()),
            Some(change) if !self.is_given => Err(LacksConsent(change)),
            _ => Ok(()),
        }
    }
}

/// Marks a cluster as temporary, or removes that mark.
pub fn set_temporary(directory: &ClusterDirectory, is_temporary: bool) -> io::Result<()> {
    fs::write(mark(directory), if is_temporary { identity(directory) } else { Vec::new() })
}

fn mark(directory: &ClusterDirectory) -> PathBuf {
    directory.path().join("temporary")
}

/// Returns the content of the mark. It names the directory, so that a copy is not temporary.
fn identity(directory: &ClusterDirectory) -> Vec<u8> {
    let path = directory.path();
    path.canonicalize().unwrap_or_else(|_| path.to_owned()).into_os_string().into_encoded_bytes()
}
