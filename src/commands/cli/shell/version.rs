//! `kvctl version`: the version of this program.

use serde::Serialize;

use crate::Global;
use crate::common::job::{Job, Needs};
use crate::failure::CommandResult;
use kvraft_host::observe::build_info;

/// Print the version of kvctl
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl version
  kvctl version -o name                     only the number")]
pub struct Version {}

/// JSON output of the command.
#[derive(Serialize)]
struct VersionOutput {
    version: &'static str,
    build: &'static str,
    commit: &'static str,
}

pub fn job(command: Version) -> Job {
    Job::new(Needs::Anything, command, async |global, _| run(global))
}

fn run(global: &Global) -> CommandResult {
    let version = env!("CARGO_PKG_VERSION");
    let json =
        VersionOutput { version, build: build_info::profile(), commit: build_info::commit() };
    global.report(&json, version, format!("kvctl {}", build_info::long_version()))
}
