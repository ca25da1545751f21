//! The [salvage](kvraft_storage::salvage) of the logs in some directories.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::Serialize;

use crate::offline_log::{LogSummary, OfflineError, open_disk, read_only_disk, within};
use kvraft_core_api::{CoreHardState, TermAndVote, ToBytes};
use kvraft_storage::Identity;
use kvraft_storage::salvage::{Salvage, StrandedEntries};
use kvraft_types::{LogIndex, NodeId};

/// Intact entries that a recovery cannot use, because an entry before them is lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct UnusedEntries {
    pub file: PathBuf,
    pub first: LogIndex,
    pub last: LogIndex,
}

/// Best complete log that the files of some nodes hold together.
#[derive(Debug, Default)]
pub(super) struct SalvagedLog {
    pub salvage: Salvage,
    /// False if the chosen survivor has that log already.
    pub is_needed: bool,
    directories: BTreeMap<NodeId, PathBuf>,
}

impl SalvagedLog {
    /// Adds the files of `identity`, which are in the directory `log`.
    pub fn add(&mut self, log: PathBuf, identity: Identity) -> Result<(), OfflineError> {
        within(&log, || Ok(self.salvage.add(&mut read_only_disk(&log)?, identity)?))?;
        self.directories.insert(identity.node, log);
        Ok(())
    }

    pub fn summary(&self) -> Result<LogSummary, String> {
        LogSummary::from(self.salvage.recovered())
    }

    pub fn unused(&self) -> Vec<UnusedEntries> {
        let locate = |StrandedEntries { node, file, first, last }| UnusedEntries {
            file: self.directories[&node].join(file),
            first,
            last,
        };
        self.salvage.stranded().into_iter().map(locate).collect()
    }

    /// Makes this the log of `identity`. The node does not vote with it, in case the recovery is
    /// interrupted after this step.
    pub fn write(&self, identity: Identity) -> Result<(), OfflineError> {
        if !self.is_needed {
            return Ok(());
        }
        let log = &self.directories[&identity.node];
        within(log, || {
            let last = TermAndVote { term: self.salvage.end().0, voted_for: None };
            let hard_state = last.after_loss().to_bytes().into();
            let mut sources = BTreeMap::new();
            for (node, directory) in &self.directories {
                sources.insert(*node, read_only_disk(directory)?);
            }
            Ok(self.salvage.write(&mut sources, &mut open_disk(log)?, identity, hard_state)?)
        })
    }
}
