//! `kvctl get`: reads a key or a range of keys, at the newest or an earlier revision.

use std::io::{self, IsTerminal};

use serde::Serialize;

use crate::Global;
use crate::common::connection::{self, ClusterConnection, ConnectOptions, ReadOptions};
use crate::common::job::{Job, Needs};
use crate::common::listing::Listing;
use crate::common::pages::Pages;
use crate::failure::{CommandResult, Failure};
use crate::keys::key_encoding::{Encoding, JsonItem};
use crate::keys::key_range::{KeyRangeArgs, RangeOptions, SelectedKeys};
use crate::keys::scan::print_count;
use crate::output::{self, Format};
use kvraft_kv::protocol::Consistency;
use kvraft_kv::{Answer, Query};
use kvraft_types::{NodeId, Revision};

/// Print the value of a key, or a range of keys with their values
///
/// For one key, prints its value, or exits with 1 if it does not exist. With END, --prefix,
/// --from-key or any option for lists, prints one line per key, all as of one revision. A read sees
/// every write that was acknowledged before it began. With --stale, it sees the local state of one
/// replica and reports its revision.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl get greeting
  kvctl get greeting --rev 17               as it was at revision 17
  kvctl get users/ --prefix --sort-by modify --order descend --limit 10
  kvctl get a m --keys-only                 from a up to, but excluding, m
  kvctl get users/ --prefix --count-only
  kvctl get photo --raw > photo.jpg         exactly the value's bytes
  kvctl get greeting --stale --node 3       node 3's own view, possibly old
  kvctl get greeting -o json")]
pub struct Get {
    #[command(flatten)]
    pub selection: KeyRangeArgs,
    #[command(flatten)]
    pub want: RangeOptions,
    /// Print exactly the bytes of the value, without the newline that follows text
    #[arg(long, conflicts_with_all = [
        "end", "prefix", "from_key", "sort_by", "order", "limit", "keys_only", "count_only",
    ])]
    pub raw: bool,
    /// Print a range without its keys, as etcdctl does
    #[arg(long, conflicts_with_all = ["keys_only", "count_only"])]
    pub print_value_only: bool,
    #[command(flatten)]
    pub freshness: ReadOptions,
    #[command(flatten)]
    pub encoding: Encoding,
    #[command(flatten)]
    pub reach: ConnectOptions,
}

/// JSON output for one key.
#[derive(Serialize)]
struct GetOutput<'a> {
    #[serde(flatten)]
    item: JsonItem<'a>,
    revision: Revision,
    stale: bool,
    node: Option<NodeId>,
}

pub fn job(command: Get) -> Job {
    Job::new(Needs::Nodes, command, run)
}

async fn run(global: &Global, command: Get) -> CommandResult {
    let keys = command.selection.keys(command.encoding)?;
    let cluster = connection::connect(global, &command.reach, command.freshness.node).await?;
    let consistency = command.freshness.consistency();
    match (keys.is_single_key && !command.want.implies_list(), command.want.count_only) {
        (true, _) => get_one(global, &cluster, &command, keys, consistency).await,
        (false, true) => {
            let query = Query::Range(command.want.request(&keys));
            let (answer, node) = cluster.client.query(&query, consistency).await?;
            let Answer { count, revision, .. } = answer;
            print_count(global, count, revision, command.freshness.stale, node)
        }
        (false, false) => get_range(global, &cluster, &command, &keys, consistency).await,
    }
}

async fn get_one(
    global: &Global,
    cluster: &ClusterConnection<'_>,
    command: &Get,
    keys: SelectedKeys,
    consistency: Consistency,
) -> CommandResult {
    let query = match command.want.rev {
        // Every version of the state machine supports this query.
        None => Query::Get { key: keys.start.clone() },
        Some(_) => Query::Range(command.want.request(&keys)),
    };
    let (answer, node) = cluster.client.query(&query, consistency).await?;
    let (revision, stale) = (answer.revision, command.freshness.stale);
    if stale {
        // An etcd answers with its member's ID, which is not the number of a supervised node.
        let node = command.freshness.node.or(node);
        let served = node.map_or_else(String::new, |node| format!(" by node {node}"));
        output::note(format!("stale: served at revision {revision}{served}"));
    }
    let Some(item) = answer.items.first() else {
        let key = command.encoding.show(&keys.start);
        return Err(Failure::failed(match command.want.rev {
            Some(then) => format!("there was no key `{key}` at revision {then}"),
            None => format!("there is no key `{key}` (revision {revision})"),
        }));
    };
    match global.output {
        Format::Json => output::json(&GetOutput {
            item: JsonItem { item, key_only: false },
            revision,
            stale,
            node,
        })?,
        Format::Name => command.encoding.print_name(&item.key)?,
        Format::Table => {
            let mut bytes = item.value.to_vec();
            // A shell drops the newline after text, but a file of binary data would keep it.
            let is_text = str::from_utf8(&bytes).is_ok_and(|text| !text.contains('\0'));
            if !command.raw && (is_text || io::stdout().is_terminal()) {
                bytes.push(b'\n');
            }
            output::write(&bytes)?;
        }
    }
    Ok(0)
}

async fn get_range(
    global: &Global,
    cluster: &ClusterConnection<'_>,
    command: &Get,
    keys: &SelectedKeys,
    consistency: Consistency,
) -> CommandResult {
    let mut request = command.want.request(keys);
    request.keys_only |= global.output == Format::Name;
    let ReadOptions { stale, .. } = command.freshness;
    let mut listing = Listing::new(global.output, command.encoding, command.want.keys_only, stale);
    listing.values_only = command.print_value_only;
    listing.print(Pages::new(request), cluster, consistency).await?;
    Ok(0)
}
