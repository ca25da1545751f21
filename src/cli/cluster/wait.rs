//! `kvctl cluster wait`: waits for a leader, or until all nodes are ready.

use std::time::Duration;

use super::status;
use crate::Global;
use crate::failure::{CommandResult, Failure};
use crate::output::{self, Format, Progress};
use crate::units::parse_positive_duration;
use kvraft_supervisor::launch::{self, Until};

/// Wait until the cluster has a leader, or until every node is ready
///
/// On timeout, the command names the missing nodes and exits with 3.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl cluster wait                    until every node that should run is ready
  kvctl cluster wait --leader --timeout 2s

JSON fields: same as `kvctl cluster status`")]
pub struct Wait {
    /// Wait for a leader and for every node that should run (this is the default)
    #[arg(long)]
    pub ready: bool,
    /// Wait only for a leader
    #[arg(long, conflicts_with = "ready")]
    pub leader: bool,
    /// Time limit for the command
    #[arg(long, default_value = "30s", value_name = "TIME", value_parser = parse_positive_duration)]
    pub timeout: Duration,
}

pub async fn run(global: &Global, command: Wait) -> CommandResult {
    let supervisor = super::supervisor(global).await?;
    let (until, what) = match command.leader {
        true => (Until::Leader, "a leader"),
        false => (Until::Ready, "every node to be ready"),
    };
    let progress = Progress::spinner(format!("waiting for {what}"));
    let waited = launch::wait(&supervisor, until, command.timeout, |_| {}).await;
    drop(progress);
    let status = waited.map_err(|error| {
        Failure::from(error).next(format!("check the nodes: kvctl{} cluster status", global.flag()))
    })?;
    match global.output {
        Format::Table => output::line(match status.leader {
            Some(leader) => format!("node {leader} leads in term {}", status.term),
            None => "ready".to_owned(),
        })?,
        Format::Json | Format::Name => status::print(global, &status)?,
    }
    Ok(0)
}
