//! `kvctl snapshot inspect`: verifies a snapshot file and shows its contents.

use std::path::PathBuf;

use serde::Serialize;

use super::source::{Decryption, Source};
use crate::Global;
use crate::failure::CommandResult;
use crate::output::{self, Format, format_ids};
use kvraft_supervisor::backup::{self, BackupInfo};

/// Verify a snapshot file and show its contents
///
/// Verifies every checksum, builds the state in memory and computes its hash. Accepts saved
/// snapshots and the `.snap` files in a node's log directory.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl snapshot inspect backup.snap
  kvctl snapshot inspect backup.snap -o json | jq .revision

JSON fields: schema_version, file, bytes, format_version, cluster, index, term, voters, learners,
revision, keys, sessions, state_hash")]
pub struct Inspect {
    /// Snapshot to inspect
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    #[command(flatten)]
    pub decryption: Decryption,
}

/// JSON output of the command.
#[derive(Serialize)]
struct SnapshotInspectOutput<'a> {
    file: &'a std::path::Path,
    #[serde(flatten)]
    facts: &'a BackupInfo,
}

pub fn run(global: &Global, command: &Inspect) -> CommandResult {
    let facts = Source::open(&command.file, &command.decryption)?.read(backup::inspect)?;
    match global.output {
        Format::Json => {
            output::json(&SnapshotInspectOutput { file: &command.file, facts: &facts })?
        }
        Format::Name => output::line(command.file.display().to_string())?,
        Format::Table => print(&facts)?,
    }
    Ok(0)
}

fn print(facts: &BackupInfo) -> Result<(), crate::failure::Failure> {
    output::line(super::describe(facts))?;
    output::line(format!("cluster     {}", facts.cluster))?;
    output::line(format!("voters      {}", format_ids(&facts.voters)))?;
    output::line(format!("learners    {}", format_ids(&facts.learners)))?;
    output::line(format!("sessions    {}", facts.sessions))?;
    output::line(format!("state hash  {}", facts.state_hash))?;
    output::line(format!("format      {}; all checksums match", facts.format_version))
}
