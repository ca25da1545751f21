//! `kvctl cluster logs`: merges the logs of the nodes and their supervisor.
//!
//! Each program writes and rotates its own log file. Each event is a line of text or a JSON object,
//! and begins with the time. This module reads the files, merges them by time and marks each line
//! with its source. It reads them from their directories, so it also works if nothing runs.

pub mod line;
pub mod merge;
mod tail;

use std::time::Duration;

use tokio::time::sleep;
use tracing::Level;

use self::line::LogLine;
use self::merge::LogMerger;
use self::tail::Tail;
use crate::Global;
use crate::common::connection;
use crate::common::job::{Job, Needs};
use crate::common::time_range::TimeRange;
use crate::failure::{CommandResult, Failure};
use crate::output::{self, Format};
use kvraft_config::ClusterDirectory;
use kvraft_text::units::timestamp;
use kvraft_types::NodeId;

/// Interval between reads of the files with `-f`.
pub const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Number of reads between searches for the files of new members.
const POLLS_PER_RESCAN: u32 = 10;

/// Show the logs of the nodes and their supervisor, merged by time
///
/// Each line names its source (`s` is the supervisor). A line of a node also contains the node's
/// term and commit index. The output has the same form for text and JSON logs.
///
/// For a standalone cluster, --ssh reads the journal of the unit kvraft on each host, and --exec
/// with kubectl the log of each pod. Each line then names its host. Nodes may be down.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl cluster logs
  kvctl cluster logs --node 3 -n 100
  kvctl cluster logs --since 5m
  kvctl cluster logs --since 14:05 --until 14:06:30
  kvctl cluster logs -f                 follow new lines until Ctrl-C
  kvctl cluster logs -f --level warn    only warnings and errors
  kvctl cluster up --log-format json    log one JSON object per line, for other programs
  kvctl cluster logs --ssh h1,h2,h3     a standalone cluster")]
pub struct Logs {
    /// Continue with new lines until Ctrl-C
    #[arg(short, long)]
    pub follow: bool,
    /// Node whose log to show [default: all nodes and the supervisor]
    #[arg(long, value_name = "ID", value_parser = connection::parse_node)]
    pub node: Option<NodeId>,
    /// Minimum severity of the lines to show
    #[arg(long, value_name = "error|warn|info|debug|trace", default_value = "trace",
          hide_default_value = true, value_parser = parse_level)]
    pub level: Level,
    #[command(flatten)]
    pub range: TimeRange,
    /// Number of most recent lines to show [default: 50, or 20000 with --since]
    #[arg(short = 'n', long, value_name = "N",
          value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    lines: Option<u32>,
}

impl Logs {
    pub(crate) fn line_limit(&self) -> u32 {
        self.lines.unwrap_or(if self.range.since.is_some() { 20_000 } else { 50 })
    }

    /// Returns the lines to show first, among those that are sorted by time.
    pub(crate) fn newest<'l>(&self, lines: &'l [LogLine]) -> &'l [LogLine] {
        // A line has microseconds, which sort before the `Z` of the same millisecond.
        let after = |millis| lines.partition_point(|line| line.time < timestamp(millis));
        let before = |millis: u64| after(millis.saturating_sub(1));
        let end = self.range.until.map_or(lines.len(), after);
        let too_many = end.saturating_sub(self.line_limit() as usize);
        &lines[self.range.since.map_or(0, before).clamp(too_many, end)..end]
    }
}

fn parse_level(text: &str) -> Result<Level, String> {
    text.parse().map_err(|_| format!("`{text}` is not one of error, warn, info, debug, trace"))
}

pub fn job(command: Logs) -> Job {
    Job::new(Needs::NodeFiles, command, run)
}

async fn run(global: &Global, command: Logs) -> CommandResult {
    command.range.check().map_err(Failure::usage)?;
    let directory = global.cluster().directory()?;
    let mut files = LogFiles::default();
    files.update(global, &directory, command.node)?;
    if let (true, Some(node)) = (files.0.is_empty(), command.node) {
        return Err(Failure::usage(format!("there is no node {node}")));
    }
    let mut merge = LogMerger::default();
    merge.add_pass(files.read_new_lines(command.level).await?);
    let newest = command.newest(&merge.finish()).to_vec();
    if !command.follow {
        newest.iter().try_for_each(|line| print(global, line))?;
        return Ok(0);
    }
    let mut merge = LogMerger::default();
    merge.add_pass(newest);
    for poll in 1_u32.. {
        sleep(POLL_INTERVAL).await;
        if poll.is_multiple_of(POLLS_PER_RESCAN) {
            files.update(global, &directory, command.node)?;
        }
        let lines = merge.add_pass(files.read_new_lines(command.level).await?);
        lines.iter().try_for_each(|line| print(global, line))?;
    }
    Ok(0)
}

/// Log files with their read positions.
#[derive(Default)]
struct LogFiles(Vec<Tail>);

impl LogFiles {
    /// Adds files that are new. If `only` is set, adds only the file of that node.
    fn update(
        &mut self,
        global: &Global,
        directory: &ClusterDirectory,
        only: Option<NodeId>,
    ) -> Result<(), Failure> {
        let nodes = global.cluster().configurations()?.into_iter().map(|it| it.node);
        let nodes = nodes.map(|node| (Some(node), directory.node(node).log_file()));
        let all = nodes.chain([(None, directory.supervisor_log())]);
        for (source, path) in all.filter(|(source, _)| only.is_none() || *source == only) {
            if !self.0.iter().any(|file| file.source == source) {
                self.0.push(Tail::new(source, path));
            }
        }
        Ok(())
    }

    /// Reads the lines written since the last call that are severe enough.
    async fn read_new_lines(&mut self, level: Level) -> Result<Vec<LogLine>, Failure> {
        let mut lines = Vec::new();
        for file in &mut self.0 {
            lines.extend(file.read_new_lines().await?);
        }
        lines.retain(|line| line.is_at_least(level));
        Ok(lines)
    }
}

pub fn print(global: &Global, line: &LogLine) -> Result<(), Failure> {
    match global.output {
        Format::Json => output::json_line(line),
        Format::Table | Format::Name => output::styled_line(line.render()),
    }
}
