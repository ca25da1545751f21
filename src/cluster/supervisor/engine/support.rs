//! Features that an engine can lack, and the refusals that follow.

use std::time::Duration;

use kvraft_chaos::FaultKind;
use kvraft_core_api::roster::Roster;
use kvraft_types::NodeId;

/// Something that one engine offers, and another may not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// `cluster.toml` sets the timings, the quota and the history.
    NodeSettings,
    /// Election timeouts can grow while links or disks are slow.
    TimeoutModes,
    /// kvctl can read a node's log, recording and audit log.
    ReadableFiles,
    /// Nodes report a hash of their state.
    StateHash,
    /// A lease lasts no longer than its client has asked.
    ExactLeases,
    LeaseReads,
    SnapshotOnRequest,
    /// `kvctl verify` can check the rights of users.
    UserTrials,
    Fork,
    Tls,
    MemberRetain,
    /// Each node can run a program and flags of its own.
    ProgramPerNode,
    /// Drills can take a node's disk away, and fill the quota.
    DisasterDrills,
}

/// Reason why an engine refuses something.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unsupported {
    #[error("the engine {engine} does not support {what}")]
    Request { engine: &'static str, what: String },
    #[error(
        "the engine {engine} does not support the fault `{kind}`; it supports {} and all faults of \
         clients",
        supported.iter().map(|kind| kind.name()).collect::<Vec<_>>().join(", ")
    )]
    Fault { engine: &'static str, kind: FaultKind, supported: Vec<FaultKind> },
    #[error("{what} of {engine} need {needs}, which this system refused: {why}")]
    Machine { engine: &'static str, what: &'static str, needs: &'static str, why: String },
}

/// Change of the members that the leader has refused.
pub struct RefusedChange<'a> {
    pub message: &'a str,
    pub is_addition: bool,
    /// Time since the first refusal.
    pub lasted: Duration,
    pub roster: &'a Roster,
    /// Names a member as `member remove` takes it.
    pub name: &'a dyn Fn(NodeId) -> String,
}
