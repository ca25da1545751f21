//! `kvctl leader`: leadership transfer without an interruption for clients.

use std::time::{Duration, Instant};

use serde::Serialize;

use super::etcd_cluster::{self, EtcdCluster, with_timeout};
use super::failure::{CommandResult, Failure};
use super::member::name::{MemberName, parse_name};
use super::output::{self, Format};
use super::supervisor_call::with_progress;
use super::units::parse_positive_duration;
use super::{Global, cluster, etcd_token};
use kvraft_control::LeaderTransfer;
use kvraft_types::Term;

/// Subcommands of `kvctl leader`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  kvctl leader transfer                 to the most up-to-date voter
  kvctl leader transfer 3")]
pub enum Leader {
    Transfer(Transfer),
}

/// Transfer leadership to another voter
///
/// The leader stops accepting writes, lets the target catch up and tells it to start an election at
/// once. Writes that arrive meanwhile wait; none is lost. If the transfer does not succeed within
/// an election timeout, the old leader continues, and the command retries until --timeout. If the
/// target leads already, the command succeeds and changes nothing.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl leader transfer
  kvctl leader transfer 3 --timeout 2s
  kvctl leader transfer -o json | jq .took_millis

JSON fields: schema_version, from, to, term (the new leader's), took_millis (from the request until
the new leader reported its leadership; the time without a leader was shorter)")]
pub struct Transfer {
    /// Node to become leader; for etcd also its name or hexadecimal ID [default: the voter with the
    /// most advanced log]
    #[arg(value_name = "ID", value_parser = parse_name)]
    pub to: Option<MemberName>,
    /// Time limit for the transfer
    #[arg(long, default_value = "10s", value_name = "TIME", value_parser = parse_positive_duration)]
    pub timeout: Duration,
}

/// JSON output of the command.
#[derive(Serialize)]
struct LeaderOutput {
    #[serde(flatten)]
    handover: LeaderTransfer,
}

pub async fn run(global: &Global, command: Leader) -> CommandResult {
    let Leader::Transfer(Transfer { to, timeout }) = command;
    let supervisor = cluster::supervisor(global).await?;
    let to = match to {
        Some(name) => Some(name.among_nodes(global, &supervisor).await?),
        None => None,
    };
    let _token = etcd_token::lend(global, &supervisor).await?;
    let call = supervisor.transfer(to, timeout);
    let handover = with_progress(&supervisor, "transferring leadership", call)
        .await
        .map_err(|failure| add_hints(global, failure))?;
    print(global, handover)
}

pub async fn run_on_etcd(global: &Global, etcd: &EtcdCluster, command: Leader) -> CommandResult {
    let Leader::Transfer(Transfer { to, timeout }) = command;
    let survey = etcd.survey().await?;
    let from = etcd_cluster::leader(&survey)?;
    // A leader drops writes while it waits for the target, so the target must have answered.
    let target = match to {
        Some(to) => etcd_cluster::contact(&survey, to.among_members(&survey)?)?,
        None => etcd_cluster::voter(&survey, Some(from))?,
    };
    let leader = with_timeout(&etcd_cluster::contact(&survey, from)?.client, timeout);
    let (to, began) = (target.node(), Instant::now());
    leader.move_leader(to).await.map_err(|error| add_hints(global, error.into()))?;
    let took_millis = began.elapsed().as_millis() as u64;
    let status = target.client.status().await.map_err(|error| {
        Failure::from(error).with_context(format!("node {to} became leader, but its status failed"))
    })?;
    print(global, LeaderTransfer { from, to, term: Term(status.raft_term), took_millis })
}

fn print(global: &Global, handover: LeaderTransfer) -> CommandResult {
    let LeaderTransfer { from, to, term, took_millis } = handover;
    match global.output {
        Format::Json => output::json(&LeaderOutput { handover })?,
        Format::Name => output::line(to.to_string())?,
        Format::Table if from == to => {
            output::line(format!("node {to} is already the leader (term {term})"))?;
        }
        Format::Table => output::line(format!(
            "node {from} transferred leadership to node {to} (term {term}) in {took_millis} ms"
        ))?,
    }
    Ok(0)
}

fn add_hints(global: &Global, failure: Failure) -> Failure {
    failure.next(format!("check the leader and the voters: kvctl{} member list", global.flag()))
}
