//! `kvctl alarm`: alarms that block writes.

use serde::Serialize;

use crate::Global;
use crate::common::confirmation::Confirmation;
use crate::common::etcd_connection::EtcdConnectOptions;
use crate::common::job::{Job, Needs};
use crate::failure::CommandResult;
use crate::output::{self, Format};
use kvraft_etcd_client::pb::{AlarmMember, AlarmType};
use kvraft_types::NodeId;

/// Subcommands of `kvctl alarm`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  kvctl alarm list
  kvctl alarm disarm                        after freeing space")]
pub enum Alarm {
    List(List),
    Disarm(Disarm),
}

/// List active alarms
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl alarm list")]
pub struct List {
    #[command(flatten)]
    pub reach: EtcdConnectOptions,
}

/// Clear all alarms
///
/// An alarm is raised again if its cause persists. If the quota is exhausted, first delete unneeded
/// keys, then discard old revisions (`kvctl compact`). etcd also needs `kvctl defrag --cluster`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl alarm disarm")]
pub struct Disarm {
    #[command(flatten)]
    pub confirmation: Confirmation,
    #[command(flatten)]
    pub reach: EtcdConnectOptions,
}

/// JSON output of the command.
#[derive(Serialize)]
struct AlarmOutput {
    alarms: Vec<AlarmRow>,
}

#[derive(Serialize)]
struct AlarmRow {
    node: NodeId,
    alarm: String,
}

pub fn job(command: Alarm) -> Job {
    Job::new(Needs::Nodes, command, run)
}

async fn run(global: &Global, command: Alarm) -> CommandResult {
    let (Alarm::List(List { reach }) | Alarm::Disarm(Disarm { reach, .. })) = &command;
    let disarm = matches!(command, Alarm::Disarm(_));
    let etcd = global.cluster().maintenance_client(reach.timeout).await?;
    let active = etcd.alarms().await?;
    if let Alarm::Disarm(Disarm { confirmation, .. }) = &command
        && active.iter().any(|it| it.alarm == AlarmType::Corrupt as i32)
    {
        let risk = "Without the alarm CORRUPT, a member with wrong data serves clients again.";
        confirmation.ask(global, risk).await?;
    }
    let mut alarms: Vec<AlarmRow> = Vec::new();
    for alarm in &active {
        if !disarm {
            alarms.push(alarm_row(alarm));
            continue;
        }
        alarms.extend(etcd.disarm(alarm).await?.iter().map(alarm_row));
    }
    let frees_writes = disarm && active.iter().any(|it| it.alarm == AlarmType::Nospace as i32);
    if frees_writes {
        warn_if_still_full(global).await;
    }
    match global.output {
        Format::Json => output::json(&AlarmOutput { alarms })?,
        Format::Name => alarms.iter().try_for_each(|it| output::verbatim(&it.alarm))?,
        Format::Table => {
            if alarms.is_empty() {
                output::note("no active alarms");
            }
            let what = if disarm { " cleared" } else { "" };
            alarms
                .iter()
                .try_for_each(|it| output::line(format!("node {}: {}{what}", it.node, it.alarm)))?;
        }
    }
    Ok(0)
}

/// etcd raises the alarm again only with the next put, so the operator would think it is over.
async fn warn_if_still_full(global: &Global) {
    let full = global.cluster().members_over_quota().await;
    if !full.is_empty() {
        let names = full.join(", ");
        output::warn(format!("{names}: the database is still full, so the alarm will return"));
        output::hint(global.cluster().space_remedy().await);
    }
}

fn alarm_row(alarm: &AlarmMember) -> AlarmRow {
    let name = match AlarmType::try_from(alarm.alarm) {
        Ok(kind) => kind.as_str_name().to_lowercase(),
        Err(_) => format!("alarm {}", alarm.alarm),
    };
    AlarmRow { node: NodeId(alarm.member_id), alarm: name }
}
