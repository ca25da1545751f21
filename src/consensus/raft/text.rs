//! Text descriptions of Raft's messages.

use super::{AppendResult, Message, RecoveryAnswer, SnapshotResult};
use kvraft_core_api::printer::Printer;
use kvraft_types::Term;

impl Message {
    /// Describes a message from one Raft core to another.
    #[doc(hidden)]
    pub fn describe(&self, printer: Printer) -> String {
        match self {
            Message::PreVote { next_term, last_log_index, last_log_term } => {
                format!("PreVote for term {next_term}, last {last_log_index}/{last_log_term}")
            }
            Message::PreVoteReply { term, next_term, granted } => {
                let said = if *granted { "granted" } else { "denied" };
                format!("pre-vote for term {next_term} {said} in term {term}")
            }
            Message::RequestVote { term, last_log_index, last_log_term, transfer } => {
                let transfer = if *transfer { ", on request" } else { "" };
                format!("RequestVote term {term}, last {last_log_index}/{last_log_term}{transfer}")
            }
            Message::RequestVoteReply { term, granted } => {
                format!("vote {} in term {term}", if *granted { "granted" } else { "denied" })
            }
            Message::AppendEntries {
                term,
                prev_log_index,
                prev_log_term,
                entries,
                leader_commit,
                round,
            } => {
                let entries: Vec<_> = entries.iter().map(|entry| printer.entry(entry)).collect();
                let after = format!("after {prev_log_index}/{prev_log_term}");
                let mut line =
                    format!("AppendEntries term {term}, {after} [{}]", entries.join(", "));
                if printer.shows_progress {
                    line += &format!(", commit {leader_commit}");
                }
                line + &describe_round(printer, *round)
            }
            Message::AppendEntriesReply { term, round, result } => {
                describe_append_reply(printer, *term, *round, result)
            }
            Message::InstallSnapshot {
                term,
                snapshot_index,
                snapshot_term,
                offset,
                data,
                done,
            } => {
                let end = if *done { ", the end" } else { "" };
                let bytes = format!("bytes {offset} to {}{end}", offset + data.len() as u64);
                format!("InstallSnapshot {snapshot_index}/{snapshot_term} term {term}, {bytes}")
            }
            Message::InstallSnapshotReply { term, snapshot_index, result } => match result {
                SnapshotResult::Received { bytes } => {
                    format!("has {bytes} bytes of snapshot {snapshot_index} in term {term}")
                }
                SnapshotResult::Installed => format!("has all of {snapshot_index} in term {term}"),
            },
            Message::TimeoutNow { term } => format!("TimeoutNow term {term}"),
            Message::ReadIndex { term, context } => {
                format!("ReadIndex question {} in term {term}", context.counter)
            }
            Message::ReadIndexReply { term, context, at } => {
                format!("ReadIndex question {}: {at} in term {term}", context.counter)
            }
            Message::Ping(ping) => format!("ping of {:?}", ping.sent.0),
            Message::PingReply { ping, sync } => {
                format!("answer to the ping of {:?}, sync {sync:?}", ping.sent.0)
            }
            Message::Report(report) => {
                let commit = report.commit.map_or("impossible".into(), |time| format!("{time:?}"));
                let disk = report.disk.map_or("full".into(), |time| format!("{time:?}"));
                format!("report: commit {commit}, disk {disk}")
            }
            Message::RecoveryQuestion { .. } => "question of a recovering server".to_owned(),
            Message::RecoveryAnswer { answer: RecoveryAnswer { term, last, .. }, .. } => {
                format!("answer for a recovery: term {term}, last {}/{}", last.1, last.0)
            }
            Message::Reminder { entry: (term, index), .. } => {
                format!("reminder that {index}/{term} was acknowledged")
            }
        }
    }
}

fn describe_append_reply(
    printer: Printer,
    term: Term,
    round: u64,
    result: &AppendResult,
) -> String {
    let round = describe_round(printer, round);
    match result {
        AppendResult::Stale => format!("stale: it is term {term}"),
        AppendResult::Matched(index) => format!("matched {index} in term {term}{round}"),
        AppendResult::Conflict { rejected, term: theirs, index } => {
            let found = match theirs {
                Term(0) => format!("log ends before {index}"),
                _ => format!("term {theirs} there since {index}"),
            };
            format!("conflict at {rejected} in term {term}: {found}{round}")
        }
    }
}

fn describe_round(printer: Printer, round: u64) -> String {
    if printer.shows_progress && round > 0 { format!(", round {round}") } else { String::new() }
}
