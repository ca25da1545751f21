//! `kvctl put`: sets a key.

use std::ffi::OsString;
use std::io::{ErrorKind, Read};
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;

use crate::Global;
use crate::common::connection::{self, ConnectOptions};
use crate::common::etcd_connection::parse_ttl;
use crate::common::job::{Job, Needs};
use crate::failure::{CommandResult, Failure};
use crate::keys::key_encoding::{Encoding, JsonItem, JsonKey, parse_lease, printable};
use crate::output::{self, Format};
use kvraft_kv::{Operation, OperationResult, PutRequest, RequestOp, ResponseOp, Transaction};
use kvraft_text::limited;
use kvraft_types::limits::LARGEST_REQUEST_BYTES;
use kvraft_types::{LeaseId, NodeId, Revision};

/// Set a key to a value
///
/// The key is detached from its lease unless --ttl, --lease or --ignore-lease is given.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl put greeting hello
  kvctl put config - < config.json          the value from standard input
  kvctl put --hex 00ff value                a binary key
  kvctl put session/7 open --ttl 30s        deleted after that time
  kvctl put node/7 up --lease 694d77aa9e38260f
  kvctl put node/7 --ignore-value --lease 694d77aa9e38260f
  kvctl put greeting hi --prev-kv           also print the previous value
  kvctl put greeting hi --node 1            only through node 1, which may be cut off
  kvctl put greeting hello -o json")]
pub struct Put {
    /// Key to set
    pub key: OsString,
    /// New value; `-` reads it from standard input
    #[arg(
        allow_hyphen_values = true,
        required_unless_present = "ignore_value",
        conflicts_with = "ignore_value"
    )]
    pub value: Option<OsString>,
    #[command(flatten)]
    pub how: PutOptions,
    /// Attach the key to a new lease, which deletes it after this time
    #[arg(long, value_name = "TIME", value_parser = parse_ttl,
          conflicts_with_all = ["lease", "ignore_lease"])]
    ttl: Option<Duration>,
    /// Node to contact, instead of any node
    #[arg(long, value_name = "ID", value_parser = connection::parse_node)]
    pub node: Option<NodeId>,
    #[command(flatten)]
    pub encoding: Encoding,
    #[command(flatten)]
    pub reach: ConnectOptions,
}

/// Options for the lease, the current value and the output of a put.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::Args)]
pub struct PutOptions {
    /// Lease to attach the key to
    #[arg(long, value_name = "ID", value_parser = parse_lease, conflicts_with = "ignore_lease")]
    pub lease: Option<LeaseId>,
    /// Print the previous value
    #[arg(long)]
    pub prev_kv: bool,
    /// Keep the current value; the key must exist
    #[arg(long)]
    pub ignore_value: bool,
    /// Keep the current lease; the key must exist
    #[arg(long)]
    pub ignore_lease: bool,
}

impl PutOptions {
    pub fn request(self, key: Bytes, value: Bytes) -> PutRequest {
        let PutOptions { lease, prev_kv, ignore_value, ignore_lease } = self;
        let lease = lease.unwrap_or_default();
        PutRequest { key, value, lease, prev_kv, ignore_value, ignore_lease }
    }
}

/// JSON output of the command.
#[derive(Serialize)]
struct PutOutput<'a> {
    #[serde(flatten)]
    key: JsonKey<'a>,
    revision: Revision,
    existed: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    prev: Option<Option<JsonItem<'a>>>,
}

pub fn job(command: Put) -> Job {
    Job::new(Needs::Nodes, command, run)
}

async fn run(global: &Global, mut command: Put) -> CommandResult {
    let key = command.encoding.parse_written_key(&command.key, global.output)?;
    let value = command.value.as_ref().map(read_value).transpose()?.unwrap_or_default();
    let shown = command.encoding.show(&key);
    let cluster = connection::connect(global, &command.reach, command.node).await?;
    if let Some(ttl) = command.ttl {
        let etcd = global.cluster().maintenance_client(command.reach.timeout).await?;
        command.how.lease = Some(etcd.lease_grant(ttl, LeaseId::default()).await?.id);
    }
    let operation = match command.how == PutOptions::default() {
        true => Operation::Put { key: key.clone(), value },
        false => {
            // Always request the previous value: it shows whether the key existed.
            let put = PutRequest { prev_kv: true, ..command.how.request(key.clone(), value) };
            let success = vec![RequestOp::Put(put)];
            Operation::Transaction(Transaction { success, ..Transaction::default() })
        }
    };
    let written = cluster.client.write(operation).await;
    let outcome =
        written.map_err(|error| Failure::from(error).with_context(format!("key `{shown}`")))?;
    let revision = outcome.revision;
    let (existed, prev) = match &outcome.effect {
        OperationResult::Put { existed } => (*existed, None),
        OperationResult::Transaction(result)
            if let [ResponseOp::Put { prev }] = &result.responses[..] =>
        {
            (prev.is_some(), prev.as_ref())
        }
        _ => return Err(Failure::failed("unexpected response to a put")),
    };
    match global.output {
        Format::Json => {
            let prev = prev.map(|item| JsonItem { item, key_only: false });
            let prev = command.how.prev_kv.then_some(prev);
            output::json(&PutOutput { key: JsonKey(&key), revision, existed, prev })?;
        }
        Format::Name => command.encoding.print_name(&key)?,
        Format::Table => {
            let what = if existed { "replaced" } else { "created" };
            output::line(format!("ok, {what} at revision {revision}"))?;
            if let Some(prev) = prev.filter(|_| command.how.prev_kv) {
                output::verbatim(format!("before: {}", printable(&prev.value)))?;
            }
        }
    }
    Ok(0)
}

/// Returns the value given on the command line, or reads it from standard input for `-`.
pub fn read_value(argument: &OsString) -> Result<Bytes, Failure> {
    if argument != "-" {
        return Ok(Bytes::copy_from_slice(argument.as_bytes()));
    }
    read_input("the value on standard input", std::io::stdin()).map(Bytes::from)
}

/// Reads a source to its end. It must fit into one request.
pub fn read_input(what: &str, source: impl Read) -> Result<Vec<u8>, Failure> {
    limited::read_to_end(source, LARGEST_REQUEST_BYTES as u64).map_err(|error| match error.kind() {
        ErrorKind::FileTooLarge => Failure::usage(format!(
            "{what} is too large: a request is limited to {LARGEST_REQUEST_BYTES} bytes at most"
        )),
        _ => Failure::failed(format!("cannot read {what}: {error}")),
    })
}
