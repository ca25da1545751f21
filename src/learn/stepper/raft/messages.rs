//! Raft's messages in words.

use kvraft_consensus::raft::{AppendResult, Message, RecoveryAnswer, SnapshotResult};
use kvraft_types::{LogIndex, Term};

use crate::stepper::entry_text::content;
use crate::stepper::frame::entry_range;

/// Number of a message's entries whose content is shown.
const SHOWN_ENTRIES: usize = 3;

/// Returns a short name, for an arrow in a diagram.
pub fn label(message: &Message) -> String {
    let name = match message {
        Message::PreVote { .. } => "PreVote",
        Message::PreVoteReply { granted: true, .. } => "would vote",
        Message::PreVoteReply { .. } => "would not vote",
        Message::RequestVote { .. } => "RequestVote",
        Message::RequestVoteReply { granted: true, .. } => "vote granted",
        Message::RequestVoteReply { .. } => "vote denied",
        Message::AppendEntries { entries, .. } => match entries.first().zip(entries.last()) {
            Some((first, last)) => return entry_range(first.index, last.index),
            None => "heartbeat",
        },
        Message::AppendEntriesReply { result, .. } => match result {
            AppendResult::Matched(index) => return format!("matched {index}"),
            AppendResult::Stale => "stale term",
            AppendResult::Conflict { .. } => "conflict",
        },
        Message::InstallSnapshot { .. } => "snapshot",
        Message::InstallSnapshotReply { .. } => "received",
        Message::TimeoutNow { .. } => "TimeoutNow",
        Message::ReadIndex { .. } => "ReadIndex",
        Message::ReadIndexReply { at, .. } => return format!("read at {at}"),
        Message::Ping(_) | Message::PingReply { .. } | Message::Report(_) => "measurement",
        Message::RecoveryQuestion { .. }
        | Message::RecoveryAnswer { .. }
        | Message::Reminder { .. } => "recovery",
    };
    name.to_owned()
}

/// Returns what the sender says, with the fields on which a rule depends.
pub fn text(message: &Message) -> String {
    let entry = |index: &LogIndex, term: &Term| format!("entry {index} of term {term}");
    let words = match message {
        Message::PreVote { next_term, last_log_index, last_log_term } => {
            let last = entry(last_log_index, last_log_term);
            return format!("Would you vote for me in term {next_term}? My log ends with {last}.");
        }
        Message::PreVoteReply { granted, next_term, .. } => {
            let would = if *granted { "would" } else { "would not" };
            format!("I {would} vote for you in term {next_term}.")
        }
        Message::RequestVote { last_log_index, last_log_term, .. } => {
            format!("Vote for me. My log ends with {}.", entry(last_log_index, last_log_term))
        }
        Message::RequestVoteReply { granted: true, .. } => "You have my vote.".into(),
        Message::RequestVoteReply { .. } => "I do not vote for you.".into(),
        Message::AppendEntries {
            prev_log_index, prev_log_term, entries, leader_commit, ..
        } => {
            let previous = entry(prev_log_index, prev_log_term);
            let request = if entries.is_empty() {
                format!("I still lead. Do you have {previous}?")
            } else {
                let shown = Vec::from_iter(entries.iter().take(SHOWN_ENTRIES).map(content));
                let more = if entries.len() > SHOWN_ENTRIES { ", …" } else { "" };
                format!("Append [{}{more}] after {previous}.", shown.join(", "))
            };
            match leader_commit.0 {
                0 => request,
                index => format!("{request} Entry {index} is committed."),
            }
        }
        Message::AppendEntriesReply { result, .. } => match result {
            AppendResult::Matched(index) => format!("I have your log up to entry {index}."),
            AppendResult::Stale => "Your term is over.".into(),
            AppendResult::Conflict { rejected, term: Term(0), index } => {
                format!("I lack entry {rejected}. My log ends at {}.", index.previous())
            }
            AppendResult::Conflict { rejected, term, index } => {
                format!("My entry {rejected} has term {term}, which begins at entry {index}.")
            }
        },
        Message::InstallSnapshot { snapshot_index, offset, done, .. } => {
            let part = if *done { "the last part" } else { "a part" };
            format!("Here is {part} of snapshot {snapshot_index}, from byte {offset}.")
        }
        Message::InstallSnapshotReply { snapshot_index, result, .. } => match result {
            SnapshotResult::Received { bytes } => {
                format!("I have {bytes} bytes of snapshot {snapshot_index}.")
            }
            SnapshotResult::Installed => format!("I have everything up to entry {snapshot_index}."),
        },
        Message::TimeoutNow { .. } => "Start an election now.".into(),
        Message::ReadIndex { .. } => "How much must I apply before a read?".into(),
        Message::ReadIndexReply { at, .. } => format!("Apply entry {at} before your read."),
        Message::Ping(_) => "Answer at once.".into(),
        Message::PingReply { .. } => "I answer your ping.".into(),
        Message::Report(_) => "This is my speed.".into(),
        Message::RecoveryQuestion { .. } => "I have lost data. Where does your log end?".into(),
        Message::RecoveryAnswer { answer: RecoveryAnswer { last: (term, index), .. }, .. } => {
            format!("My log ends with {}.", entry(index, term))
        }
        Message::Reminder { entry: (term, index), .. } => {
            format!("You have acknowledged {}.", entry(index, term))
        }
    };
    match message.term() {
        Some(term) => format!("Term {term}: {words}"),
        None => words,
    }
}
