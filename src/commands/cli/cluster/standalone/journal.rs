//! The log of a standalone node, which systemd's journal or Kubernetes keeps.
//!
//! Both put the time of arrival before each line. It orders the lines that have no time of their
//! own: systemd's reports of exits and restarts, and the reason why a node refused to start.

use super::hosts::Host;
use super::shell::{HostCommand, Shell};
use crate::cluster::logs::line::LogLine;

/// Length of a time up to its microseconds, as in `2026-11-23T10:00:01.000000`.
const TIME_LENGTH: usize = 26;

/// Reader of one host's log.
pub struct Journal<'a> {
    shell: &'a Shell,
    host: &'a Host,
    /// Time at which the last parsed line arrived in the log, in the form of [`LogLine::time`].
    pub arrival: String,
}

impl<'a> Journal<'a> {
    pub fn new(shell: &'a Shell, host: &'a Host) -> Journal<'a> {
        Journal { shell, host, arrival: String::new() }
    }

    /// Returns the command that prints the last `lines` lines, and with `follow` all later ones.
    pub fn command(&self, lines: u32, follow: bool) -> HostCommand {
        let follow = follow.then_some("--follow");
        let tail = format!("--tail={lines}");
        let kubectl: Vec<_> = ["--timestamps", &tail].into_iter().chain(follow).collect();
        self.shell.kubectl(self.host, "logs", &kubectl).unwrap_or_else(|| {
            let lines = format!("--lines={lines}");
            let format = ["--output=short-iso-precise", "--utc", "--quiet", "--all", "--no-pager"];
            let words = ["journalctl", "--unit=kvraft", &lines].into_iter().chain(format);
            self.shell.command(self.host, &words.chain(follow).collect::<Vec<_>>())
        })
    }

    /// Parses the next line of that command's output.
    pub fn parse(&mut self, text: &str) -> LogLine {
        let mut message = text;
        if let Some((time, rest)) = split_time(text) {
            self.arrival = time;
            // The journal names the host and the process next.
            let after_process = rest.split_once(": ").filter(|_| !self.shell.is_kubectl());
            message = after_process.map_or(rest, |(_, message)| message);
        }
        let host = Some(self.host.name().to_owned());
        let defaults = LogLine { time: self.arrival.clone(), host, ..LogLine::default() };
        LogLine::parse(self.host.node, message, &defaults)
    }
}

/// Splits a line into its time in UTC and the rest.
fn split_time(line: &str) -> Option<(String, &str)> {
    let (stamp, rest) = line.split_once(' ').unwrap_or((line, ""));
    let time = ["Z", "+0000", "+00:00"].iter().find_map(|zone| stamp.strip_suffix(zone))?;
    let time = time.get(..TIME_LENGTH).filter(|time| time.as_bytes()[10] == b'T')?;
    Some((format!("{time}Z"), rest))
}
