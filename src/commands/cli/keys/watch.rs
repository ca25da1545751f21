//! `kvctl watch`: prints changes of keys as they happen.

use serde::Serialize;

use crate::Global;
use crate::common::etcd_connection::EtcdConnectOptions;
use crate::common::interrupt::Interrupt;
use crate::common::job::{Job, Needs};
use crate::failure::{CommandResult, Failure};
use crate::keys::key_encoding::{Encoding, JsonItem, JsonKey, printable};
use crate::keys::key_range::KeyRangeArgs;
use crate::output::{self, Format};
use kvraft_etcd_client::{Event, WatchOptions, WatchResponse, is_delete};
use kvraft_handle::key_value;
use kvraft_types::Revision;

/// Print each change of a key, or of a range of keys, as it happens
///
/// Prints one line per event, in order: revision, put or delete, key, value. If the connection
/// breaks, the watch reports it on standard error and continues at another node without skipping or
/// repeating an event. Ends with Ctrl-C (exit code 0), or with 1 if the next revision has been
/// compacted.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl watch greeting
  kvctl watch users/ --prefix --prev-kv
  kvctl watch a m --rev 17                  from a up to m, from revision 17 on
  kvctl watch a --from-key -o json | jq -r 'select(.type == \"delete\").key'")]
pub struct Watch {
    #[command(flatten)]
    pub selection: KeyRangeArgs,
    /// First revision to watch [default: the next one]
    #[arg(long, value_name = "REV", value_parser = clap::value_parser!(u64).range(1..))]
    pub rev: Option<u64>,
    /// Print the previous value as well
    #[arg(long)]
    pub prev_kv: bool,
    /// Report the progress of the watch from time to time while nothing changes (on standard error,
    /// or as a line of JSON)
    #[arg(long)]
    pub progress: bool,
    #[command(flatten)]
    pub encoding: Encoding,
    #[command(flatten)]
    pub reach: EtcdConnectOptions,
}

/// JSON output for one event.
#[derive(Serialize)]
struct WatchOutput<'a> {
    r#type: &'static str,
    revision: Revision,
    #[serde(flatten)]
    key: Option<JsonKey<'a>>,
    #[serde(flatten)]
    item: Option<JsonItem<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    prev: Option<Option<JsonItem<'a>>>,
}

pub fn job(command: Watch) -> Job {
    Job::new(Needs::Nodes, command, run)
}

async fn run(global: &Global, command: Watch) -> CommandResult {
    let keys = command.selection.keys(command.encoding)?;
    let mut interrupt = Interrupt::new()?;
    let etcd = global.cluster().api_client(command.reach.timeout)?;
    let (key, range_end) = keys.to_etcd();
    let mut watcher = etcd.watch(
        WatchOptions::default()
            .with_key(key)
            .with_range_end(range_end)
            .with_start(command.rev.map(Revision))
            .with_prev_kv(command.prev_kv)
            .with_progress(command.progress),
    );
    let mut interrupted = false;
    loop {
        let response = tokio::select! {
            response = watcher.next() => response,
            () = interrupt.signalled() => return Ok(0),
        };
        match response {
            Ok(WatchResponse::Events { events, .. }) => print(global, &command, events)?,
            Ok(WatchResponse::Progress(revision)) => progress(global, &command, revision)?,
            Ok(WatchResponse::Created { from, endpoint }) if std::mem::take(&mut interrupted) => {
                output::note(format!("resumed at {endpoint} from revision {from}"));
            }
            Ok(WatchResponse::Created { .. }) => {}
            Ok(WatchResponse::Interrupted { endpoint, why }) => {
                interrupted = true;
                output::warn(format!("lost the connection to {endpoint}: {why}; trying another"));
            }
            Err(error) => return Err(error.into()),
        }
    }
}

/// Prints events at once, so that the reader of a pipe sees them without delay.
fn print(global: &Global, command: &Watch, events: Vec<Event>) -> Result<(), Failure> {
    let mut text = Vec::new();
    for event in events {
        let is_delete = is_delete(&event);
        let item = key_value(event.kv.unwrap_or_default());
        let prev = event.prev_kv.map(key_value);
        let (revision, what) = (item.mod_revision, if is_delete { "delete" } else { "put" });
        match global.output {
            Format::Json => {
                let show = |item| JsonItem { item, key_only: false };
                let printed = WatchOutput {
                    r#type: what,
                    revision,
                    key: is_delete.then_some(JsonKey(&item.key)),
                    item: (!is_delete).then_some(show(&item)),
                    prev: command.prev_kv.then_some(prev.as_ref().map(show)),
                };
                text.extend_from_slice(output::json_text(&printed)?.as_bytes());
            }
            Format::Name => {
                command.encoding.print_name(&item.key)?;
                continue;
            }
            Format::Table => {
                let key = command.encoding.show(&item.key);
                text.extend_from_slice(format!("{revision}\t{what}\t{key}").as_bytes());
                if !is_delete {
                    text.extend_from_slice(format!("\t{}", printable(&item.value)).as_bytes());
                }
                if let Some(prev) = prev {
                    let before = printable(&prev.value);
                    text.extend_from_slice(format!("\t(before: {before})").as_bytes());
                }
            }
        }
        text.push(b'\n');
    }
    output::write(&text)
}

fn progress(global: &Global, command: &Watch, revision: Revision) -> Result<(), Failure> {
    if !command.progress {
        return Ok(());
    }
    match global.output {
        Format::Json => {
            let (key, item, prev) = (None, None, None);
            output::json_line(&WatchOutput { r#type: "progress", revision, key, item, prev })
        }
        Format::Table | Format::Name => {
            output::note(format!("everything up to revision {revision} was printed"));
            Ok(())
        }
    }
}
