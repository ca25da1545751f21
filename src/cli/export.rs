//! `kvctl export`: writes JSON Lines.

mod leases;

use std::fs::File;
use std::io::Write;
use std::path::PathBuf;

use super::Global;
use super::bytes::JsonPair;
use super::failure::{Failure, Outcome};
use super::output;
use super::reach::{self, Freshness, Reach};
use super::scan::Pages;
use leases::Leases;

/// Write all records as JSON Lines in key order
///
/// Nodes with equal state produce identical exports, byte for byte. A large store is read page by
/// page. For the state at a single point in time, export while no client writes.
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
    /// File to write instead of standard output; it appears only when it is complete
    #[arg(long, value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// Prefix of the keys to export
    #[arg(long, default_value = "", hide_default_value = true)]
    pub prefix: String,
    /// Include the leases of keys; `kvctl import` grants new ones for the remaining time
    #[arg(long)]
    pub leases: bool,
    #[command(flatten)]
    pub freshness: Freshness,
    #[command(flatten)]
    pub reach: Reach,
}

pub async fn run(global: &Global, command: Export) -> Outcome {
    let cluster = reach::connect(global, &command.reach, command.freshness.node).await?;
    let mut sink = Sink::open(command.file)?;
    let mut pages = Pages::of_prefix(command.prefix.into_bytes().into());
    let mut text = Vec::new();
    let mut leases = Leases::default();
    let (mut records, mut leased, mut revision) = (0, 0, None);
    while let Some(page) = pages.next(&cluster, command.freshness.consistency()).await? {
        text.clear();
        if command.leases {
            leases.learn(&cluster, &page.items, command.freshness.consistency()).await?;
        }
        for item in &page.items {
            let pair = JsonPair { key: &item.key, value: &item.value, lease: leases.of(item) };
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
    Stdout,
    File { file: File, temporary: PathBuf, path: PathBuf, complete: bool },
}

impl Sink {
    fn open(path: Option<PathBuf>) -> Result<Sink, Failure> {
        let Some(path) = path else { return Ok(Sink::Stdout) };
        let mut temporary = path.clone().into_os_string();
        temporary.push(".tmp");
        let temporary = PathBuf::from(temporary);
        let file = File::create(&temporary).map_err(|error| cannot(&temporary, &error))?;
        Ok(Sink::File { file, temporary, path, complete: false })
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        match self {
            Sink::Stdout => output::write(bytes),
            Sink::File { file, temporary, .. } => {
                file.write_all(bytes).map_err(|error| cannot(temporary, &error))
            }
        }
    }

    fn finish(mut self) -> Result<(), Failure> {
        if let Sink::File { file, temporary, path, complete } = &mut self {
            file.sync_all().map_err(|error| cannot(temporary, &error))?;
            std::fs::rename(&*temporary, &*path).map_err(|error| cannot(path, &error))?;
            *complete = true;
        }
        Ok(())
    }
}

impl Drop for Sink {
    fn drop(&mut self) {
        if let Sink::File { temporary, complete: false, .. } = self {
            // Remove the incomplete export. If that fails, its suffix marks it as temporary.
            let _ = std::fs::remove_file(temporary);
        }
    }
}

fn cannot(path: &std::path::Path, error: &std::io::Error) -> Failure {
    Failure::failed(format!("cannot write {}: {error}", path.display()))
}
