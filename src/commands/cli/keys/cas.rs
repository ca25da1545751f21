//! `kvctl cas`: sets a key only if it has the expected state.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;

use bytes::Bytes;
use serde::Serialize;

use crate::Global;
use crate::common::connection::{self, ConnectOptions};
use crate::common::job::{Job, Needs};
use crate::failure::{CommandResult, Exit, Failure};
use crate::keys::key_encoding::{Encoding, JsonItem, JsonKey, printable};
use crate::keys::put::read_value;
use crate::output::{self, Format};
use kvraft_client::CasResponse;
use kvraft_kv::{Expected, KeyValue};
use kvraft_types::Revision;

/// Set a key only if it is in the expected state (compare and swap)
///
/// Otherwise, the command prints what it found instead and exits with 4.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl cas lock alice --expect-absent
  kvctl cas counter 42 --expect 41
  kvctl cas config - --expect-revision 17 < config.json")]
#[command(group = clap::ArgGroup::new("expectation").required(true))]
pub struct Cas {
    /// Key to set
    pub key: OsString,
    /// New value; `-` reads it from standard input
    #[arg(allow_hyphen_values = true)]
    pub new: OsString,
    /// Expected current value
    #[arg(long, group = "expectation", value_name = "VALUE", allow_hyphen_values = true)]
    pub expect: Option<OsString>,
    /// Expect the key not to exist
    #[arg(long, group = "expectation")]
    pub expect_absent: bool,
    /// Expected revision of the key's last change
    #[arg(long, group = "expectation", value_name = "N")]
    pub expect_revision: Option<u64>,
    #[command(flatten)]
    pub encoding: Encoding,
    #[command(flatten)]
    pub reach: ConnectOptions,
}

/// JSON output of the command.
#[derive(Serialize)]
struct CasOutput<'a> {
    #[serde(flatten)]
    key: JsonKey<'a>,
    swapped: bool,
    revision: Revision,
    found: Option<JsonItem<'a>>,
}

pub fn job(command: Cas) -> Job {
    Job::new(Needs::Nodes, command, run)
}

async fn run(global: &Global, command: Cas) -> CommandResult {
    let key = command.encoding.parse_written_key(&command.key, global.output)?;
    let value = read_value(&command.new)?;
    let expected = match (&command.expect, command.expect_revision) {
        (Some(value), _) => Expected::Value(Bytes::copy_from_slice(value.as_bytes())),
        (None, Some(revision)) => Expected::ModRevision(Revision(revision)),
        (None, None) => Expected::Absent,
    };
    let cluster = connection::connect(global, &command.reach, None).await?;
    let swap = cluster.client.compare_and_swap(key.clone(), expected, value).await?;
    let (swapped, revision, found) = match &swap {
        CasResponse::Swapped { revision } => (true, *revision, None),
        CasResponse::Unchanged { revision, found } => (false, *revision, found.as_ref()),
    };
    let shown = command.encoding.show(&key);
    match global.output {
        Format::Json => {
            let found = found.map(|item| JsonItem { item, key_only: false });
            output::json(&CasOutput { key: JsonKey(&key), swapped, revision, found })?;
        }
        Format::Name if swapped => command.encoding.print_name(&key)?,
        Format::Table if swapped => output::line(format!("ok, swapped at revision {revision}"))?,
        Format::Name | Format::Table => {}
    }
    match swapped {
        true => Ok(0),
        false => Err(mismatch_failure(&shown, found)),
    }
}

fn mismatch_failure(key: &str, found: Option<&KeyValue>) -> Failure {
    let instead = match found {
        None => "it does not exist".to_owned(),
        Some(item) => {
            format!("found `{}` (revision {})", printable(&item.value), item.mod_revision)
        }
    };
    Failure::new(
        Exit::Violated,
        format!("`{key}` is not as expected and was not changed: {instead}"),
    )
}
