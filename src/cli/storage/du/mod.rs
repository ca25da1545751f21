//! `kvctl du`: shows which keys fill the store.

mod tally;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;

use super::snapshot::decryption::Decryption;
use super::snapshot::with_progress;
use crate::Global;
use crate::common::connection::{self, ConnectOptions, ReadOptions};
use crate::common::pages::Pages;
use crate::common::units::short_size;
use crate::failure::{CommandResult, Failure};
use crate::keys::key_encoding::{JsonKey, printable};
use crate::output::{self, Format, Progress, Table};
use kvraft_advice::{Advice, Command};
use kvraft_backup_file::Contents;
use kvraft_kv::{KeyValue, Query, RangeRequest, StateMachine, prefix_end};
use tally::{Grouping, Tally, Usage};

/// Time limit for the size of the whole store, without which the result is still of use.
const SIZE_TIMEOUT: Duration = Duration::from_secs(3);

/// Bytes beyond twice those of the current keys, from which old revisions are worth a look.
const NOTABLE_BYTES: u64 = 512 << 10;

/// Bytes that a store may need for each key, apart from its name and value.
const KEY_OVERHEAD: u64 = 256;

/// Show which prefixes and keys fill the store, the largest first
///
/// Works on a running kvraft or etcd, which it reads at one revision, and on a backup of either. It
/// prints no values. As with du, a prefix includes the longer ones below it.
///
/// Only a backup shows the old revisions of each prefix. In a running store, a high number of
/// writes points to them.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl du
  kvctl du /registry/pods/ --depth 1    the pods of each namespace
  kvctl du --endpoints etcd1
  kvctl du --file backup.snap           with old revisions

JSON fields: schema_version, keys, bytes (of current keys and values), old_bytes (null for a running
store), writes (puts since the keys were created), stored_bytes (of the whole store, or null),
omitted (rows beyond --limit), prefixes: key (or key_b64), keys, bytes, old_bytes, writes")]
pub struct Du {
    /// Prefix of the keys to count
    #[arg(default_value = "", hide_default_value = true)]
    prefix: OsString,
    /// Number of levels below PREFIX to show
    #[arg(short, long, default_value_t = 2, value_name = "N",
          value_parser = clap::value_parser!(u8).range(1..))]
    depth: u8,
    /// Maximum number of rows
    #[arg(short = 'n', long, default_value_t = 20, value_name = "N")]
    limit: usize,
    /// Characters that end a level
    #[arg(long, default_value = "/:", value_name = "TEXT")]
    separators: String,
    /// Backup to read instead of the running store
    #[arg(long, value_name = "FILE", conflicts_with_all = ["stale", "node"])]
    pub file: Option<PathBuf>,
    #[command(flatten)]
    decryption: Decryption,
    #[command(flatten)]
    freshness: ReadOptions,
    #[command(flatten)]
    reach: ConnectOptions,
}

#[derive(Serialize)]
struct DuOutput<'a> {
    #[serde(flatten)]
    total: RowOutput<'a>,
    stored_bytes: Option<u64>,
    omitted: u64,
    prefixes: Vec<RowOutput<'a>>,
}

#[derive(Serialize)]
struct RowOutput<'a> {
    #[serde(flatten)]
    key: Option<JsonKey<'a>>,
    keys: u64,
    bytes: u64,
    old_bytes: Option<u64>,
    writes: u64,
}

pub async fn run(global: &Global, command: Du) -> CommandResult {
    if !command.separators.is_ascii() {
        return Err(Failure::usage("--separators takes only characters of ASCII"));
    }
    let tally = Tally::new(Grouping {
        root: command.prefix.as_bytes().into(),
        separators: command.separators.as_bytes().into(),
        depth: command.depth.into(),
        limit: command.limit,
    });
    let Some(file) = &command.file else { return of_store(global, &command, tally).await };
    let source = command.decryption.open(file).await?;
    let count = move || Contents::load(&source).map(|it| of_backup(&it.machine, tally));
    print(global, with_progress("counting the keys", count).await??, true, None).map(|()| 0)
}

fn usage_of(item: &KeyValue) -> Usage {
    let bytes = (item.key.len() + item.value.len()) as u64;
    Usage { keys: 1, bytes, old_bytes: 0, writes: item.version }
}

async fn of_store(global: &Global, command: &Du, mut tally: Tally) -> CommandResult {
    let cluster = connection::connect(global, &command.reach, command.freshness.node).await?;
    let progress = Progress::spinner("counting the keys");
    let mut pages = Pages::with_prefix(tally.grouping.root.clone().into());
    while let Some(page) = pages.next(&cluster, command.freshness.consistency()).await? {
        let all = tally.total.keys + page.count;
        page.items.iter().for_each(|item| tally.add(&item.key, usage_of(item)));
        progress.message(format!("counted {} of {all} keys", tally.total.keys));
    }
    let stored = if command.prefix.is_empty() { stored_bytes(global).await } else { None };
    drop(progress);
    let Usage { keys, bytes, .. } = tally.total;
    print(global, tally, false, stored)?;
    let Some(stored) = stored.filter(|_| global.output == Format::Table) else { return Ok(0) };
    output::note(format!(
        "with old revisions and its overhead, the store has {}",
        short_size(stored)
    ));
    if stored > 2 * bytes + keys * KEY_OVERHEAD + NOTABLE_BYTES {
        let commands =
            [global.command("snapshot save du.snap"), Command::kvctl("du --file du.snap")];
        output::hint(Advice::new("see the old revisions of each prefix", commands).to_string());
    }
    Ok(0)
}

async fn stored_bytes(global: &Global) -> Option<u64> {
    let survey = tokio::time::timeout(SIZE_TIMEOUT, global.cluster().survey()).await.ok()?.ok()?;
    survey.voters().map(|contact| contact.status.db_size_in_use.unsigned_abs()).max()
}

fn of_backup(machine: &StateMachine, mut tally: Tally) -> Tally {
    let root = Bytes::from(tally.grouping.root.clone());
    let range = RangeRequest { start: root.clone(), end: prefix_end(&root), ..Default::default() };
    let current = machine.query_whole(&Query::Range(range), &|| true).items.into_iter();
    let mut keys = BTreeMap::from_iter(current.map(|item| (item.key.clone(), usage_of(&item))));
    // Each old version was replaced by a change after the last compaction.
    let compacted = machine.compacted_revision();
    for change in machine.changes(compacted).into_iter().flatten() {
        if change.item.mod_revision > compacted
            && change.item.key.starts_with(&root)
            && let Some(old) = machine.previous(&change)
        {
            keys.entry(change.item.key).or_default().old_bytes += usage_of(&old).bytes;
        }
    }
    keys.into_iter().for_each(|(key, usage)| tally.add(&key, usage));
    tally
}

fn print(
    global: &Global,
    mut tally: Tally,
    knows_history: bool,
    stored_bytes: Option<u64>,
) -> Result<(), Failure> {
    let rows = tally.finish();
    let Tally { total, omitted, .. } = tally;
    match global.output {
        Format::Json => {
            let row = |key, Usage { keys, bytes, old_bytes, writes }| RowOutput {
                key,
                keys,
                bytes,
                old_bytes: knows_history.then_some(old_bytes),
                writes,
            };
            let prefixes = rows.iter().map(|(it, usage)| row(Some(JsonKey(it)), *usage)).collect();
            output::json(&DuOutput { total: row(None, total), stored_bytes, omitted, prefixes })
        }
        Format::Name => rows.iter().try_for_each(|(prefix, _)| output::line(printable(prefix))),
        Format::Table => {
            let history = if knows_history { "old" } else { "writes" };
            let mut table = Table::new(&["size", "share", "keys", history, "prefix"]);
            let named = rows.iter().map(|(prefix, usage)| (printable(prefix).to_string(), *usage));
            for (name, usage) in named.chain([("(total)".to_owned(), total)]) {
                let size = usage.all_bytes();
                let history = if knows_history {
                    share(usage.old_bytes, size)
                } else {
                    usage.writes.to_string()
                };
                table.add_row([
                    short_size(size),
                    share(size, total.all_bytes()),
                    usage.keys.to_string(),
                    history,
                    name,
                ]);
            }
            table.print()?;
            if omitted > 0 {
                output::note(format!("smaller rows that --limit leaves out: {omitted}"));
            }
            Ok(())
        }
    }
}

fn share(part: u64, whole: u64) -> String {
    format!("{:.0}%", part as f64 * 100.0 / whole.max(1) as f64)
}
