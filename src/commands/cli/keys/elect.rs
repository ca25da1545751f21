//! `kvctl elect`: leader election among clients.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use bytes::Bytes;

use crate::Global;
use crate::common::etcd_connection::{EtcdConnectOptions, parse_ttl};
use crate::common::interrupt::Interrupt;
use crate::common::job::{Job, Needs};
use crate::failure::{CommandResult, Failure};
use crate::keys::held_lease;
use crate::keys::key_encoding::{Encoding, JsonItem, printable};
use crate::output::{self, Format};
use kvraft_etcd_client::{ElectionEvent, KeyValue};
use kvraft_handle::key_value;

/// Campaign in an election and lead until Ctrl-C, or watch the leader
///
/// Waits to be elected without a time limit, reports when it leads, and leads until Ctrl-C (exit
/// code 0) or until its lease is lost (1). With --listen, prints each leader and each value that it
/// announces.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl elect scheduler \"$HOSTNAME\"
  kvctl elect scheduler --listen")]
pub struct Elect {
    /// Name of the election
    #[arg(value_name = "NAME")]
    pub election: OsString,
    /// Value to announce as leader
    #[arg(required_unless_present = "listen", conflicts_with = "listen")]
    pub value: Option<OsString>,
    /// Print each leader until Ctrl-C, without campaigning
    #[arg(long)]
    pub listen: bool,
    /// Time until leadership ends if kvctl dies: `10s`, or a number of seconds
    #[arg(long, default_value = "10s", value_name = "TIME", value_parser = parse_ttl)]
    pub ttl: Duration,
    #[command(flatten)]
    pub encoding: Encoding,
    #[command(flatten)]
    pub reach: EtcdConnectOptions,
}

pub fn job(command: Elect) -> Job {
    Job::new(Needs::Nodes, command, run)
}

async fn run(global: &Global, command: Elect) -> CommandResult {
    let name = command.encoding.parse_key(&command.election)?;
    match &command.value {
        Some(value) => {
            let value = Bytes::copy_from_slice(value.as_bytes());
            campaign(global, &command, name, value).await
        }
        None => listen(global, &command, name).await,
    }
}

async fn campaign(global: &Global, command: &Elect, name: Bytes, value: Bytes) -> CommandResult {
    let mut interrupt = Interrupt::new()?;
    let etcd = global.cluster().api_client(command.reach.timeout)?;
    let attempt = async |lease| etcd.campaign(name.clone(), lease, value.clone()).await;
    let (hold, leadership) =
        held_lease::acquire(&etcd, command.ttl, &mut interrupt, attempt).await?;
    let (key, token) = (leadership.key(), leadership.revision());
    let ended = match hold.print(global, command.encoding, "elected as", key, token) {
        Ok(()) => {
            let lost = format!("lost the leadership of `{}`", command.election.display());
            hold.until_interrupted(&mut interrupt, &lost).await
        }
        Err(failure) => Err(failure),
    };
    hold.release().await;
    ended
}

async fn listen(global: &Global, command: &Elect, name: Bytes) -> CommandResult {
    let mut interrupt = Interrupt::new()?;
    let etcd = global.cluster().api_client(command.reach.timeout)?;
    let mut observer = etcd.observe(name);
    loop {
        let observed = tokio::select! {
            observed = observer.next() => observed,
            () = interrupt.signalled() => return Ok(0),
        };
        match observed {
            Ok(ElectionEvent::Leader(leader)) => print(global, command, leader)?,
            Ok(ElectionEvent::Interrupted { endpoint, why }) => {
                output::warn(format!("lost the connection to {endpoint}: {why}; trying another"));
            }
            Err(error) => return Err(error.into()),
        }
    }
}

fn print(global: &Global, command: &Elect, leader: KeyValue) -> Result<(), Failure> {
    let item = key_value(leader);
    let shown = command.encoding.show(&item.key);
    match global.output {
        Format::Json => output::json_line(&JsonItem { item: &item, key_only: false }),
        Format::Name => command.encoding.print_name(&item.key),
        Format::Table => output::verbatim(format!("{shown}\t{}", printable(&item.value))),
    }
}
