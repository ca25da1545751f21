//! The engine of a cluster: the store that its nodes run, kvraft or a real etcd.
//!
//! Other code does not ask which engine it has. It asks an [`Engine`] what that supports, and how
//! to start, watch and add a node. [`choice`] finds the engine of a cluster, and [`etcd_restore`]
//! fills the members of a new etcd from a backup.

pub mod choice;
mod etcd;
pub mod etcd_refusal;
pub mod etcd_restore;
mod kvraft;
mod support;

use std::fmt::Debug;
use std::io;
use std::time::Duration;

use futures::future::LocalBoxFuture;

use kvraft_chaos::catalog::Engines;
use kvraft_chaos::{Effects, FaultKind, FaultSpec};
use kvraft_config::{ClusterConfig, NodeDirectory};
use kvraft_control::{ClusterStatus, NodeState, NodeStatus};
use kvraft_process::{Identity, Process};

pub use choice::{EngineSettings, node_processes, of, of_status};
pub use etcd::Etcd;
pub use kvraft::Kvraft;
pub use support::{Feature, RefusedChange, Unsupported};

/// Order of the two steps with which a node joins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinOrder {
    /// The node starts, and waits until it is added.
    StartFirst,
    /// The node can start only as a member.
    AddFirst,
}

/// Store that the nodes of a cluster run.
pub trait Engine: Debug + Sync {
    /// Returns the name in `--engine`.
    fn name(&self) -> &'static str;

    // What it supports.

    fn missing_features(&self) -> &'static [Feature];

    /// True if it is among the engines that the description of a fault names.
    fn is_among(&self, engines: Engines) -> bool;

    /// Refuses the settings that its nodes cannot follow.
    fn check_config(&self, config: &ClusterConfig) -> Result<(), Unsupported>;

    /// Refuses the effects of a supported fault that this machine does not allow on a node.
    fn check_machine(&self, node: &NodeDirectory, effects: &Effects) -> Result<(), Unsupported>;

    // Starting and stopping a node.

    /// Returns the command of `kvnode` that runs a node.
    fn run_command(&self) -> &'static str;

    /// True if `kvnode init` must create a node's data before its first run.
    fn needs_init(&self) -> bool;

    /// Returns the process of a node that gets its signals and limits.
    fn main_process(
        &self,
        recorded: Option<&Identity>,
        node: &NodeDirectory,
    ) -> io::Result<Option<Process>>;

    /// Waits for the other processes of a node whose main process has exited.
    fn wait_for_helpers<'a>(&self, node: &'a NodeDirectory) -> LocalBoxFuture<'a, ()>;

    /// Returns the time for which a node may still answer after SIGSTOP.
    fn pause_delay(&self) -> Duration;

    // Status.

    /// Adds to the state of a node what only the reports of all nodes show.
    fn complete_state(&self, state: &mut NodeState, reports: &[&NodeStatus]);

    /// Returns the versions that the nodes run, if they are not those of kvraft's programs.
    fn versions(&self, status: &ClusterStatus) -> Vec<String>;

    /// Returns the version of one node, under the same condition.
    fn version_of<'a>(&self, report: &'a NodeStatus) -> Option<&'a str>;

    // Membership.

    fn join_order(&self) -> JoinOrder;

    /// True if a node exits by itself when it is removed.
    fn exits_when_removed(&self) -> bool;

    /// True if a node that a client has removed stays, because a client may add it again.
    fn may_rejoin(&self, node: &NodeDirectory) -> bool;

    /// Returns the advice for a refusal that waiting cannot end. `None` if another attempt may
    /// succeed.
    fn explain_lasting_refusal(&self, refused: &RefusedChange<'_>) -> Option<String>;

    /// True if a recovery starts a survivor with `--force-new-cluster` and leaves its log alone.
    fn forces_new_cluster(&self) -> bool;
}

impl dyn Engine {
    pub fn supports(&self, feature: Feature) -> bool {
        !self.missing_features().contains(&feature)
    }

    /// Returns the engine for a headline, such as `etcd 3.5.30`, or `None` for kvraft. The versions
    /// are known only while nodes run.
    pub fn foreign_label(&self, status: &ClusterStatus) -> Option<String> {
        let versions = self.versions(status);
        let label = if versions.is_empty() { self.name().to_owned() } else { versions.join(", ") };
        (self.name() != Kvraft.name()).then_some(label)
    }

    /// Fails if the feature is missing. `what` is the user's way to ask for it.
    pub fn require(&self, feature: Feature, what: &str) -> Result<(), Unsupported> {
        match self.supports(feature) {
            true => Ok(()),
            false => Err(Unsupported::Request { engine: self.name(), what: what.to_owned() }),
        }
    }

    pub fn check_fault(&self, fault: &FaultSpec) -> Result<(), Unsupported> {
        let supports = |kind: &FaultKind| kind.engines().map(|engines| self.is_among(engines));
        let Some(kind) = fault.kinds().into_iter().find(|kind| supports(kind) == Some(false))
        else {
            return Ok(());
        };
        let supported = FaultKind::ALL.iter().copied().filter(|kind| supports(kind) == Some(true));
        Err(Unsupported::Fault { engine: self.name(), kind, supported: supported.collect() })
    }
}
