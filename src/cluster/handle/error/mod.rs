//! Errors of a [handle](super::ClusterHandle), with a type for each kind of work.
//!
//! An error has the [`Selection`] of its cluster if the next step is a command on that cluster.

mod backup;
mod engine;
mod maintenance;
mod member;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use super::activity::Activity;
use super::operator::OperatorError;
use super::selection::Selection;
use kvraft_backup_file::UnpackError;
use kvraft_client::ClientError;
use kvraft_config::{ConfigError, Endpoint, LayoutError};
use kvraft_control::{ClusterStatus, ControlError};
use kvraft_engine::Unsupported;
use kvraft_node_files::DataError;
use kvraft_supervisor::launch::LaunchError;
use kvraft_supervisor::remote::AttachError;
use kvraft_supervisor::rolling_restart::RestartError;
use kvraft_types::NodeId;

pub use super::selection::SchemeError;
pub use backup::{DownloadProblem, RestoreError, SaveError};
pub use engine::EngineError;
pub use maintenance::{DownMember, RecoveryError, Runbook, UpgradeError};
pub use member::{MemberError, SurveyError, UnfinishedChange};

#[derive(Debug, thiserror::Error)]
pub enum HandleError {
    #[error("there is no cluster `{}` (looked in {})", cluster.name, directory.display())]
    NoCluster { cluster: Arc<Selection>, directory: PathBuf },
    #[error("the cluster `{}` is not running", .0.name)]
    NotRunning(Arc<Selection>),
    /// `node` is down, or else every node.
    #[error("{}", match node {
        Some(node) => format!("node {node} is not running"),
        None => "no node is running".to_owned(),
    })]
    NodesDown { cluster: Arc<Selection>, node: Option<NodeId> },
    #[error("there is no node {0}")]
    NoSuchNode(NodeId),
    #[error("there is no node {node}; the nodes are {}", list(nodes))]
    NotAmong { node: NodeId, nodes: Vec<NodeId> },
    /// `silent` has the reason of each endpoint that does not answer.
    #[error(
        "none of the endpoints is node {node}{}",
        String::from_iter(silent.iter().map(|why| format!("; one does not answer: {why}")))
    )]
    NotAnEndpoint { node: NodeId, silent: Vec<String> },
    #[error("no node of this cluster serves etcd's API yet")]
    NoEtcdApi(Arc<Selection>),
    #[error("{0} does not serve etcd's API: use HOST:PORT")]
    NativeEndpoint(Endpoint),
    #[error("{0}")]
    InvalidEndpoints(String),
    #[error("the endpoints belong to an etcd, and {what} works only with kvraft")]
    NeedsKvraft { what: String },
    #[error("timed out {activity}{}", why.as_ref().map_or(String::new(), |it| format!(": {it}")))]
    TimedOut { activity: Activity, why: Option<String> },
    #[error("cannot write into {}: {source}", directory.display())]
    WriteInto { directory: PathBuf, source: io::Error },
    #[error(transparent)]
    Operator(OperatorError),

    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error(transparent)]
    Member(#[from] MemberError),
    #[error(transparent)]
    Recovery(#[from] RecoveryError),
    #[error(transparent)]
    Restore(#[from] RestoreError),
    #[error(transparent)]
    Save(#[from] SaveError),
    #[error(transparent)]
    Scheme(#[from] SchemeError),
    #[error(transparent)]
    Survey(#[from] SurveyError),
    #[error(transparent)]
    Upgrade(#[from] UpgradeError),

    #[error(transparent)]
    Attach(#[from] AttachError),
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Control(#[from] ControlError),
    #[error(transparent)]
    Etcd(#[from] kvraft_etcd_client::Error),
    #[error(transparent)]
    Host(#[from] DataError),
    #[error(transparent)]
    Launch(#[from] LaunchError),
    #[error(transparent)]
    Layout(#[from] LayoutError),
    #[error(transparent)]
    Restart(#[from] RestartError),
    #[error(transparent)]
    Thread(#[from] tokio::task::JoinError),
    #[error(transparent)]
    Unpack(#[from] UnpackError),
    #[error(transparent)]
    Unsupported(#[from] Unsupported),
}

impl HandleError {
    pub(crate) fn needs_kvraft(what: &str) -> HandleError {
        HandleError::NeedsKvraft { what: what.to_owned() }
    }
}

/// State of a client's cluster, as the supervisor on this machine reports it.
#[derive(Debug)]
pub enum SupervisorView {
    /// The client has endpoints, which may belong to any cluster.
    Elsewhere,
    Silent,
    Report(Box<ClusterStatus>),
}

fn list(nodes: &[NodeId]) -> String {
    Vec::from_iter(nodes.iter().map(NodeId::to_string)).join(", ")
}
