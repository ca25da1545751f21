//! `kvctl export`: writes JSON Lines.

mod leases;

use std::io::Write;
use std::path::PathBuf;

use tempfile::NamedTempFile;

use crate::common::connection::{self, ConnectOptions, ReadOptions};
use crate::common::interrupt::Interrupt;
use crate::common::job::{Job, Needs};
use crate::common::pages::Pages;
use crate::failure::{CommandResult, Exit, Failure};
use crate::keys::key_encoding::JsonPair;
use crate::storage::snapshot::save;
use crate::{Global, output};
use kvraft_types::Revision;
use leases::LeaseTtls;

/// Write all records as JSON Lines in key order
///
/// Nodes with equal state produce identical exports, byte for byte. All records are as of one
/// revision, even if clients write meanwhile. The first line counts the records, so `kvctl import`
/// refuses an export that is cut off.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl export > all.jsonl
  kvctl export --file all.jsonl --prefix users/
  kvctl export --node 3 --stale | sha256sum     one node's own state
  kvctl export | kvctl import - --name new      copy the keys with their leases

Each line: {\"key\": …, \"value\": …}, or key_b64 and value_b64 in base64. A key with a lease also
has lease (its ID) and ttl_seconds. The first line also has export_records, the number of records;
if there are none, that is its only field.")]
pub struct Export {
    /// File to write instead of standard output; it appears when complete, readable only by you
    #[arg(long, value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// Prefix of the keys to export
    #[arg(long, default_value = "", hide_default_value = true)]
    pub prefix: String,
    /// Write the time that each lease has left, instead of the time for which it was granted
    #[arg(long)]
    pub leases: bool,
    #[command(flatten)]
    pub freshness: ReadOptions,
    #[command(flatten)]
    pub reach: ConnectOptions,
}

pub fn job(command: Export) -> Job {
    Job::new(Needs::Nodes, command, run)
}

async fn run(global: &Global, command: Export) -> CommandResult {
    // A write to a full pipe blocks, so only the default action of a signal can end that export.
    let Some(file) = &command.file else { return export(global, &command).await };
    if file.extension().is_some_and(|extension| extension == "csv" || extension == "tsv") {
        output::warn("export writes JSON Lines, whatever the name of the file");
    }
    let mut interrupt = Interrupt::new()?;
    tokio::select! {
        exported = export(global, &command) => exported,
        () = interrupt.wait() => {
            let text = format!("interrupted: {} was not written", file.display());
            Err(Failure::new(Exit::Interrupted, text))
        }
    }
}

async fn export(global: &Global, command: &Export) -> CommandResult {
    let mut sink = Sink::open(command.file.clone())?;
    let cluster = connection::connect(global, &command.reach, command.freshness.node).await?;
    let consistency = command.freshness.consistency();
    let mut pages = Pages::with_prefix(command.prefix.clone().into());
    let mut leases = LeaseTtls::new(command.leases, consistency);
    let mut records = 0;
    let mut revision = Revision(0);
    while let Some(page) = pages.next(&cluster, consistency).await? {
        leases.fetch_missing(&cluster.client, &page.items).await?;
        let mut text = Vec::new();
        for item in &page.items {
            let pair = JsonPair {
                key: &item.key,
                value: &item.value,
                lease: leases.lease_of(item),
                export_records: (records == 0).then_some(page.count),
            };
            serde_json::to_writer(&mut text, &pair)
                .map_err(|error| Failure::failed(format!("cannot write JSON: {error}")))?;
            text.push(b'\n');
            records += 1;
        }
        sink.write(&text)?;
        revision = page.revision;
    }
    if records == 0 {
        // An export that has failed at once is empty, and must not look the same.
        sink.write(b"{\"export_records\":0}\n")?;
    }
    sink.finish()?;
    let noun = if records == 1 { "record" } else { "records" };
    output::note(format!("exported {records} {noun} at revision {revision}"));
    Ok(0)
}

/// Standard output, or a file that gets its final name when it is complete.
enum Sink {
    Stdout,
    File { file: NamedTempFile, path: PathBuf },
}

impl Sink {
    fn open(path: Option<PathBuf>) -> Result<Sink, Failure> {
        let Some(path) = path else { return Ok(Sink::Stdout) };
        Ok(Sink::File { file: save::temp_file_beside(&path)?, path })
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        match self {
            Sink::Stdout => output::write(bytes),
            Sink::File { file, path } => {
                file.as_file_mut().write_all(bytes).map_err(|error| write_failure(path, &error))
            }
        }
    }

    fn finish(self) -> Result<(), Failure> {
        let Sink::File { file, path } = self else { return Ok(()) };
        file.as_file().sync_all().map_err(|error| write_failure(&path, &error))?;
        save::persist(file, &path, true)
    }
}

fn write_failure(path: &std::path::Path, error: &std::io::Error) -> Failure {
    Failure::failed(format!("cannot write {}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::{MetadataExt, symlink};

    use super::*;

    #[test]
    fn an_export_is_private_and_does_not_follow_a_link() {
        let directory = tempfile::tempdir().unwrap();
        let [path, target] = ["all", "target"].map(|name| directory.path().join(name));
        fs::write(&target, "kept").unwrap();
        symlink(&target, &path).unwrap();
        Sink::open(Some(path.clone())).unwrap().finish().unwrap();
        assert_eq!(fs::symlink_metadata(path).unwrap().mode() & 0o777, 0o600);
        assert_eq!(fs::read_to_string(target).unwrap(), "kept");
    }

    #[test]
    fn an_export_touches_no_other_file() {
        let directory = tempfile::tempdir().unwrap();
        let [path, other] = ["all", "all.tmp"].map(|name| directory.path().join(name));
        fs::write(&other, "the user's").unwrap();
        drop(Sink::open(Some(path.clone())).unwrap());
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
        let mut sink = Sink::open(Some(path.clone())).unwrap();
        sink.write(b"records").unwrap();
        sink.finish().unwrap();
        assert_eq!(fs::read_to_string(path).unwrap(), "records");
        assert_eq!(fs::read_to_string(other).unwrap(), "the user's");
    }
}
