//! `kvctl compact`: discards old revisions.

use std::time::Duration;

use serde::Serialize;

use crate::Global;
use crate::common::confirmation::Confirmation;
use crate::common::connection::{self, ConnectOptions};
use crate::common::job::{Job, Needs};
use crate::failure::CommandResult;
use crate::output::{self, Progress};
use kvraft_kv::protocol::Consistency;
use kvraft_kv::{Operation, Query, Refusal};
use kvraft_types::Revision;

/// Longest wait for etcd's members to carry out a compaction that has been committed.
const REMOVAL_TIMEOUT: Duration = Duration::from_mins(10);

/// Discard all revisions before a given one; they can then be neither read nor watched
///
/// The state at the given revision is kept. Without a revision, only the current state is kept. The
/// cluster also compacts by itself: `history` in cluster.toml sets how much is kept.
///
/// On etcd, the command waits until each endpoint has removed the revisions from its file, as
/// `etcdctl compact --physical` does for one member.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl compact                             discard all history
  kvctl compact 1000                        discard history before revision 1000")]
pub struct Compact {
    /// First revision to keep [default: the newest]
    #[arg(value_name = "REV")]
    pub revision: Option<u64>,
    #[command(flatten)]
    pub confirmation: Confirmation,
    #[command(flatten)]
    pub reach: ConnectOptions,
}

/// JSON output of the command.
#[derive(Serialize)]
struct CompactOutput {
    compacted: Revision,
    revision: Revision,
}

pub fn job(command: Compact) -> Job {
    Job::new(Needs::Nodes, command, run).destructive(true)
}

async fn run(global: &Global, command: Compact) -> CommandResult {
    let cluster = connection::connect(global, &command.reach, None).await?;
    let risk = "A compaction discards history for good, and ends watches that still need it.";
    command.confirmation.ask(global, risk).await?;
    let newest = || cluster.client.query(&Query::Revision, Consistency::Linearizable);
    let compacted = match command.revision {
        Some(revision) => Revision(revision),
        None => newest().await?.0.revision,
    };
    let revision = match cluster.client.write(Operation::Compact { revision: compacted }).await {
        Ok(outcome) => outcome.revision,
        // Nothing was written since the last compaction.
        Err(error) if command.revision.is_none() && error.refusal() == Some(Refusal::Compacted) => {
            compacted
        }
        Err(error) => return Err(error.into()),
    };
    let progress = Progress::spinner("removing the old revisions from the members' files");
    let has_finished = cluster.client.finish_compaction(REMOVAL_TIMEOUT).await;
    drop(progress);
    if !has_finished {
        output::warn("a member is still removing the old revisions from its file");
    }
    let text = format!("ok, compacted history before revision {compacted}");
    global.report(&CompactOutput { compacted, revision }, compacted, text)
}
