//! Raft's messages in `schema/peer.capnp`.
//!
//! # Copies
//!
//! The payloads of all entries in a message are copied into one piece of memory, which they share.
//! A thousand small entries thus cost one allocation. They leave the core's cache together.

use bytes::Bytes;

use crate::peer::packed_messages::{self as packed, PACKED_TERM};
use crate::peer::{MAX_ENTRIES, WireFormat, entry_size, index, number, term, write_entry};
use kvraft_consensus::raft::{AppendResult, Message, Raft, ReadContext, SnapshotResult};
use kvraft_core_api::Entry;
use kvraft_schema::CodecError;
use kvraft_schema::{log_capnp, peer_capnp as schema};
use kvraft_storage::codec::decode_payload;

impl WireFormat for Raft {
    fn payload_size(message: &Message) -> usize {
        match message {
            Message::AppendEntries { entries, .. } => entries.iter().map(entry_size).sum(),
            Message::InstallSnapshot { data, .. } => data.len(),
            _ => 0,
        }
    }

    fn write_message(message: &Message, to: schema::message::Builder<'_>) {
        write(message, to);
    }

    fn read_message(from: schema::message::WhichReader<'_>) -> Result<Message, CodecError> {
        read(from)
    }

    // Every release from 0.1.5 on answers the question of a recovery, in any role, and the earlier
    // ones ignore it. The asking core ignores the answer, whose nonce is not its own.
    fn release_question() -> Option<Message> {
        Some(Message::RecoveryQuestion { nonce: 0 })
    }

    fn is_release_answer(message: &Message) -> bool {
        matches!(message, Message::RecoveryAnswer { .. })
    }
}

fn write(message: &Message, to: schema::message::Builder<'_>) {
    match message {
        Message::PreVote { next_term, last_log_index, last_log_term } => {
            let mut vote = to.init_pre_vote();
            vote.set_next_term(next_term.0);
            vote.set_last_log_index(last_log_index.0);
            vote.set_last_log_term(last_log_term.0);
        }
        Message::PreVoteReply { term, next_term, granted } => {
            let mut reply = to.init_pre_vote_reply();
            reply.set_term(term.0);
            reply.set_next_term(next_term.0);
            reply.set_granted(*granted);
        }
        Message::RequestVote { term, last_log_index, last_log_term, transfer } => {
            let mut vote = to.init_request_vote();
            vote.set_term(term.0);
            vote.set_last_log_index(last_log_index.0);
            vote.set_last_log_term(last_log_term.0);
            vote.set_transfer(*transfer);
        }
        Message::RequestVoteReply { term, granted } => {
            let mut reply = to.init_request_vote_reply();
            reply.set_term(term.0);
            reply.set_granted(*granted);
        }
        Message::AppendEntries {
            term,
            prev_log_index,
            prev_log_term,
            entries,
            leader_commit,
            round,
        } => {
            let mut append = to.init_append_entries();
            append.set_term(term.0);
            append.set_prev_log_index(prev_log_index.0);
            append.set_prev_log_term(prev_log_term.0);
            append.set_leader_commit(leader_commit.0);
            append.set_round(*round);
            if !entries.is_empty() {
                write_entries(entries, append.init_entries(entries.len() as u32));
            }
        }
        Message::AppendEntriesReply { term, round, result } => {
            let mut reply = to.init_append_entries_reply();
            reply.set_term(term.0);
            reply.set_round(*round);
            match result {
                AppendResult::Matched(index) => reply.set_matched(index.0),
                AppendResult::Stale => reply.set_stale(()),
                AppendResult::Conflict { rejected, term, index } => {
                    let mut conflict = reply.init_conflict();
                    conflict.set_rejected(rejected.0);
                    conflict.set_term(term.0);
                    conflict.set_index(index.0);
                }
            }
        }
        Message::InstallSnapshot { term, snapshot_index, snapshot_term, offset, data, done } => {
            let mut install = to.init_install_snapshot();
            install.set_term(term.0);
            install.set_snapshot_index(snapshot_index.0);
            install.set_snapshot_term(snapshot_term.0);
            install.set_offset(*offset);
            install.set_data(data);
            install.set_done(*done);
        }
        Message::InstallSnapshotReply { term, snapshot_index, result } => {
            let mut reply = to.init_install_snapshot_reply();
            reply.set_term(term.0);
            reply.set_snapshot_index(snapshot_index.0);
            match result {
                SnapshotResult::Received { bytes } => reply.set_received(*bytes),
                SnapshotResult::Installed => reply.set_installed(()),
            }
        }
        Message::TimeoutNow { term } => {
            let mut to = to;
            to.set_timeout_now(term.0);
        }
        Message::ReadIndex { term, context } => {
            let mut read_index = to.init_read_index();
            read_index.set_term(term.0);
            read_index.set_incarnation(context.incarnation);
            read_index.set_counter(context.counter);
        }
        Message::ReadIndexReply { term, context, at } => {
            let mut reply = to.init_read_index_reply();
            reply.set_term(term.0);
            reply.set_incarnation(context.incarnation);
            reply.set_counter(context.counter);
            reply.set_at(at.0);
        }
        Message::Ping(ping) => packed::write_ping(*ping, to.init_read_index()),
        Message::PingReply { ping, sync } => {
            packed::write_ping_reply(*ping, *sync, to.init_read_index_reply());
        }
        Message::Report(report) => packed::write_report(report, to.init_read_index_reply()),
        Message::RecoveryQuestion { nonce } => {
            packed::write_recovery_question(*nonce, to.init_append_entries_reply());
        }
        Message::RecoveryAnswer { nonce, answer } => {
            packed::write_recovery_answer(*nonce, answer, to.init_append_entries_reply());
        }
        Message::Reminder { term, entry } => {
            packed::write_reminder(*term, *entry, to.init_append_entries_reply());
        }
    }
}

fn write_entries(
    entries: &[Entry],
    mut list: capnp::struct_list::Builder<'_, log_capnp::entry::Owned>,
) {
    for (at, entry) in entries.iter().enumerate() {
        write_entry(entry, list.reborrow().get(at as u32));
    }
}

fn read(from: schema::message::WhichReader<'_>) -> Result<Message, CodecError> {
    use schema::message::Which;
    Ok(match from {
        Which::RequestVote(vote) => {
            let vote = vote?;
            Message::RequestVote {
                term: term(vote.get_term())?,
                last_log_index: index(vote.get_last_log_index())?,
                last_log_term: term(vote.get_last_log_term())?,
                transfer: vote.get_transfer(),
            }
        }
        Which::RequestVoteReply(reply) => {
            let reply = reply?;
            Message::RequestVoteReply {
                term: term(reply.get_term())?,
                granted: reply.get_granted(),
            }
        }
        Which::PreVote(vote) => {
            let vote = vote?;
            Message::PreVote {
                next_term: term(vote.get_next_term())?,
                last_log_index: index(vote.get_last_log_index())?,
                last_log_term: term(vote.get_last_log_term())?,
            }
        }
        Which::PreVoteReply(reply) => {
            let reply = reply?;
            Message::PreVoteReply {
                term: term(reply.get_term())?,
                next_term: term(reply.get_next_term())?,
                granted: reply.get_granted(),
            }
        }
        Which::InstallSnapshot(install) => read_install(install?)?,
        Which::InstallSnapshotReply(reply) => {
            use schema::install_snapshot_reply::Which;
            let reply = reply?;
            let result = match reply.which()? {
                Which::Received(bytes) => {
                    SnapshotResult::Received { bytes: number("byte count", bytes)? }
                }
                Which::Installed(()) => SnapshotResult::Installed,
            };
            Message::InstallSnapshotReply {
                term: term(reply.get_term())?,
                snapshot_index: index(reply.get_snapshot_index())?,
                result,
            }
        }
        Which::TimeoutNow(value) => Message::TimeoutNow { term: term(value)? },
        Which::ReadIndex(read_index) => {
            let read_index = read_index?;
            if read_index.get_term() == PACKED_TERM {
                return Ok(packed::read_ping(read_index));
            }
            let (incarnation, counter) = (read_index.get_incarnation(), read_index.get_counter());
            Message::ReadIndex {
                term: term(read_index.get_term())?,
                context: ReadContext { incarnation, counter },
            }
        }
        Which::ReadIndexReply(reply) => {
            let reply = reply?;
            if reply.get_term() == PACKED_TERM {
                return packed::read_measurement(reply);
            }
            let (incarnation, counter) = (reply.get_incarnation(), reply.get_counter());
            Message::ReadIndexReply {
                term: term(reply.get_term())?,
                context: ReadContext { incarnation, counter },
                at: index(reply.get_at())?,
            }
        }
        Which::AppendEntries(append) => read_append(append?)?,
        Which::AppendEntriesReply(reply) => read_append_reply(reply?)?,
        _ => return Err(CodecError("the message is not one of Raft's".to_owned())),
    })
}

fn read_append(append: schema::append_entries::Reader<'_>) -> Result<Message, CodecError> {
    Ok(Message::AppendEntries {
        term: term(append.get_term())?,
        prev_log_index: index(append.get_prev_log_index())?,
        prev_log_term: term(append.get_prev_log_term())?,
        entries: read_entries(append.get_entries()?)?,
        leader_commit: index(append.get_leader_commit())?,
        round: number("round", append.get_round())?,
    })
}

fn read_install(install: schema::install_snapshot::Reader<'_>) -> Result<Message, CodecError> {
    Ok(Message::InstallSnapshot {
        term: term(install.get_term())?,
        snapshot_index: index(install.get_snapshot_index())?,
        snapshot_term: term(install.get_snapshot_term())?,
        offset: number("offset", install.get_offset())?,
        data: Bytes::copy_from_slice(install.get_data()?),
        done: install.get_done(),
    })
}

fn read_append_reply(
    reply: schema::append_entries_reply::Reader<'_>,
) -> Result<Message, CodecError> {
    if reply.get_term() == PACKED_TERM {
        return packed::read_recovery(reply);
    }
    let result = match reply.which()? {
        schema::append_entries_reply::Matched(matched) => AppendResult::Matched(index(matched)?),
        schema::append_entries_reply::Stale(()) => AppendResult::Stale,
        schema::append_entries_reply::Conflict(conflict) => AppendResult::Conflict {
            rejected: index(conflict.get_rejected())?,
            term: term(conflict.get_term())?,
            index: index(conflict.get_index())?,
        },
    };
    Ok(Message::AppendEntriesReply {
        term: term(reply.get_term())?,
        round: number("round", reply.get_round())?,
        result,
    })
}

fn read_entries(
    list: capnp::struct_list::Reader<'_, log_capnp::entry::Owned>,
) -> Result<Vec<Entry>, CodecError> {
    if list.len() as usize > MAX_ENTRIES {
        let text = format!("the message has {} entries; the limit is {MAX_ENTRIES}", list.len());
        return Err(CodecError(text));
    }
    let mut entries = Vec::with_capacity(list.len() as usize);
    let mut total = 0;
    for entry in list.iter() {
        let payload = entry.get_payload()?;
        total += payload.len();
        let kind = entry.get_kind()?;
        entries.push((term(entry.get_term())?, index(entry.get_index())?, kind, payload));
    }
    let mut arena = Vec::with_capacity(total);
    entries.iter().for_each(|(_, _, _, payload)| arena.extend_from_slice(payload));
    let mut arena = Bytes::from(arena);
    let read = entries.into_iter().map(|(term, index, kind, payload)| {
        let payload = decode_payload(kind, arena.split_to(payload.len()))?;
        Ok(Entry { term, index, payload })
    });
    read.collect()
}
