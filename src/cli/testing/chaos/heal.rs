//! `kvctl chaos heal`: ends faults.

use std::time::Duration;

use crate::Global;
use crate::common::units::short_duration;
use crate::failure::{CommandResult, Failure};
use crate::output::{self, Format};

pub async fn run(global: &Global, command: super::Heal) -> CommandResult {
    let supervisor = global.cluster().supervisor().await?;
    let next = format!("list the active faults: {}", global.command("chaos status"));
    let healed = match command.faults.is_empty() {
        true => supervisor.heal_all().await,
        false => supervisor.heal(&command.faults).await,
    };
    let receipt = healed.map_err(|error| Failure::from(error).unrelated_to_quorum().next(next))?;
    for node in &receipt.unheard {
        output::warn(format!("node {node} does not answer; it will get the change when it does"));
    }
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
