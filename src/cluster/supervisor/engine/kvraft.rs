//! The engine kvraft, whose node is one process of `kvnode`.

use std::io;
use std::time::Duration;

use futures::future::LocalBoxFuture;

use super::{Driver, Engine, Feature, RefusedChange, Unsupported};
use kvraft_chaos::{Effects, FaultKind};
use kvraft_config::{ClusterConfig, NodeDirectory};
use kvraft_control::{NodeState, NodeStatus};
use kvraft_host::process::{self as process, Identity, Process};

#[derive(Debug)]
pub struct Kvraft;

impl Engine for Kvraft {
    fn name(&self) -> &'static str {
        "kvraft"
    }

    fn missing_features(&self) -> &'static [Feature] {
        &[Feature::ProgramPerNode, Feature::DisasterDrills]
    }

    fn supports_fault(&self, _: FaultKind) -> bool {
        true
    }

    fn check_config(&self, _: &ClusterConfig) -> Result<(), Unsupported> {
        Ok(())
    }

    fn check_machine(&self, _: &NodeDirectory, _: &Effects) -> Result<(), Unsupported> {
        Ok(())
    }

    fn version_of<'a>(&self, _: &'a NodeStatus) -> Option<&'a str> {
        None
    }
}

impl Driver for Kvraft {
    fn has_native_api(&self) -> bool {
        true
    }

    fn run_command(&self) -> &'static str {
        "run"
    }

    fn needs_init(&self) -> bool {
        true
    }

    fn repairs_lost_end(&self) -> bool {
        true
    }

    fn main_process(
        &self,
        recorded: Option<&Identity>,
        node: &NodeDirectory,
    ) -> io::Result<Option<Process>> {
        process::find(recorded, &["kvnode"], &node.node_toml())
    }

    fn wait_for_helpers<'a>(&self, _: &'a NodeDirectory) -> LocalBoxFuture<'a, ()> {
        Box::pin(async {})
    }

    fn pause_delay(&self) -> Duration {
        Duration::ZERO
    }

    fn complete_state(&self, _: &mut NodeState, _: &[&NodeStatus]) {}

    fn exits_when_removed(&self) -> bool {
        false
    }

    fn was_member(&self, _: &NodeDirectory, is_id_used: bool) -> bool {
        is_id_used
    }

    fn explain_lasting_refusal(&self, _: &RefusedChange<'_>) -> Option<String> {
        None
    }
}
