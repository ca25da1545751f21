//! Statistics of the watches that last for a whole trial.

use serde::Serialize;

use kvraft_types::NodeId;

/// Period in which a watch was established on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WatchPeriod {
    pub node: NodeId,
    /// Start in nanoseconds of the trial.
    pub since: u64,
    /// End, because the watch ended or its connection broke.
    pub until: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct WatchObservations {
    pub watches: u64,
    pub events: u64,
    /// Number of connections that broke while a watch was established.
    pub interruptions: u64,
    /// Number of watches that a compaction has ended.
    pub compactions: u64,
    /// Longest time for which an open watch received neither events nor progress.
    pub longest_silence_seconds: f64,
    #[serde(skip)]
    pub periods: Vec<WatchPeriod>,
}
