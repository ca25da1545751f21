//! `kvctl scan`: lists keys in order.

use std::ffi::OsString;

use bytes::Bytes;
use serde::Serialize;

use crate::Global;
use crate::common::connection::{self, ConnectOptions, ReadOptions};
use crate::common::job::{Job, Needs};
use crate::common::listing::Listing;
use crate::common::pages::Pages;
use crate::failure::{CommandResult, Failure};
use crate::keys::key_encoding::Encoding;
use crate::output::{self, Format};
use kvraft_kv::{Query, RangeRequest, prefix_end};
use kvraft_text::advice::Advice;
use kvraft_types::{NodeId, Revision};

/// List keys and values in key order
///
/// All keys are as of one revision, even if clients write meanwhile.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl scan                                everything
  kvctl scan users/ --limit 10
  kvctl scan --start a --end b --keys-only
  kvctl scan users/ --count-only
  kvctl scan users/ -o json | jq '.items[].key'")]
pub struct Scan {
    /// Prefix of the keys to list
    #[arg(conflicts_with_all = ["start", "end"])]
    pub prefix: Option<OsString>,
    /// First key of the range (inclusive)
    #[arg(long, value_name = "KEY")]
    pub start: Option<OsString>,
    /// End of the range (exclusive)
    #[arg(long, value_name = "KEY")]
    pub end: Option<OsString>,
    /// Maximum number of keys
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub limit: Option<u64>,
    /// Omit the values
    #[arg(long)]
    pub keys_only: bool,
    /// Print only the number of keys
    #[arg(long, conflicts_with_all = ["keys_only", "limit"])]
    pub count_only: bool,
    #[command(flatten)]
    pub freshness: ReadOptions,
    #[command(flatten)]
    pub encoding: Encoding,
    #[command(flatten)]
    pub reach: ConnectOptions,
}

/// JSON output with `--count-only`.
#[derive(Serialize)]
struct CountOutput {
    count: u64,
    revision: Revision,
    stale: bool,
    node: Option<NodeId>,
}

pub fn job(command: Scan) -> Job {
    Job::new(Needs::Nodes, command, run)
}

async fn run(global: &Global, command: Scan) -> CommandResult {
    let range = range(&command)?;
    let cluster = connection::connect(global, &command.reach, command.freshness.node).await?;
    let consistency = command.freshness.consistency();
    let ReadOptions { stale, .. } = command.freshness;
    if command.count_only {
        let query = Query::Range(RangeRequest { count_only: true, ..range });
        let (answer, node) = cluster.client.query(&query, consistency).await?;
        return print_count(global, answer.count, answer.revision, stale, node);
    }
    let keys_only = command.keys_only || global.output == Format::Name;
    let request = RangeRequest { limit: command.limit.unwrap_or(0), keys_only, ..range };
    let mut listing = Listing::new(global.output, command.encoding, command.keys_only, stale);
    if listing.print(Pages::new(request), &cluster, consistency).await? == 0 {
        explain_star(global, &command);
    }
    Ok(0)
}

/// Users of Redis end a prefix with a star, which is an ordinary character here.
fn explain_star(global: &Global, command: &Scan) {
    if let Some(prefix) = command.prefix.as_ref().and_then(|it| it.to_str()?.strip_suffix('*')) {
        let words = prefix.starts_with('-').then_some("--").into_iter().chain([prefix]);
        let scan = global.command("scan").args(words);
        output::hint(Advice::run("a prefix needs no `*`, which is an ordinary character", scan));
    }
}

/// Prints the number of keys.
pub fn print_count(
    global: &Global,
    count: u64,
    revision: Revision,
    stale: bool,
    node: Option<NodeId>,
) -> CommandResult {
    match global.output {
        Format::Json => output::json(&CountOutput { count, revision, stale, node })?,
        Format::Table | Format::Name => output::verbatim(count.to_string())?,
    }
    Ok(0)
}

fn range(command: &Scan) -> Result<RangeRequest, Failure> {
    let parse = |what, text: &Option<OsString>| match text {
        Some(text) => command.encoding.parse(what, text),
        None => Ok(Bytes::new()),
    };
    let mut range = RangeRequest::default();
    if command.prefix.is_some() {
        range.start = parse("prefix", &command.prefix)?;
        range.end = prefix_end(&range.start);
    } else {
        range.start = parse("start", &command.start)?;
        range.end = parse("end", &command.end)?;
    }
    if !range.end.is_empty() && range.start > range.end {
        return Err(Failure::usage("--start must not be greater than --end"));
    }
    Ok(range)
}
