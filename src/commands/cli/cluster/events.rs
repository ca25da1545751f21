//! `kvctl cluster events`: prints the history of the cluster.

use std::time::Duration;

use serde::Serialize;

use crate::Global;
use crate::common::job::{Job, Needs};
use crate::common::time_range::TimeRange;
use crate::common::units::timestamp;
use crate::failure::{CommandResult, Failure};
use crate::output::{self, Format};
use kvraft_control::Event;

/// Maximum time for which the supervisor may hold a request if there are no new events.
const LONG_POLL_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum number of events per request.
const PAGE_SIZE: u32 = 500;
/// More events than a supervisor keeps.
const MAX_EVENTS: u32 = 10_000;

/// Show past events, such as starts, crashes, new leaders, faults and operator actions
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl cluster events
  kvctl cluster events -f               follow new events
  kvctl cluster events --since 14:05 --until 14:20
  kvctl cluster events -n 5 -o json")]
pub struct Events {
    /// Continue with new events until Ctrl-C
    #[arg(short, long)]
    pub follow: bool,
    #[command(flatten)]
    pub range: TimeRange,
    /// Number of most recent events to show [default: 50, or all with --since]
    #[arg(short = 'n', long, value_name = "N",
          value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_EVENTS)))]
    pub lines: Option<u32>,
}

/// JSON output of the command.
#[derive(Serialize)]
struct ClusterEventsOutput {
    events: Vec<Event>,
}

pub fn job(command: Events) -> Job {
    Job::new(Needs::SUPERVISOR, command, run)
}

async fn run(global: &Global, command: Events) -> CommandResult {
    command.range.check().map_err(Failure::usage)?;
    if global.remote.replaces_local_cluster() && !command.follow {
        let logs = global.command("cluster logs");
        output::note(format!("events begin with this command; for earlier ones: {logs}"));
    }
    let supervisor = global.cluster().supervisor().await?;
    let range = command.range;
    let limit = command.lines.unwrap_or(if range.since.is_some() { MAX_EVENTS } else { 50 });
    let searched = if range.until.is_some() { MAX_EVENTS } else { limit };
    let mut events = supervisor.events(0, searched, Duration::ZERO).await?;
    let mut last = events.last().map_or(0, |event| event.sequence);
    if let Some(first) = events.first().filter(|first| first.sequence > 1 && searched == MAX_EVENTS)
        && range.since.or(range.until).is_some_and(|time| time < first.time_millis)
    {
        output::warn(format!("the oldest known event is from {}", timestamp(first.time_millis)));
    }
    events.retain(|event| range.contains(event.time_millis));
    events.drain(..events.len().saturating_sub(limit as usize));
    if global.output == Format::Json && !command.follow {
        output::json(&ClusterEventsOutput { events })?;
        return Ok(0);
    }
    events.iter().try_for_each(|event| print(global, event))?;
    if !command.follow {
        return Ok(0);
    }
    loop {
        for event in supervisor.events(last, PAGE_SIZE, LONG_POLL_TIMEOUT).await? {
            print(global, &event)?;
            last = last.max(event.sequence);
        }
    }
}

fn print(global: &Global, event: &Event) -> Result<(), Failure> {
    match global.output {
        Format::Json => output::json_line(event),
        Format::Name => output::verbatim(event.kind.to_string()),
        Format::Table => {
            let node = event.node.map_or_else(|| "-".to_owned(), |node| format!("node {node}"));
            let time = timestamp(event.time_millis);
            let (kind, detail) = (&event.kind, &event.detail);
            output::line(format!("{time}  {node:<8} {kind:<22} {detail}").trim_end())
        }
    }
}
