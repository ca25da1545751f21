//! `kvctl chaos status`: lists active faults.

use std::time::Duration;

use serde::Serialize;

use crate::Global;
use crate::common::job::{Job, Needs};
use crate::common::units::{short_duration, since, unix_millis};
use crate::failure::CommandResult;
use crate::output::{self, Format, Table};
use kvraft_chaos::Fault;
use kvraft_control::named_clients::{self, ClientsStatus};
use kvraft_supervisor::diagnosis::unlisted_faults;

/// Show active faults: their start, their end and their origin
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl chaos status
  kvctl chaos status -o json | jq '.faults[].id'")]
pub struct Status {}

/// JSON output of the command.
#[derive(Serialize)]
struct FaultListJson {
    faults: Vec<Fault>,
    #[serde(flatten)]
    named: ClientsStatus,
}

/// Number of ended faults of clients that the table is followed by.
const MAX_ENDED: usize = 5;

pub fn job(command: Status) -> Job {
    Job::new(Needs::SUPERVISOR, command, async |global, _| run(global).await)
}

async fn run(global: &Global) -> CommandResult {
    let supervisor = global.cluster().supervisor().await?;
    let faults = supervisor.faults().await?;
    let named = named_clients::status(&supervisor).await?;
    let (active, ended): (Vec<_>, Vec<_>) =
        named.client_faults.iter().partition(|it| it.ended_millis.is_none());
    let of_nodes = faults.iter().map(|it| {
        (it.id, it.to_string(), it.links.len(), it.since_millis, it.until_millis, &it.by)
    });
    let of_clients = active
        .iter()
        .map(|it| (it.id, it.to_string(), 0, it.since_millis, it.until_millis, &it.by));
    let mut rows: Vec<_> = of_nodes.chain(of_clients).collect();
    rows.sort_by_key(|row| row.0);
    let unlisted = match global.cluster().hosts() {
        Some(_) => unlisted_faults(&supervisor.status().await?),
        None => None,
    };
    unlisted.into_iter().for_each(output::warn);
    match global.output {
        Format::Json => return output::json(&FaultListJson { faults, named }).map(|()| 0),
        Format::Name => {
            rows.dedup_by_key(|row| row.0);
            return rows.iter().try_for_each(|row| output::line(row.0.to_string())).map(|()| 0);
        }
        Format::Table if unlisted.is_some() => {}
        Format::Table if rows.is_empty() => output::line("no fault is active")?,
        Format::Table => {
            let mut table = Table::new(&["id", "fault", "links", "since", "ends in", "by"])
                .optional(&["by", "links", "since"]);
            for (id, what, links, since_millis, until_millis, by) in rows {
                let left = match until_millis.map(|until| until.saturating_sub(unix_millis())) {
                    Some(millis) => short_duration(Duration::from_millis(millis)),
                    None if active.iter().any(|it| it.id == id && it.spec.count.is_some()) => {
                        "when fired".to_owned()
                    }
                    None => "when healed".to_owned(),
                };
                let links = if links == 0 { "-".to_owned() } else { links.to_string() };
                let since = format!("{} ago", short_duration(since(since_millis)));
                table.add_row([id.to_string(), what, links, since, left, by.clone()]);
            }
            table.print()?;
        }
    }
    for fault in &ended[ended.len().saturating_sub(MAX_ENDED)..] {
        output::line(format!("ended: fault {}: {fault}", fault.id))?;
    }
    Ok(0)
}
