//! `kvctl cluster restart`: restarts all nodes, one after the other.

use std::time::Duration;

use serde::Serialize;
use tokio::time::Instant;

use crate::failure::{CommandResult, Exit, Failure};
use crate::output::{self, Format, Progress};
use crate::units::parse_positive_duration;
use crate::{Global, etcd_token};
use kvraft_supervisor::rolling_restart::{self, RestartError};
use kvraft_types::NodeId;

/// Restart every node, one after the other, while the cluster continues to serve requests
///
/// The followers restart first. The leader restarts last, after it has transferred its leadership.
/// Each node must be ready again before the next one restarts. Stopped nodes stay stopped.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl cluster restart

JSON fields: schema_version, restarted (ids, in this order), seconds")]
pub struct Restart {
    /// Time limit for each node to become ready again
    #[arg(long, default_value = "30s", value_name = "TIME", value_parser = parse_positive_duration)]
    pub timeout: Duration,
}

/// JSON output of the command.
#[derive(Serialize)]
struct ClusterRestartOutput {
    restarted: Vec<NodeId>,
    seconds: f64,
}

pub async fn run(global: &Global, command: Restart) -> CommandResult {
    let began = Instant::now();
    let report = |node| match global.output {
        Format::Table => output::line(format!("node {node} restarted")),
        Format::Json | Format::Name => Ok(()),
    };
    let restarted = restart_all(global, command.timeout, report).await?;
    let seconds = began.elapsed().as_secs_f64();
    match global.output {
        Format::Json => output::json(&ClusterRestartOutput { restarted, seconds })?,
        Format::Name => restarted.iter().try_for_each(|node| output::line(node.to_string()))?,
        Format::Table => {}
    }
    Ok(0)
}

/// Restarts the running nodes and returns them in that order. Calls `report` after each.
pub(super) async fn restart_all(
    global: &Global,
    timeout: Duration,
    report: impl Fn(NodeId) -> Result<(), Failure>,
) -> Result<Vec<NodeId>, Failure> {
    let supervisor = super::supervisor(global).await?;
    let mut restarted = Vec::new();
    for node in rolling_restart::order(&supervisor.status().await?) {
        let progress = Progress::spinner(format!("restarting node {node}"));
        // Without a token, the leader of an etcd restarts without a transfer.
        let _token = etcd_token::lend(global, &supervisor).await;
        let note = |error| {
            output::note(format!("restarting node {node} while it is still the leader: {error}"));
        };
        rolling_restart::restart(&supervisor, node, timeout, note).await.map_err(|error| {
            Failure::from(error)
                .next(format!("restarted before it: {}", output::nodes(restarted.len())))
                .next(format!("check its log: kvctl{} cluster logs --node {node}", global.flag()))
        })?;
        drop(progress);
        report(node)?;
        restarted.push(node);
    }
    Ok(restarted)
}

impl From<RestartError> for Failure {
    fn from(error: RestartError) -> Failure {
        match error {
            RestartError::Control(error) => error.into(),
            RestartError::NotReady { .. } | RestartError::GivenUp { .. } => {
                Failure::new(Exit::NoQuorum, error.to_string())
            }
        }
    }
}
