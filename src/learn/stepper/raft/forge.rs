//! Forged messages, which scripts send to a core.

use kvraft_consensus::raft::{AppendResult, Message, SnapshotResult};
use kvraft_core_api::{Entry, Payload};
use kvraft_types::{LogIndex, Term};

const KINDS: &str = "the message is one of: append TERM PREV-INDEX PREV-TERM INDEX ENTRY-TERM, \
    matched TERM INDEX, confirmed TERM INDEX ROUND, conflict TERM REJECTED INDEX, vote TERM, \
    received TERM INDEX BYTES, timeout-now TERM";

/// Parses a message: its kind, and its numbers in the order of its fields.
pub fn message(words: &[String]) -> Result<Message, String> {
    let (kind, numbers) = words.split_first().ok_or(KINDS)?;
    let number = |position: usize| -> Result<u64, String> {
        let number = numbers.get(position).and_then(|word| word.parse().ok());
        number.ok_or_else(|| format!("`{kind}` lacks a number; {KINDS}"))
    };
    let term = |position| number(position).map(Term);
    let index = |position| number(position).map(LogIndex);
    let reply = |round, result| -> Result<Message, String> {
        Ok(Message::AppendEntriesReply { term: term(0)?, round, result })
    };
    Ok(match kind.as_str() {
        "append" => Message::AppendEntries {
            term: term(0)?,
            prev_log_index: index(1)?,
            prev_log_term: term(2)?,
            entries: vec![Entry { index: index(3)?, term: term(4)?, payload: Payload::Noop }],
            leader_commit: LogIndex(0),
            round: 0,
        },
        "matched" => reply(0, AppendResult::Matched(index(1)?))?,
        "confirmed" => reply(number(2)?, AppendResult::Matched(index(1)?))?,
        "conflict" => {
            let (rejected, index) = (index(1)?, index(2)?);
            reply(0, AppendResult::Conflict { rejected, term: Term(0), index })?
        }
        "vote" => Message::RequestVoteReply { term: term(0)?, granted: true },
        "received" => Message::InstallSnapshotReply {
            term: term(0)?,
            snapshot_index: index(1)?,
            result: SnapshotResult::Received { bytes: number(2)? },
        },
        "timeout-now" => Message::TimeoutNow { term: term(0)? },
        other => return Err(format!("`{other}` cannot be forged; {KINDS}")),
    })
}
