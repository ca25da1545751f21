//! `kvctl cluster logs`: merges the [journals](Journal) of the hosts.

use std::cell::RefCell;

use futures::future::join_all;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tracing::Level;

use super::hosts::Hosts;
use super::journal::Journal;
use super::shell::Shell;
use crate::Global;
use crate::cluster::logs::line::LogLine;
use crate::cluster::logs::merge::LogMerger;
use crate::cluster::logs::{Logs, POLL_INTERVAL, print};
use crate::failure::{CommandResult, Failure};
use crate::output::{self, Progress};

/// Number of lines of each host that are searched for those of a `--level` or an `--until`.
const SEARCHED_LINES: u32 = 20_000;

/// Number of old lines with which `--follow` begins. They close the gap after the first read.
const OVERLAP_LINES: u32 = 1_000;

/// Length at which a followed line is split.
const MAX_LINE_BYTES: u64 = 1 << 20;

pub async fn run(global: &Global, shell: &Shell, hosts: &Hosts, command: &Logs) -> CommandResult {
    command.range.check().map_err(Failure::usage)?;
    let hosts = hosts.select(command.node)?;
    let count = match command.level {
        Level::TRACE if command.range.until.is_none() => command.line_limit(),
        _ => command.line_limit().max(SEARCHED_LINES),
    };
    let progress = Progress::spinner("reading the hosts' logs");
    let results = join_all(hosts.iter().map(|it| read(Journal::new(shell, it), count))).await;
    drop(progress);
    let mut journals = Vec::new();
    let mut all = Vec::new();
    for result in results {
        match result {
            Ok((journal, lines)) => {
                journals.push(journal);
                all.extend(lines.into_iter().filter(|line| line.is_at_least(command.level)));
            }
            Err(failure) => output::warn(failure.message),
        }
    }
    if journals.is_empty() {
        return Err(Failure::failed("no host gave its log").next(
            "this command reads the unit kvraft as root, or a pod; for other setups, look where \
             kvnode's standard error goes",
        ));
    }
    all.sort_by(|one, other| one.time.cmp(&other.time));
    command.newest(&all).iter().try_for_each(|line| print(global, line))?;
    match command.follow {
        true => follow(global, journals, command.level).await,
        false => Ok(0),
    }
}

async fn read(
    mut journal: Journal<'_>,
    count: u32,
) -> Result<(Journal<'_>, Vec<LogLine>), Failure> {
    let command = journal.command(count, false);
    let text = command.output_in_time(&[0]).await?.output;
    if text.is_empty() {
        // journalctl does the same for a user who may not read the journal.
        return Err(command.failure("it printed nothing"));
    }
    let lines = text.lines().map(|text| journal.parse(text)).collect();
    Ok((journal, lines))
}

/// Prints new lines until every host's command has ended.
async fn follow(global: &Global, journals: Vec<Journal<'_>>, level: Level) -> CommandResult {
    let arrived = RefCell::new(Vec::new());
    let followers = journals.into_iter().map(async |journal| {
        if let Err(failure) = collect(journal, level, &arrived).await {
            output::warn(failure.message);
        }
    });
    let mut followers = std::pin::pin!(join_all(followers));
    let mut merge = LogMerger::default();
    let mut passes = tokio::time::interval(POLL_INTERVAL);
    loop {
        tokio::select! {
            _ = &mut followers => break,
            _ = passes.tick() => {
                merge.add_pass(arrived.take()).iter().try_for_each(|line| print(global, line))?;
            }
        }
    }
    let complete = merge.add_pass(arrived.take());
    complete.iter().chain(&merge.finish()).try_for_each(|line| print(global, line))?;
    Err(Failure::failed("no host sends its log any more"))
}

/// Adds the lines after those that `journal` has parsed to `arrived`, until its command ends.
async fn collect(
    mut journal: Journal<'_>,
    level: Level,
    arrived: &RefCell<Vec<LogLine>>,
) -> Result<(), Failure> {
    let shown_until = journal.arrival.clone();
    let command = journal.command(OVERLAP_LINES, true);
    let (child, pipe) = command.spawn()?;
    let mut pipe = BufReader::new(pipe);
    let read = async {
        loop {
            let mut bytes = Vec::new();
            let read = (&mut pipe).take(MAX_LINE_BYTES).read_until(b'\n', &mut bytes).await;
            if read.map_err(|error| command.failure(error))? == 0 {
                return Ok::<_, Failure>(());
            }
            let line = journal.parse(String::from_utf8_lossy(&bytes).trim_end_matches('\n'));
            if journal.arrival > shown_until && line.is_at_least(level) {
                arrived.borrow_mut().push(line);
            }
        }
    };
    futures::try_join!(read, command.finish(child, &[0]))?;
    output::warn(format!("`{command}` has ended"));
    Ok(())
}
