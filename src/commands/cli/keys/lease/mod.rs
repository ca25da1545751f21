//! `kvctl lease`: leases, which delete their keys when they expire.

mod keep_alive;

use std::time::Duration;

use serde::Serialize;
use serde_json::json;

use crate::Global;
use crate::common::etcd_connection::{EtcdConnectOptions, parse_ttl};
use crate::common::job::{Job, Needs};
use crate::failure::{CommandResult, Failure};
use crate::keys::key_encoding::{Encoding, JsonKey, format_lease, parse_lease};
use crate::output::{self, Format};
use kvraft_types::LeaseId;

/// Subcommands of `kvctl lease`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  kvctl lease grant 60s
  kvctl put node/7 up --lease 694d77aa9e38260f
  kvctl lease keep-alive 694d77aa9e38260f
  kvctl lease ttl 694d77aa9e38260f --keys
  kvctl lease revoke 694d77aa9e38260f       also deletes node/7")]
pub enum Lease {
    Grant(Grant),
    Revoke(Revoke),
    KeepAlive(keep_alive::KeepAlive),
    Ttl(Ttl),
    List(List),
}

/// Grant a lease; keys attached to it are deleted when it ends
///
/// A lease ends when it expires without renewal or is revoked.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl lease grant 60s
  lease=$(kvctl lease grant 60s -o name) && kvctl put node/7 up --lease $lease")]
pub struct Grant {
    /// Duration of the lease: `60s`, `2m`, or a number of seconds
    #[arg(value_name = "TIME", value_parser = parse_ttl)]
    pub ttl: Duration,
    /// ID of the lease in hexadecimal [default: chosen by the cluster]
    #[arg(long, value_name = "ID", value_parser = parse_lease)]
    pub id: Option<LeaseId>,
    #[command(flatten)]
    pub reach: EtcdConnectOptions,
}

/// Revoke a lease and delete its keys
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl lease revoke 694d77aa9e38260f")]
pub struct Revoke {
    /// ID of the lease in hexadecimal
    #[arg(value_name = "ID", value_parser = parse_lease)]
    pub id: LeaseId,
    #[command(flatten)]
    pub reach: EtcdConnectOptions,
}

/// Show the remaining time of a lease
///
/// Exits with 1 if the lease does not exist.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl lease ttl 694d77aa9e38260f
  kvctl lease ttl 694d77aa9e38260f --keys")]
pub struct Ttl {
    /// ID of the lease in hexadecimal
    #[arg(value_name = "ID", value_parser = parse_lease)]
    pub id: LeaseId,
    /// Show the keys attached to the lease as well
    #[arg(long)]
    pub keys: bool,
    #[command(flatten)]
    pub encoding: Encoding,
    #[command(flatten)]
    pub reach: EtcdConnectOptions,
}

/// List the leases, starting with the first to expire
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl lease list")]
pub struct List {
    #[command(flatten)]
    pub reach: EtcdConnectOptions,
}

/// JSON output for a lease that was granted or renewed.
#[derive(Serialize)]
struct LeaseOutput {
    id: String,
    ttl_seconds: u64,
}

#[derive(Serialize)]
struct TtlOutput<'a> {
    id: String,
    ttl_seconds: u64,
    granted_seconds: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    keys: Option<Vec<JsonKey<'a>>>,
}

pub fn job(command: Lease) -> Job {
    Job::new(Needs::Nodes, command, run)
}

async fn run(global: &Global, command: Lease) -> CommandResult {
    match command {
        Lease::Grant(command) => grant(global, command).await,
        Lease::Revoke(command) => revoke(global, command).await,
        Lease::KeepAlive(command) => keep_alive::run(global, command).await,
        Lease::Ttl(command) => ttl(global, command).await,
        Lease::List(command) => list(global, command).await,
    }
}

/// Creates the failure for a lease that does not exist.
fn lease_not_found(id: LeaseId) -> Failure {
    Failure::failed(format!("there is no lease {}: it expired or was revoked", format_lease(id)))
}

async fn grant(global: &Global, command: Grant) -> CommandResult {
    let etcd = global.cluster().api_client(command.reach.timeout)?;
    let lease = etcd.lease_grant(command.ttl, command.id.unwrap_or_default()).await?;
    let (id, ttl_seconds) = (format_lease(lease.id), lease.ttl.as_secs());
    let text = format!("lease {id} granted for {ttl_seconds} s");
    global.report(&LeaseOutput { id: id.clone(), ttl_seconds }, id, text)
}

async fn revoke(global: &Global, command: Revoke) -> CommandResult {
    let etcd = global.cluster().api_client(command.reach.timeout)?;
    etcd.lease_revoke(command.id).await?;
    let id = format_lease(command.id);
    global.report(&json!({ "id": id }), &id, format!("lease {id} revoked"))
}

async fn ttl(global: &Global, command: Ttl) -> CommandResult {
    let etcd = global.cluster().api_client(command.reach.timeout)?;
    let left = etcd
        .lease_ttl(command.id, command.keys)
        .await?
        .ok_or_else(|| lease_not_found(command.id))?;
    let id = format_lease(command.id);
    let (ttl_seconds, granted_seconds) = (left.ttl.as_secs(), left.granted.as_secs());
    match global.output {
        Format::Json => {
            let keys = || left.keys.iter().map(|key| JsonKey(key)).collect();
            let keys = command.keys.then(keys);
            output::json(&TtlOutput { id, ttl_seconds, granted_seconds, keys })?;
        }
        Format::Name => output::verbatim(ttl_seconds.to_string())?,
        Format::Table => {
            let of = format!("{ttl_seconds} s of {granted_seconds} s left");
            output::line(format!("lease {id}: {of}"))?;
            left.keys.iter().try_for_each(|key| output::verbatim(command.encoding.show(key)))?;
        }
    }
    Ok(0)
}

async fn list(global: &Global, command: List) -> CommandResult {
    let etcd = global.cluster().api_client(command.reach.timeout)?;
    let leases = etcd.current_leases().await?;
    let leases: Vec<String> = leases.into_iter().map(format_lease).collect();
    match global.output {
        Format::Json => output::json(&json!({ "leases": leases }))?,
        Format::Name | Format::Table => leases.iter().try_for_each(output::verbatim)?,
    }
    Ok(0)
}
