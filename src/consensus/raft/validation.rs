//! Validation of incoming messages.
//!
//! The paper assumes that servers fail only by stopping. But a bug, a wrong address or a damaged
//! message can produce any content. If the core trusted it, it could violate its guarantees or
//! overflow. So every message is checked before it has any effect: numbers must be in range,
//! entries consecutive, a term may have only one leader, and nothing may contradict committed
//! entries. An invalid message is rejected and reported ([`Effect::PeerRejected`]). Later messages
//! of the same sender are still accepted.
//!
//! Scripts: `bad_messages_are_refused`, `a_forged_conflict_stops_nobody`,
//! `a_forged_confirmation_is_refused`. Without these checks, the forged conflict would stop the
//! leader, and the forged confirmation would confirm all future reads.
//!
//! [`Effect::PeerRejected`]: crate::Effect::PeerRejected

use super::message::{AppendResult, Message, SnapshotResult, UNCOUNTED};
use super::state::Raft;
use crate::{Consensus, Entry, Payload};
use kvraft_types::{LogIndex, NodeId, Term};

/// Largest term or index accepted from other servers. It is far beyond the needs of any cluster,
/// and prevents overflows in calculations.
const MAX_TERM_OR_INDEX: u64 = 1 << 62;

/// Returns an error if no correct server could have sent `message`.
pub(super) fn check_message(raft: &Raft, from: NodeId, message: &Message) -> Result<(), String> {
    let within = |what: &str, value: u64| match value {
        0..=MAX_TERM_OR_INDEX => Ok(()),
        _ => Err(format!("{what} {value} is out of range")),
    };
    if from == raft.id() || from == NodeId(0) {
        return Err(format!("a message claims to come from node {from}"));
    }
    if let Some(term) = message.term() {
        within("term", term.0)?;
    }
    match message {
        Message::PreVote { next_term, last_log_index, last_log_term } => {
            within("next term", next_term.0)?;
            within("last log index", last_log_index.0)?;
            check_term_order("last log term", *last_log_term, *next_term)
        }
        Message::PreVoteReply { next_term, .. } => within("next term", next_term.0),
        Message::RequestVote { term, last_log_index, last_log_term, .. } => {
            within("last log index", last_log_index.0)?;
            check_term_order("last log term", *last_log_term, *term)
        }
        Message::RequestVoteReply { .. } => Ok(()),

        Message::AppendEntries { term, prev_log_index, prev_log_term, entries, .. } => {
            within("previous log index", prev_log_index.0)?;
            check_term_order("previous log term", *prev_log_term, *term)?;
            let mut previous = (*prev_log_index, *prev_log_term);
            for entry in entries {
                if entry.index != previous.0.next() || entry.term < previous.1 {
                    return Err(format!("entry {} does not follow {}", entry.index, previous.0));
                }
                previous = (entry.index, entry.term);
            }
            check_term_order("an entry's term", previous.1, *term)?;
            if entries.iter().any(has_no_voters) {
                return Err("a configuration without voters".into());
            }
            check_leader(raft, from, *term)?;
            check_against_log(raft, *term, (*prev_log_index, *prev_log_term), entries)
        }
        Message::AppendEntriesReply { term, round, result } => {
            check_round(raft, *term, *round)?;
            let index = match *result {
                AppendResult::Stale => return Ok(()),
                AppendResult::Matched(index) => index,
                AppendResult::Conflict { rejected, index, .. } => {
                    within("index", index.0)?;
                    // The index comes from this leader's request, so this leader has the entry.
                    rejected
                }
            };
            within("index", index.0)?;
            check_acknowledged(raft, *term, index)
        }
        Message::InstallSnapshot { term, snapshot_index, snapshot_term, offset, data, .. } => {
            within("snapshot's index", snapshot_index.0)?;
            within("offset", offset.saturating_add(data.len() as u64))?;
            check_term_order("the snapshot's term", *snapshot_term, *term)?;
            if *snapshot_index == LogIndex(0) {
                return Err("a snapshot with index 0".into());
            }
            check_leader(raft, from, *term)?;
            check_against_log(raft, *term, (*snapshot_index, *snapshot_term), &[])
        }
        Message::InstallSnapshotReply { term, snapshot_index, result } => {
            within("snapshot's index", snapshot_index.0)?;
            match result {
                SnapshotResult::Installed => check_acknowledged(raft, *term, *snapshot_index),
                SnapshotResult::Received { bytes } => within("byte count", *bytes),
            }
        }
        Message::TimeoutNow { term } => check_leader(raft, from, *term),
        Message::ReadIndex { .. } => Ok(()),
        Message::ReadIndexReply { term, at, .. } => {
            within("index", at.0)?;
            check_leader(raft, from, *term)
        }
        Message::RecoveryAnswer { answer, .. } => within("term", answer.term.0),
        Message::Ping(_)
        | Message::PingReply { .. }
        | Message::Report(_)
        | Message::RecoveryQuestion { .. }
        | Message::Reminder { .. } => Ok(()),
    }
}

fn has_no_voters(entry: &Entry) -> bool {
    matches!(&entry.payload, Payload::Configuration(c) if c.voters.is_empty())
}

/// Checks that a follower does not acknowledge entries that the leader does not have.
fn check_acknowledged(raft: &Raft, term: Term, index: LogIndex) -> Result<(), String> {
    let leads = raft.leading().is_some() && term == raft.term();
    if leads && index > raft.log.last_index() {
        return Err(format!("it acknowledges entry {index}, which does not exist"));
    }
    Ok(())
}

/// Checks that the round has begun. A higher number would confirm all future reads.
fn check_round(raft: &Raft, term: Term, round: u64) -> Result<(), String> {
    match raft.leading().filter(|_| term == raft.term()) {
        Some(leader) if round > leader.reads.newest_round() && round != UNCOUNTED => {
            Err(format!("it confirms round {round}, which has not begun"))
        }
        _ => Ok(()),
    }
}

/// Checks that no other server leads the term.
fn check_leader(raft: &Raft, from: NodeId, term: Term) -> Result<(), String> {
    match raft.leader().filter(|leader| *leader != from && term == raft.term()) {
        Some(leader) => Err(format!("node {leader} leads term {term}, but {from} claims it")),
        None => Ok(()),
    }
}

/// Checks that the entries do not contradict committed ones.
fn check_against_log(
    raft: &Raft,
    term: Term,
    previous: (LogIndex, Term),
    entries: &[Entry],
) -> Result<(), String> {
    if term < raft.term() {
        return Ok(());
    }
    let positions = entries.iter().map(|entry| (entry.index, entry.term));
    for (index, its_term) in std::iter::once(previous).chain(positions) {
        let ours = raft.log.term(index);
        if index <= raft.commit_index && ours.is_some_and(|ours| ours != its_term) {
            return Err(format!("it contradicts committed entry {index}"));
        }
    }
    Ok(())
}

fn check_term_order(what: &str, earlier: Term, later: Term) -> Result<(), String> {
    if earlier <= later { Ok(()) } else { Err(format!("{what} {earlier} is after term {later}")) }
}
