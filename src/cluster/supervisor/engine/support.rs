//! Features that an engine can lack, and the refusals that follow.

/// Something that kvraft offers, and another engine may not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// Nodes serve the native API. Otherwise clients and backups use etcd's.
    NativeApi,
    /// `cluster.toml` sets the timings, the quota and the history.
    NodeSettings,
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
    Recover,
    Tls,
    MemberRetain,
}

/// Reason why an engine refuses something.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unsupported {
    #[error("the engine {engine} does not support {what}")]
    Request { engine: &'static str, what: String },
    #[error(
        "the engine {engine} does not support the fault `{kind}`; it supports {} and all faults of \
         clients",
        supported.join(", ")
    )]
    Fault { engine: &'static str, kind: &'static str, supported: &'static [&'static str] },
    #[error("{what} of {engine} need {needs}, which this system refused: {why}")]
    Machine { engine: &'static str, what: &'static str, needs: &'static str, why: String },
}
