//! `kvctl chaos wait`: waits until a fault of a named client has fired.

use std::time::Duration;

use crate::Global;
use crate::common::job::{Job, Needs};
use crate::common::units::parse_duration;
use crate::failure::{CommandResult, Exit, Failure};
use crate::output::{self, Format, Progress};
use kvraft_chaos::FaultId;
use kvraft_control::ControlError;
use kvraft_control::named_clients::wait_until_fired;

/// Wait until a fault of a named client has fired
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  id=$(kvctl chaos client lose-response worker-a -o name); ./worker & kvctl chaos wait $id
  kvctl chaos wait 7 --fired 3 --timeout 1m

Exit codes: 0 the fault has fired; 3 it has not fired in time; 4 it has ended without firing, or no
client has this fault.")]
pub struct Wait {
    /// ID of the fault
    #[arg(value_name = "ID", value_parser = super::heal::parse_id)]
    pub fault: FaultId,

    /// Number of times that the fault must have fired
    #[arg(long, default_value_t = 1, value_name = "N")]
    pub fired: u64,

    /// Also wait for its end, such as the commit of a held write
    #[arg(long)]
    pub ended: bool,

    /// Time limit
    #[arg(long, default_value = "30s", value_name = "TIME", value_parser = parse_duration)]
    pub timeout: Duration,
}

pub fn job(command: Wait) -> Job {
    Job::new(Needs::SUPERVISOR, command, run)
}

async fn run(global: &Global, Wait { fault, fired, ended, timeout }: Wait) -> CommandResult {
    let supervisor = global.cluster().supervisor().await?;
    let progress = Progress::spinner(format!("waiting for fault {fault}"));
    let parts = match wait_until_fired(&supervisor, fault, fired, ended, timeout).await {
        Err(ControlError::Refused(it)) => return Err(Failure::new(Exit::Violated, it.why)),
        other => other?,
    };
    drop(progress);
    match global.output {
        Format::Json => output::json(&serde_json::json!({ "client_faults": parts }))?,
        Format::Name => output::verbatim(fault.to_string())?,
        Format::Table => {
            parts.iter().try_for_each(|it| output::line(format!("fault {fault}: {it}")))?
        }
    }
    Ok(0)
}
