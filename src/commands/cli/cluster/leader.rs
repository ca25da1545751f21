//! `kvctl leader`: leadership transfer without an interruption for clients.

use std::time::Duration;

use crate::Global;
use crate::common::job::{Job, Needs};
use crate::common::units::parse_positive_duration;
use crate::failure::CommandResult;
use kvraft_control::LeaderTransfer;
use kvraft_handle::member::MemberName;

/// Subcommands of `kvctl leader`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  kvctl leader transfer                 to a fast voter that is up to date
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
///
/// A slow leader of kvraft hands over by itself. But a node that is already slow when you name it
/// stays the leader, unless its disk fills up.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl leader transfer
  kvctl leader transfer 3 --timeout 2s
  kvctl leader transfer -o json | jq .took_millis")]
pub struct Transfer {
    /// Node or region to lead; for etcd also a name or hexadecimal ID [default: a fast voter that
    /// is up to date]
    #[arg(value_name = "ID")]
    pub to: Option<MemberName>,
    /// Time limit for the transfer
    #[arg(long, default_value = "10s", value_name = "TIME", value_parser = parse_positive_duration)]
    pub timeout: Duration,
}

pub fn job(command: Leader) -> Job {
    Job::new(Needs::SUPERVISOR, command, run).also_on_any_etcd().changing_members()
}

async fn run(global: &Global, command: Leader) -> CommandResult {
    let Leader::Transfer(Transfer { to, timeout }) = command;
    let handover = global.cluster().members().transfer_leadership(to.as_ref(), timeout).await?;
    let LeaderTransfer { from, to, term, took_millis } = handover;
    let text = if from == to {
        format!("node {to} is already the leader (term {term})")
    } else {
        format!("node {from} transferred leadership to node {to} (term {term}) in {took_millis} ms")
    };
    global.report(&handover, to, text)
}
