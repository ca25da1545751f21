//! `kvctl export`: writes JSON Lines.

mod leases;

use std::io::Write;
use std::path::PathBuf;

use tempfile::NamedTempFile;

use crate::common::connection::{self, ConnectOptions, ReadOptions};
use crate::common::job::{Job, Needs};
use crate::common::pages::Pages;
use crate::failure::{CommandResult, Failure};
use crate::keys::key_encoding::JsonPair;
use crate::storage::snapshot::save;
use crate::{Global, output};
use leases::LeaseTtls;

/// Write all records as JSON Lines in key order
///
/// Nodes with equal state produce identical exports, byte for byte. All records are as of one
/// revision, even if clients write meanwhile. An export that fails on standard output ends with a
/// line that `kvctl import` refuses.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl export > all.jsonl
  kvctl export --file all.jsonl --prefix users/
  kvctl export --node 3 --stale | sha256sum     one node's own state
  kvctl export --leases > all.jsonl             include the keys' leases

Each line: {\"key\": …, \"value\": …}, or key_b64 and value_b64 in base64, as `kvctl import` reads
it. With --leases, a key that is attached to a lease has two more fields: lease (its id) and
ttl_seconds (its remaining time; with --stale, as of its last checkpoint).")]
pub struct Export {
    /// File to write instead of standard output; it appears when complete, readable only by you
    #[arg(long, value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// Prefix of the keys to export
    #[arg(long, default_value = "", hide_default_value = true)]
    pub prefix: String,
    /// Include the leases of keys; `kvctl import` grants new ones for the remaining time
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
    let cluster = connection::connect(global, &command.reach, command.freshness.node).await?;
    let extension = command.file.as_ref().and_then(|file| file.extension());
    if extension.is_some_and(|extension| extension == "csv" || extension == "tsv") {
        output::warn("export writes JSON Lines, whatever the name of the file");
    }
    let mut sink = Sink::open(command.file)?;
    let mut pages = Pages::with_prefix(command.prefix.into_bytes().into());
    let mut text = Vec::new();
    let mut leases = LeaseTtls::default();
    let (mut records, mut leased, mut revision) = (0, 0, None);
    while let Some(page) = pages.next(&cluster, command.freshness.consistency()).await? {
        text.clear();
        if command.leases {
            leases.fetch_missing(&cluster, &page.items, command.freshness.consistency()).await?;
        }
        for item in &page.items {
            let pair =
                JsonPair { key: &item.key, value: &item.value, lease: leases.lease_of(item) };
            serde_json::to_writer(&mut text, &pair)
                .map_err(|error| Failure::failed(format!("cannot write JSON: {error}")))?;
            text.push(b'\n');
        }
        sink.write(&text)?;
        records += page.items.len();
        leased += page.items.iter().filter(|item| item.lease.0 != 0).count();
        revision = Some(page.revision);
    }
    sink.finish()?;
    if let Some(revision) = revision {
        let noun = if records == 1 { "record" } else { "records" };
        output::note(format!("exported {records} {noun} at revision {revision}"));
    }
    if leased > 0 && !command.leases {
        output::warn(format!(
            "leases are left out, so {leased} of the keys would not expire after an import; \
             --leases keeps them"
        ));
    }
    Ok(0)
}

/// Standard output, or a file that gets its final name when it is complete.
enum Sink {
    Stdout(IncompleteMark),
    File { file: NamedTempFile, path: PathBuf },
}

/// Ends the output of a failed export. The shell's file would otherwise pass for a backup.
#[derive(Default)]
struct IncompleteMark {
    is_needed: bool,
}

impl Drop for IncompleteMark {
    fn drop(&mut self) {
        if self.is_needed {
            // The export has already failed, perhaps because its reader has left.
            let _ = output::line("INCOMPLETE: this export failed before its last record");
        }
    }
}

impl Sink {
    fn open(path: Option<PathBuf>) -> Result<Sink, Failure> {
        let Some(path) = path else { return Ok(Sink::Stdout(IncompleteMark::default())) };
        Ok(Sink::File { file: save::temp_file_beside(&path)?, path })
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        match self {
            Sink::Stdout(mark) => {
                mark.is_needed = true;
                output::write(bytes)
            }
            Sink::File { file, path } => {
                file.as_file_mut().write_all(bytes).map_err(|error| write_failure(path, &error))
            }
        }
    }

    fn finish(self) -> Result<(), Failure> {
        let (file, path) = match self {
            Sink::File { file, path } => (file, path),
            Sink::Stdout(mut mark) => {
                mark.is_needed = false;
                return Ok(());
            }
        };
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
