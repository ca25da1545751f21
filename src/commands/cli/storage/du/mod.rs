//! `kvctl du`: shows which keys fill the store.

mod coreutils;
mod grouping;
mod space;
mod tally;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use serde::Serialize;

use super::snapshot::decryption::Decryption;
use super::snapshot::with_progress;
use crate::Global;
use crate::common::connection::{self, ConnectOptions, ReadOptions};
use crate::common::job::{Job, Needs};
use crate::common::pages::Pages;
use crate::common::units::short_size;
use crate::failure::{CommandResult, Failure};
use crate::keys::key_encoding::{Encoding, JsonKey, printable};
use crate::output::{self, Format, Progress, Table};
use coreutils::SummaryOption;
use grouping::Grouping;
use kvraft_handle::backup_file::Contents;
use kvraft_kv::{KeyValue, Query, RangeRequest, StateMachine, prefix_end};
use kvraft_text::advice::{Advice, Command};
use space::Space;
use tally::{Ranking, Tally, Usage};

/// Bytes beyond twice those of the current keys, from which old revisions are worth a look.
const NOTABLE_BYTES: u64 = 512 << 10;

/// Bytes that a store may need for each key, apart from its name and value.
const KEY_OVERHEAD: u64 = 256;

const TOTAL: &str = "(total)";

/// Show which prefixes and keys fill the store, the largest first
///
/// Works on a running kvraft or etcd, which it reads at one revision, and on a backup of either. It
/// prints no values. As with du, a prefix includes the longer ones below it. It also shows how much
/// of the quota a running store uses.
///
/// A level ends at `/` or `:`. Keys that share another prefix, such as `session-` or `user`, form a
/// level too.
///
/// Only a backup shows the old revisions of each prefix. In a running store, a high number of
/// writes points to them.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl du
  kvctl du /registry/pods/ --depth 1    the pods of each namespace
  kvctl du -sh /registry/               only the total
  kvctl du --endpoints etcd1
  kvctl du --file backup.snap           with old revisions")]
pub struct Du {
    /// Prefix of the keys to count
    #[arg(default_value = "", hide_default_value = true)]
    prefix: OsString,
    // This field looks at `depth`, which clap removes from the matches when it reads that field.
    #[command(flatten)]
    summary: SummaryOption,
    /// Number of levels below PREFIX to show
    #[arg(short, long, alias = "max-depth", default_value_t = 2, value_name = "N",
          value_parser = clap::value_parser!(u8).range(1..))]
    depth: u8,
    /// Maximum number of rows
    #[arg(short = 'n', long, default_value_t = 20, value_name = "N")]
    limit: usize,
    /// Characters that end a level; no other prefix then forms one
    #[arg(long, value_name = "TEXT")]
    separators: Option<String>,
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
    quota_bytes: Option<u64>,
    quota_used_bytes: Option<u64>,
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

pub fn job(command: Du) -> Job {
    let needs = if command.file.is_some() { Needs::Anything } else { Needs::Nodes };
    Job::new(needs, command, run)
}

async fn run(global: &Global, command: Du) -> CommandResult {
    if command.separators.as_ref().is_some_and(|it| !it.is_ascii()) {
        return Err(Failure::usage("--separators takes only characters of ASCII"));
    }
    let tally = Tally::new(Grouping {
        root: command.prefix.as_bytes().into(),
        separators: command.separators.clone().map(String::into_bytes),
        depth: command.depth.into(),
        limit: command.limit,
    });
    let (ranking, space) = match &command.file {
        Some(file) => {
            let source = command.decryption.open(file).await?;
            let count = move || Contents::load(&source).map(|it| of_backup(&it.machine, tally));
            (with_progress("counting the keys", count).await??, None)
        }
        None => of_store(global, &command, tally)
            .await
            .map_err(|failure| file_advice(&command).into_iter().fold(failure, Failure::next))?,
    };
    print(global, &command, &ranking, space)?;
    if global.output == Format::Table {
        print_notes(global, &command, ranking.total, space);
    }
    Ok(0)
}

fn usage_of(item: &KeyValue) -> Usage {
    let bytes = (item.key.len() + item.value.len()) as u64;
    Usage { keys: 1, bytes, old_bytes: 0, writes: item.version }
}

async fn of_store(
    global: &Global,
    command: &Du,
    mut tally: Tally,
) -> Result<(Ranking, Option<Space>), Failure> {
    let cluster = connection::connect(global, &command.reach, command.freshness.node).await?;
    let progress = Progress::spinner("counting the keys");
    let mut pages = Pages::with_prefix(tally.grouping.root.clone().into());
    while let Some(page) = pages.next(&cluster, command.freshness.consistency()).await? {
        let all = tally.total.keys + page.count;
        page.items.iter().for_each(|item| tally.add(&item.key, usage_of(item)));
        progress.message(format!("counted {} of {all} keys", tally.total.keys));
    }
    Ok((tally.finish(), Space::of_store(global).await))
}

fn of_backup(machine: &StateMachine, mut tally: Tally) -> Ranking {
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
    tally.finish()
}

fn print(
    global: &Global,
    command: &Du,
    ranking: &Ranking,
    space: Option<Space>,
) -> Result<(), Failure> {
    let Ranking { rows, total, omitted } = ranking;
    let knows_history = command.file.is_some();
    let (rows, omitted) = if command.summary.is_set { (&[][..], 0) } else { (&rows[..], *omitted) };
    match global.output {
        Format::Json => {
            let row = |key, Usage { keys, bytes, old_bytes, writes }| RowOutput {
                key,
                keys,
                bytes,
                old_bytes: knows_history.then_some(old_bytes),
                writes,
            };
            output::json(&DuOutput {
                total: row(None, *total),
                stored_bytes: space.filter(|_| command.prefix.is_empty()).map(|it| it.stored_bytes),
                quota_bytes: space.and_then(|it| it.quota_bytes).filter(|bytes| *bytes > 0),
                quota_used_bytes: space.map(|it| it.counted_bytes),
                omitted,
                prefixes: rows.iter().map(|(it, usage)| row(Some(JsonKey(it)), *usage)).collect(),
            })
        }
        Format::Name => {
            rows.iter().try_for_each(|(prefix, _)| Encoding::default().print_name(prefix))
        }
        Format::Table if command.summary.is_set => {
            let prefix = printable(command.prefix.as_bytes());
            let name = if prefix.is_empty() { TOTAL } else { &prefix };
            output::verbatim(format!("{}  {name}", short_size(total.all_bytes())))
        }
        Format::Table if *total == Usage::default() => Ok(()),
        Format::Table => print_table(ranking, knows_history),
    }
}

fn print_table(ranking: &Ranking, knows_history: bool) -> Result<(), Failure> {
    let Ranking { rows, total, omitted } = ranking;
    let history = if knows_history { "old" } else { "writes" };
    let mut table = Table::new(&["size", "share", "keys", history, "prefix"]);
    let named = rows.iter().map(|(prefix, usage)| (printable(prefix), *usage));
    for (name, usage) in named.chain([(TOTAL.to_owned(), *total)]) {
        let size = usage.all_bytes();
        let history =
            if knows_history { share(usage.old_bytes, size) } else { usage.writes.to_string() };
        table.add_row([
            short_size(size),
            share(size, total.all_bytes()),
            usage.keys.to_string(),
            history,
            name,
        ]);
    }
    table.print()?;
    if *omitted > 0 {
        output::note(format!("smaller rows that --limit leaves out: {omitted}"));
    }
    Ok(())
}

fn print_notes(global: &Global, command: &Du, total: Usage, space: Option<Space>) {
    let is_empty = total == Usage::default();
    if is_empty && !command.prefix.is_empty() {
        output::note(format!("no key begins with `{}`", printable(command.prefix.as_bytes())));
        let all = match &command.file {
            Some(file) => Command::kvctl("du --file").path(file),
            None => global.command("du"),
        };
        output::hint(file_advice(command).unwrap_or(Advice::run("see which prefixes exist", all)));
        return;
    }
    if is_empty {
        output::note("there are no keys");
    }
    let Some(space) = space else { return };
    output::note(space.to_string());
    let expected_bytes = 2 * total.bytes + total.keys * KEY_OVERHEAD + NOTABLE_BYTES;
    if command.prefix.is_empty() && space.stored_bytes > expected_bytes {
        let commands =
            [global.command("snapshot save du.snap"), Command::kvctl("du --file du.snap")];
        output::hint(Advice::new("see the old revisions of each prefix", commands));
    }
}

/// Returns advice for a user who has passed a backup in place of a prefix.
fn file_advice(command: &Du) -> Option<Advice> {
    let path = Path::new(&command.prefix);
    let reading = Command::kvctl("du --file").path(path);
    let advice = Advice::run("a file has that name; read it as a backup", reading);
    (command.file.is_none() && path.is_file()).then_some(advice)
}

fn share(part: u64, whole: u64) -> String {
    format!("{:.0}%", part as f64 * 100.0 / whole.max(1) as f64)
}
