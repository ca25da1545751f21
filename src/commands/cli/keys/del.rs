//! `kvctl del`: deletes keys.

use std::ffi::OsString;

use serde::Serialize;

use crate::Global;
use crate::common::confirmation::Confirmation;
use crate::common::connection::{self, ClusterConnection, ConnectOptions};
use crate::common::job::{Job, Needs};
use crate::failure::{CommandResult, Failure};
use crate::keys::key_encoding::{Encoding, JsonKey};
use crate::keys::key_range::{RangeEnd, SelectedKeys};
use crate::output::{self, Format};
use kvraft_kv::{
    DeleteRangeRequest, Operation, OperationResult, RequestOp, ResponseOp, Transaction,
};
use kvraft_types::Revision;

/// Delete one or more keys, or a range of keys at once
///
/// Exits with 1 if none of the keys existed. A range is deleted at one revision, so that no client
/// sees it half deleted.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl del greeting
  kvctl del a b c
  kvctl del users/ --prefix                 all keys with this prefix, atomically
  kvctl del a --range m                     from a up to, but excluding, m
  kvctl scan tmp/ -o name | xargs -d '\\n' kvctl del")]
pub struct Del {
    /// Keys to delete, one after the other
    #[arg(required = true, value_name = "KEY")]
    pub keys: Vec<OsString>,
    /// End of the range that starts at KEY (exclusive)
    #[arg(long = "range", value_name = "END")]
    pub end: Option<OsString>,
    #[command(flatten)]
    pub breadth: RangeEnd,
    #[command(flatten)]
    pub encoding: Encoding,
    #[command(flatten)]
    pub confirmation: Confirmation,
    #[command(flatten)]
    pub reach: ConnectOptions,
}

/// JSON output of the command.
#[derive(Serialize)]
struct DelOutput<'a> {
    deleted: usize,
    keys: Vec<DeletedKey<'a>>,
}

#[derive(Serialize)]
struct DeletedKey<'a> {
    #[serde(flatten)]
    key: JsonKey<'a>,
    existed: bool,
    revision: Revision,
}

/// JSON output for a range.
#[derive(Serialize)]
struct RangeOutput {
    deleted: u64,
    revision: Revision,
}

pub fn job(command: Del) -> Job {
    Job::new(Needs::Nodes, command, run).destructive(true)
}

async fn run(global: &Global, command: Del) -> CommandResult {
    let RangeEnd { prefix, from_key } = command.breadth;
    if prefix || from_key || command.end.is_some() {
        let [key] = &command.keys[..] else {
            return Err(Failure::usage("--prefix, --from-key and --range require exactly one key"));
        };
        let keys = command.breadth.keys(command.encoding, key, command.end.as_ref())?;
        let cluster = connection::connect(global, &command.reach, None).await?;
        command.confirmation.ask(global, "This deletes every key in the range.").await?;
        return delete_range(global, &cluster, keys).await;
    }
    let keys =
        command.keys.iter().map(|key| command.encoding.parse_written_key(key, global.output));
    let keys = keys.collect::<Result<Vec<_>, _>>()?;
    let cluster = connection::connect(global, &command.reach, None).await?;
    if let [start, end] = &keys[..]
        && start < end
    {
        output::note(explain_two_keys(global, &command));
    }
    let mut printed = Vec::new();
    for key in &keys {
        let shown = command.encoding.show(key);
        let deleted = match cluster.client.delete(key.clone()).await {
            Ok(deleted) => deleted,
            Err(error) => {
                let done = printed.len();
                let failure = Failure::from(error).with_context(format!("key `{shown}`"));
                return Err(match done {
                    0 => failure,
                    _ => failure.next(format!("the {done} keys before it were processed")),
                });
            }
        };
        match (global.output, deleted.existed) {
            (Format::Table, true) => {
                output::line(format!("deleted {shown} at revision {}", deleted.revision))?;
            }
            (Format::Table, false) if keys.len() > 1 => {
                output::note(format!("there is no key `{shown}`"));
            }
            (Format::Name, true) => command.encoding.print_name(key)?,
            _ => {}
        }
        let kvraft_client::DeleteResponse { existed, revision } = deleted;
        printed.push(DeletedKey { key: JsonKey(key), existed, revision });
    }
    let deleted = printed.iter().filter(|key| key.existed).count();
    if global.output == Format::Json {
        output::json(&DelOutput { deleted, keys: printed })?;
    }
    match (deleted, &keys[..]) {
        (0, [key]) => {
            let shown = command.encoding.show(key);
            Err(Failure::failed(format!("there is no key `{shown}`")))
        }
        (0, keys) => Err(Failure::failed(format!("none of the {} keys exists", keys.len()))),
        _ => Ok(0),
    }
}

/// Says that two arguments are two keys, where etcdctl reads them as a range.
fn explain_two_keys(global: &Global, command: &Del) -> String {
    let mut words = command.keys.clone();
    words.insert(1, "--range".into());
    words.extend(command.encoding.hex.then(|| "--hex".into()));
    words.extend(command.encoding.base64.then(|| "--base64".into()));
    let range = global.command("del").args(words.iter().map(|word| word.display()));
    format!("note: these are two keys, not a range as in etcdctl; for the range: {range}")
}

async fn delete_range(
    global: &Global,
    cluster: &ClusterConnection<'_>,
    keys: SelectedKeys,
) -> CommandResult {
    let SelectedKeys { start, end, .. } = keys;
    let success = vec![RequestOp::DeleteRange(DeleteRangeRequest { start, end, prev_kv: false })];
    let transaction = Transaction { success, ..Transaction::default() };
    let outcome = cluster.client.write(Operation::Transaction(transaction)).await?;
    let deleted = match &outcome.effect {
        OperationResult::Transaction(result)
            if let [ResponseOp::DeleteRange { deleted, .. }] = result.responses[..] =>
        {
            deleted
        }
        _ => return Err(Failure::failed("unexpected response to a deletion")),
    };
    let revision = outcome.revision;
    match global.output {
        Format::Json => output::json(&RangeOutput { deleted, revision })?,
        Format::Name if deleted > 0 => output::verbatim(deleted.to_string())?,
        Format::Table if deleted > 0 => {
            let keys = if deleted == 1 { "key" } else { "keys" };
            output::line(format!("deleted {deleted} {keys} at revision {revision}"))?;
        }
        Format::Name | Format::Table => {}
    }
    match deleted {
        0 => Err(Failure::failed("there is no key in that range")),
        _ => Ok(0),
    }
}
