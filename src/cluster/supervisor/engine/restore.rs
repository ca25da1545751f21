//! Data for the nodes of a cluster that is restored from a backup.

use std::fs::File;
use std::io;
use std::path::PathBuf;

use super::choice::EngineSettings;
use super::etcd_seed::{EtcdSeed, find_tool};
use crate::backup::{BackupError, NewNode};
use kvraft_config::etcd::EtcdSettings;
use kvraft_kv::StateMachine;
use kvraft_types::Term;

pub use super::etcd_seed::RestoreError;

/// Verified backup, which each engine takes in its own format.
pub trait Backup: Send {
    /// Returns the state, and the term after which the new cluster holds its first election.
    fn into_state(self) -> (StateMachine, Term);

    /// Returns a file with a snapshot in etcd's format.
    fn into_etcd_snapshot(self) -> io::Result<File>;
}

/// Writer of a node's data.
pub type Seed = Box<dyn Fn(&NewNode<'_>) -> Result<(), BackupError> + Send>;

/// Way to restore a backup for one engine.
pub struct Restorer(Method);

enum Method {
    Log,
    EtcdTool { tool: PathBuf, settings: EtcdSettings },
}

impl Restorer {
    /// Fails if a program is missing, so that no backup is read in vain.
    pub fn new(engine: &EngineSettings) -> Result<Restorer, RestoreError> {
        Ok(Restorer(match engine {
            EngineSettings::Kvraft => Method::Log,
            EngineSettings::Etcd(settings) => {
                Method::EtcdTool { tool: find_tool(settings)?, settings: settings.clone() }
            }
        }))
    }

    /// Converts the backup. This takes a while, so it must not run on an event loop.
    pub fn load(self, backup: impl Backup) -> Result<Seed, RestoreError> {
        match self.0 {
            Method::Log => {
                let (machine, term) = backup.into_state();
                Ok(Box::new(move |node| node.write_log(&machine, term)))
            }
            Method::EtcdTool { tool, settings } => {
                let snapshot = backup.into_etcd_snapshot().map_err(RestoreError::Conversion)?;
                let seed = EtcdSeed::new(tool, &settings, snapshot)?;
                Ok(Box::new(move |node| seed.write(node)))
            }
        }
    }
}
