//! Names of the consensus cores, for settings and command lines.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::FaultModel;
use crate::fault_model::Capabilities;

/// Consensus algorithm of a cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Algorithm {
    /// Raft, which tolerates nodes that crash.
    #[default]
    Raft,
    /// Simplex, which tolerates nodes that lie.
    Bft,
}

impl Algorithm {
    /// All algorithms.
    pub const ALL: [Algorithm; 2] = [Algorithm::Raft, Algorithm::Bft];

    /// Returns its name on the command line.
    pub fn slug(self) -> &'static str {
        match self {
            Algorithm::Raft => "raft",
            Algorithm::Bft => "bft",
        }
    }

    /// Returns the faults that it tolerates.
    pub fn fault_model(self) -> FaultModel {
        match self {
            Algorithm::Raft => FaultModel::Crash,
            Algorithm::Bft => FaultModel::Byzantine,
        }
    }

    /// Returns the features of a cluster that runs it.
    pub fn capabilities(self) -> Capabilities {
        self.fault_model().capabilities()
    }

    /// Returns true if it tolerates nodes that lie.
    pub fn is_byzantine(self) -> bool {
        self.fault_model() == FaultModel::Byzantine
    }

    /// Returns true for the algorithm of a cluster that names none.
    pub fn is_default(&self) -> bool {
        *self == Algorithm::default()
    }

    /// Returns the size of the smallest useful cluster. Fewer than four nodes tolerate no liar.
    pub fn min_nodes(self) -> u32 {
        if self.is_byzantine() { 4 } else { 1 }
    }
}

impl FromStr for Algorithm {
    type Err = String;

    fn from_str(text: &str) -> Result<Algorithm, String> {
        let found = Algorithm::ALL.into_iter().find(|it| it.slug() == text);
        found.ok_or_else(|| format!("`{text}` is not one of raft, bft"))
    }
}

impl fmt::Display for Algorithm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.slug())
    }
}
