//! `kvctl lock`: runs a command while holding a lock.

use std::ffi::OsString;
use std::time::Duration;

use bytes::Bytes;

use crate::common::etcd_connection::{EtcdConnectOptions, parse_ttl};
use crate::common::interrupt::Interrupt;
use crate::common::job::{Job, Needs};
use crate::common::subprocess;
use crate::failure::{CommandResult, Failure};
use crate::keys::held_lease::{self, HeldLease};
use crate::keys::key_encoding::Encoding;
use crate::{Global, output};
use kvraft_etcd_client::Client;
use kvraft_etcd_client::pb;
use kvraft_handle::key_value;
use kvraft_types::Revision;

/// Time between SIGTERM and SIGKILL for a command whose lock is lost. The lock counts as lost this
/// long before another client can acquire it. For leases shorter than four times this value, both
/// are a quarter of the lease.
const GRACE: Duration = Duration::from_secs(2);

/// Run a command while holding a lock
///
/// Waits for the lock without a time limit, then runs the command and returns its exit code. The
/// lock is held by a lease that kvctl renews: if kvctl dies, the lock becomes free after --ttl. If
/// the lease is lost, every process of the command receives SIGTERM and 2 s later SIGKILL (sooner
/// if --ttl is below 8 s), and kvctl exits with 1.
///
/// A lock cannot stop a process that was suspended while its lease expired. Protect operations that
/// must not happen twice with the fencing token, a number that increases from holder to holder: the
/// system that receives the writes should reject a token smaller than one it has already seen.
///
/// The command finds two variables in its environment: KVRAFT_LOCK_KEY, the key that represents the
/// lock, and KVRAFT_FENCING_TOKEN. Without a command, the lock is held until Ctrl-C. The lock is
/// compatible with etcd: `etcdctl lock` waits for it, too.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl lock deploy -- ./deploy.sh
  kvctl lock nightly --ttl 60s -- sh -c 'backup --token $KVRAFT_FENCING_TOKEN'
  kvctl lock deploy                         hold it until Ctrl-C")]
pub struct Lock {
    /// Name of the lock
    #[arg(value_name = "NAME")]
    pub lock: OsString,
    /// Time until the lock is released if kvctl dies: `10s`, or a number of seconds
    #[arg(long, default_value = "10s", value_name = "TIME", value_parser = parse_ttl)]
    pub ttl: Duration,
    /// Command to run, with its arguments
    #[arg(last = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,
    #[command(flatten)]
    pub encoding: Encoding,
    #[command(flatten)]
    pub reach: EtcdConnectOptions,
}

pub fn job(command: Lock) -> Job {
    Job::new(Needs::Nodes, command, run)
}

async fn run(global: &Global, command: Lock) -> CommandResult {
    let name = command.encoding.parse_key(&command.lock)?;
    let mut interrupt = Interrupt::new()?;
    let etcd = global.cluster().api_client(command.reach.timeout)?;
    let attempt = async |lease| etcd.lock(name.clone(), lease).await;
    let (held_lease, key) =
        held_lease::acquire(&etcd, command.ttl, &mut interrupt, attempt).await?;
    let work = async {
        let token = fencing_token(&etcd, &key).await?;
        if !command.command.is_empty() {
            return run_command(&command, &held_lease, &key, token).await;
        }
        held_lease.print(global, command.encoding, "locked as", &key, token)?;
        let lost = format!("the lock `{}` was lost", command.lock.display());
        held_lease.until_interrupted(&mut interrupt, &lost).await
    };
    let outcome = work.await;
    held_lease.release().await;
    outcome
}

/// Returns the fencing token, which is the create revision of the key. Fails if that is gone.
async fn fencing_token(etcd: &Client, key: &Bytes) -> Result<Revision, Failure> {
    let request = pb::RangeRequest { key: key.clone(), ..Default::default() };
    let response = etcd.range(request).await?;
    let item = response.kvs.into_iter().next().map(key_value);
    match item {
        Some(item) => Ok(item.create_revision),
        None => Err(Failure::failed("the lock was lost before it could be used").next("try again")),
    }
}

async fn run_command(
    command: &Lock,
    held_lease: &HeldLease<'_>,
    key: &[u8],
    token: Revision,
) -> CommandResult {
    use std::os::unix::ffi::OsStrExt;
    let mut spawned = subprocess::command(&command.command)?;
    spawned
        .env("KVRAFT_LOCK_KEY", std::ffi::OsStr::from_bytes(key))
        .env("KVRAFT_FENCING_TOKEN", token.to_string());
    let mut spawned = subprocess::spawn(spawned)?;
    let shown = command.lock.display();
    tokio::select! {
        code = subprocess::wait(&mut spawned) => return code,
        lost = held_lease.lost() => {
            output::warn(format!("the lock `{shown}` was lost: {lost}; terminating the command"));
        }
    }
    let ended = subprocess::terminate(&spawned, GRACE.min(command.ttl / 4)).await;
    ended.map_err(|error| Failure::failed(format!("cannot terminate the command: {error}")))?;
    Err(Failure::failed(format!("the lock `{shown}` was lost, and the command was terminated"))
        .next("check how far the command got; the next holder has a higher fencing token"))
}
