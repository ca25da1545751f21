//! `kvctl lease keep-alive`: renews a lease.

use super::{LeaseOutput, lease_not_found};
use crate::Global;
use crate::common::etcd_connection::EtcdConnectOptions;
use crate::common::interrupt::Interrupt;
use crate::failure::{CommandResult, Failure};
use crate::keys::key_encoding::{format_lease, parse_lease};
use crate::output::{self, Format};
use kvraft_etcd_client::GrantedLease;
use kvraft_types::LeaseId;

/// Keep renewing a lease
///
/// Ends with Ctrl-C (exit code 0; the lease then expires after its remaining time), or with 1 if
/// the lease is lost.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl lease keep-alive 694d77aa9e38260f
  kvctl lease keep-alive 694d77aa9e38260f --once")]
pub struct KeepAlive {
    /// ID of the lease in hexadecimal
    #[arg(value_name = "ID", value_parser = parse_lease)]
    pub id: LeaseId,
    /// Renew the lease once and exit
    #[arg(long)]
    pub once: bool,
    #[command(flatten)]
    pub reach: EtcdConnectOptions,
}

pub async fn run(global: &Global, command: KeepAlive) -> CommandResult {
    let mut interrupt = Interrupt::new()?;
    let etcd = global.cluster().api_client(command.reach.timeout)?;
    let asked_at = tokio::time::Instant::now();
    let ttl =
        etcd.lease_keep_alive_once(command.id).await?.ok_or_else(|| lease_not_found(command.id))?;
    print(global, command.id, ttl.as_secs())?;
    if command.once {
        return Ok(0);
    }
    let mut keep_alive = etcd.lease_keep_alive(&GrantedLease { id: command.id, ttl, asked_at });
    loop {
        let renewed = tokio::select! {
            renewed = keep_alive.renewed() => renewed,
            () = interrupt.signalled() => return Ok(0),
        };
        match renewed {
            Ok(ttl) => print(global, command.id, ttl.as_secs())?,
            Err(lost) => {
                let id = format_lease(command.id);
                return Err(Failure::failed(format!("lease {id} was lost: {lost}")));
            }
        }
    }
}

fn print(global: &Global, id: LeaseId, ttl_seconds: u64) -> Result<(), Failure> {
    let id = format_lease(id);
    match global.output {
        Format::Json => output::json_line(&LeaseOutput { id, ttl_seconds }),
        Format::Name => output::verbatim(id),
        Format::Table => output::line(format!("lease {id} renewed for {ttl_seconds} s")),
    }
}
