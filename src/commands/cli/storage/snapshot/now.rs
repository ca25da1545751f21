//! `kvctl snapshot now`: takes snapshots, which allows nodes to compact their logs.

use std::time::Duration;

use serde::Serialize;

use crate::Global;
use crate::common::connection;
use crate::common::job::{Job, Needs};
use crate::common::supervisor_call::with_progress;
use crate::common::units::parse_positive_duration;
use crate::failure::{CommandResult, Failure};
use crate::output::{self, Format};
use kvraft_control::SnapshotResult;
use kvraft_supervisor::engine::Feature;
use kvraft_types::NodeId;

/// Take a snapshot now on every running node, one after the other
///
/// Writes continue meanwhile. Once a snapshot is durable, the node removes older snapshots and the
/// log before it, except for a tail for followers that are only slightly behind (`keep_entries` and
/// `keep_bytes` in cluster.toml). Nodes also take snapshots by themselves as their logs grow.
///
/// The leader comes last. If the outcome on a node is unknown, the command begins no further node.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl snapshot now
  kvctl snapshot now --node 2")]
pub struct Now {
    /// Node that takes the snapshot, or `all`
    #[arg(long, value_name = "ID|all", default_value = "all", value_parser = parse_target)]
    pub node: SnapshotTarget,
    /// Time limit for the command
    #[arg(long, default_value = "10m", value_name = "TIME", value_parser = parse_positive_duration)]
    pub timeout: Duration,
}

/// Node that takes the snapshot, or `None` for all.
#[derive(Clone, Copy, Debug)]
pub struct SnapshotTarget(Option<NodeId>);

fn parse_target(text: &str) -> Result<SnapshotTarget, String> {
    match text {
        "all" => Ok(SnapshotTarget(None)),
        _ => connection::parse_node(text)
            .map(|node| SnapshotTarget(Some(node)))
            .map_err(|_| "expected a node ID (1 or greater) or `all`".to_owned()),
    }
}

/// JSON output of the command.
#[derive(Serialize)]
struct SnapshotNowOutput {
    taken: Vec<SnapshotResult>,
}

pub fn job(command: Now) -> Job {
    Job::new(Needs::SUPERVISOR, command, run)
        .with_feature(Feature::SnapshotOnRequest, "snapshot now")
}

async fn run(global: &Global, command: Now) -> CommandResult {
    let supervisor = global.cluster().supervisor().await?;
    let call = supervisor.take_snapshot(command.node.0, command.timeout);
    let taken = with_progress(&supervisor, "taking snapshots", call)
        .await
        .map_err(|failure| failure.suggest("check the nodes", global.command("cluster status")))?;
    let failed: Vec<String> = taken
        .iter()
        .filter(|taken| !taken.done)
        .map(|taken| format!("node {}: {}", taken.node, taken.message))
        .collect();
    let first_message = taken.first().map(|taken| taken.message.clone()).unwrap_or_default();
    match global.output {
        Format::Json => output::json(&SnapshotNowOutput { taken })?,
        Format::Name => {
            let done = taken.iter().filter(|taken| taken.done);
            done.map(|taken| taken.node.to_string()).try_for_each(output::line)?;
        }
        Format::Table => {
            for taken in taken.iter().filter(|taken| taken.done) {
                output::line(format!("node {}: {}", taken.node, taken.message))?;
            }
        }
    }
    if failed.is_empty() {
        return Ok(0);
    }
    // All nodes of such a cluster refuse alike, and their logs say no more.
    let status = supervisor.status().await;
    if status.is_ok_and(|it| !it.fault_model().capabilities().independent_snapshots) {
        return Err(Failure::failed(first_message));
    }
    Err(Failure::failed(format!("the snapshot failed on {}", failed.join("; ")))
        .suggest("check the logs", global.command("cluster logs")))
}
