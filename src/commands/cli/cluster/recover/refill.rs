//! The end of a recovery that starts the survivor itself, and replaces the other voters.

use serde::Serialize;

use super::{ClusterRecoverOutput, Recover};
use crate::Global;
use crate::common::health;
use crate::failure::CommandResult;
use crate::output::{self, Format, format_ids};
use kvraft_handle::recovery::{Refill, finish_recovery};
use kvraft_supervisor::diagnosis::Diagnosis;
use kvraft_supervisor::recover::{RecoveryPlan, RecoveryResult};
use kvraft_types::NodeId;

/// JSON output of the command.
#[derive(Serialize)]
struct RefillOutput<'a> {
    #[serde(flatten)]
    recovery: ClusterRecoverOutput<'a>,
    added: Vec<NodeId>,
    commands: Vec<String>,
}

/// `done` is `None` in a dry run.
pub(super) async fn run(
    global: &Global,
    command: &Recover,
    plan: &RecoveryPlan,
    refill: &Refill<'_>,
    done: Option<RecoveryResult>,
) -> CommandResult {
    let backup = done.map(|done| done.backup);
    let mut added = Vec::new();
    let mut commands = Vec::new();
    if let Some(backup) = &backup {
        if global.output == Format::Table {
            output::line(format!("the survivor's data is backed up in {}", backup.display()))?;
        }
        if command.no_start {
            output::hint(finish_recovery(refill.nodes, &global.kvctl()));
        } else {
            let refilled = refill.run(command.timeout).await?;
            health::warn(global, &Diagnosis::of_health(&refilled.health));
            added = refilled.added;
            commands = refilled.commands;
        }
    }
    match global.output {
        Format::Json => {
            let recovery = ClusterRecoverOutput { plan, done: backup.is_some(), backup };
            output::json(&RefillOutput { recovery, added, commands })?;
        }
        Format::Name => output::verbatim(plan.chosen.to_string())?,
        Format::Table if command.dry_run || command.no_start => {}
        Format::Table => {
            let voters = [&plan.voters_after[..], &added].concat();
            output::line(format!("done: the voters are {}", format_ids(&voters)))?;
        }
    }
    Ok(0)
}
