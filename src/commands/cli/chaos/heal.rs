//! `kvctl chaos heal`: ends faults.

use std::time::Duration;

use crate::Global;
use crate::common::job::{Job, Needs};
use crate::common::units::short_duration;
use crate::failure::{CommandResult, Failure};
use crate::output::{self, Format};
use kvraft_chaos::FaultId;

/// End the given faults, or all faults
///
/// Ending all faults also resumes the nodes that `node pause` has stopped.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl chaos heal
  kvctl chaos heal 3 4

The summary is based on the nodes' last reports, which may be 250 ms old.")]
pub struct Heal {
    /// IDs of the faults, as shown by `chaos status` [default: all]
    #[arg(value_name = "ID", value_parser = parse_id)]
    pub faults: Vec<FaultId>,
}

pub(super) fn parse_id(text: &str) -> Result<FaultId, String> {
    text.parse().map(FaultId).map_err(|_| "expected the numeric ID of a fault".to_owned())
}

pub fn job(command: Heal) -> Job {
    Job::new(Needs::SUPERVISOR, command, run)
}

async fn run(global: &Global, command: Heal) -> CommandResult {
    let supervisor = global.cluster().supervisor().await?;
    let next = format!("list the active faults: {}", global.command("chaos status"));
    let healed = match command.faults.is_empty() {
        true => supervisor.heal_all().await,
        false => supervisor.heal(&command.faults).await,
    };
    let receipt = healed.map_err(|error| Failure::from(error).unrelated_to_quorum().next(next))?;
    super::inject::warn(&None, &receipt.unheard);
    match global.output {
        Format::Json => output::json(&receipt)?,
        Format::Name => {
            for healed in &receipt.healed {
                output::line(healed.id.to_string())?;
            }
        }
        Format::Table if receipt.healed.is_empty() && receipt.resumed.is_empty() => {
            output::line("no fault was active")?;
        }
        Format::Table => {
            let status = supervisor.status().await;
            let model = status.map(|it| it.consensus()).unwrap_or_default().fault_model();
            for healed in &receipt.healed {
                let lasted = short_duration(Duration::from_millis(healed.lasted_millis));
                let id = healed.id;
                let what = &healed.what;
                output::line(format!("healed fault {id}: {what} (active for {lasted})"))?;
                output::line(format!("  meanwhile: {}", healed.describe(model)))?;
            }
            for node in &receipt.resumed {
                output::line(format!("resumed node {node}, which had been paused"))?;
            }
        }
    }
    Ok(0)
}
