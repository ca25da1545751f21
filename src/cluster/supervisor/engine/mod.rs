//! The engine of a cluster: the store that its nodes run, kvraft or a real etcd.
//!
//! An [`Engine`] says what it supports. Its [`Driver`] also says how to start, watch and add a
//! node, which tells the engines apart. The layering test therefore lets the commands of `kvctl`
//! use only the former.

mod choice;
mod etcd;
pub mod etcd_refusal;
mod kvraft;
mod support;

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::io;
use std::time::Duration;

use futures::future::LocalBoxFuture;

use kvraft_chaos::{Effects, FaultKind, FaultSpec};
use kvraft_config::{ClusterConfig, NodeDirectory};
use kvraft_control::{ClusterStatus, NodeState, NodeStatus};
use kvraft_host::process::{Identity, Process};

pub use choice::{EngineSettings, driver_of, etcd_settings, node_processes, of, of_status};
pub use etcd::Etcd;
pub use kvraft::Kvraft;
pub use support::{Feature, RefusedChange, Unsupported};

/// Store that the nodes of a cluster run.
pub trait Engine: Debug + Sync {
    /// Returns the name in `--engine`.
    fn name(&self) -> &'static str;

    fn missing_features(&self) -> &'static [Feature];

    fn supports_fault(&self, kind: FaultKind) -> bool;

    /// Refuses the settings that its nodes cannot follow.
    fn check_config(&self, config: &ClusterConfig) -> Result<(), Unsupported>;

    /// Refuses the effects of a supported fault that this machine does not allow on a node.
    fn check_machine(&self, node: &NodeDirectory, effects: &Effects) -> Result<(), Unsupported>;

    /// Returns the version that a node runs, if it is not that of kvraft's programs.
    fn version_of<'a>(&self, report: &'a NodeStatus) -> Option<&'a str>;

    /// Returns the versions of all nodes, each once.
    fn versions<'a>(&self, status: &'a ClusterStatus) -> Vec<&'a str> {
        let reports = status.nodes.iter().filter_map(|node| node.report.as_ref());
        Vec::from_iter(BTreeSet::from_iter(reports.filter_map(|report| self.version_of(report))))
    }

    fn supports(&self, feature: Feature) -> bool {
        !self.missing_features().contains(&feature)
    }

    /// Returns the engine for a headline, such as `etcd 3.5.30`, or `None` for kvraft. The versions
    /// are known only while nodes run.
    fn foreign_label(&self, status: &ClusterStatus) -> Option<String> {
        let versions = self.versions(status);
        let label = if versions.is_empty() { self.name().to_owned() } else { versions.join(", ") };
        (self.name() != Kvraft.name()).then_some(label)
    }

    /// Fails if the feature is missing. `what` is the user's way to ask for it.
    fn require(&self, feature: Feature, what: &str) -> Result<(), Unsupported> {
        match self.supports(feature) {
            true => Ok(()),
            false => Err(Unsupported::Request { engine: self.name(), what: what.to_owned() }),
        }
    }

    fn check_fault(&self, fault: &FaultSpec) -> Result<(), Unsupported> {
        let lacks = |kind: &FaultKind| !self.supports_fault(*kind);
        let Some(kind) = fault.kinds().into_iter().find(lacks) else { return Ok(()) };
        let supported = FaultKind::ALL.iter().copied().filter(|kind| !lacks(kind)).collect();
        Err(Unsupported::Fault { engine: self.name(), kind, supported })
    }
}

/// The way to run the nodes of an engine.
pub trait Driver: Engine {
    /// True if nodes serve the native API. Otherwise clients and backups use etcd's.
    fn has_native_api(&self) -> bool;

    // Starting and stopping a node.

    /// Returns the command of `kvnode` that runs a node.
    fn run_command(&self) -> &'static str;

    /// True if `kvnode init` must create a node's data before its first run.
    fn needs_init(&self) -> bool;

    /// True if a node gets the lost end of its log from its peers, and marks that end as it runs.
    fn repairs_lost_end(&self) -> bool;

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

    // Membership.

    /// True if a node exits by itself when it is removed.
    fn exits_when_removed(&self) -> bool;

    /// True if a node that the members do not list was one of them, and can never be one again.
    /// `is_id_used` is true if the log shows that a member has had its id.
    fn was_member(&self, node: &NodeDirectory, is_id_used: bool) -> bool;

    /// Returns the advice for a refusal that waiting cannot end. `None` if another attempt may
    /// succeed.
    fn explain_lasting_refusal(&self, refused: &RefusedChange<'_>) -> Option<String>;
}
