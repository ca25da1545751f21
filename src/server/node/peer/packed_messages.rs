//! Raft's messages that have no struct of their own in `schema/peer.capnp`.
//!
//! They travel in the structs of other messages, with term 0, which no server leads:
//!
//! | message | travels as |
//! |---|---|
//! | `Ping` | `ReadIndex` |
//! | `PingReply` | `ReadIndexReply` |
//! | `Report` | `ReadIndexReply`, with a mark in place of the incarnation |
//! | `RecoveryQuestion` | `AppendEntriesReply` that is stale, with the nonce as its round |
//! | `RecoveryAnswer`, `Reminder` | `AppendEntriesReply` with a conflict, and flags in its round |
//!
//! Times travel in whole microseconds.

use std::time::Duration;

use crate::peer::{MAX_NUMBER, index, number, term};
use kvraft_consensus::raft::recovery::NONCE_BITS;
use kvraft_consensus::raft::{Baseline, Message, Ping, RecoveryAnswer, Report};
use kvraft_schema::CodecError;
use kvraft_schema::peer_capnp::{append_entries_reply, read_index, read_index_reply};
use kvraft_types::{Instant, LogIndex, Term};

/// Term that marks these messages. It is the default of the field, so no writer sets it.
pub const PACKED_TERM: u64 = 0;

/// Value that marks a report, in place of the random identifier of a server's run.
const REPORT_MARK: u64 = u64::from_be_bytes(*b"REPORT_1");

pub fn write_ping(ping: Ping, mut to: read_index::Builder<'_>) {
    to.set_incarnation(ping.incarnation);
    to.set_counter(ping.sent.0.as_micros() as u64);
}

pub fn read_ping(from: read_index::Reader<'_>) -> Message {
    Message::Ping(ping(from.get_incarnation(), from.get_counter()))
}

pub fn write_ping_reply(ping: Ping, sync: Duration, mut to: read_index_reply::Builder<'_>) {
    to.set_incarnation(ping.incarnation);
    to.set_counter(ping.sent.0.as_micros() as u64);
    to.set_at(sync.as_micros() as u64);
}

/// Reads a report, or the reply to a ping.
pub fn read_measurement(from: read_index_reply::Reader<'_>) -> Result<Message, CodecError> {
    if from.get_incarnation() == REPORT_MARK {
        return Ok(Message::Report(Box::new(unpack_report(from.get_counter(), from.get_at()))));
    }
    Ok(Message::PingReply {
        ping: ping(from.get_incarnation(), from.get_counter()),
        sync: Duration::from_micros(number("time", from.get_at())?),
    })
}

fn ping(incarnation: u64, micros: u64) -> Ping {
    Ping { incarnation, sent: Instant(Duration::from_micros(micros)) }
}

// A report has two words. The first holds its two times. The second has the commit time of its
// baseline in the lowest 32 bits, and then these fields:
const IS_SUSPECT: u64 = 1 << 32;
const HAS_LOST_PINGS: u64 = 1 << 33;
const IS_HANDING_OVER: u64 = 1 << 34;
const IS_RECEIVER_CHOSEN: u64 = 1 << 35;
const HAS_BASELINE: u64 = 1 << 36;
const THROUGHPUT_SHIFT: u32 = 37;

/// Unit of the throughput in bytes per second. Zero means none.
const THROUGHPUT_UNIT: u64 = 16;

/// Highest throughput in units, almost 128 MiB/s. A peer may refuse a batch with a larger word.
const MAX_THROUGHPUT: u64 = (MAX_NUMBER >> THROUGHPUT_SHIFT) - 1;

/// Number of microseconds that stands for no time.
const NEVER: u32 = u32::MAX;

pub fn write_report(report: &Report, mut to: read_index_reply::Builder<'_>) {
    let flags = flag(IS_SUSPECT, report.is_suspect)
        | flag(HAS_LOST_PINGS, report.has_lost_pings)
        | flag(IS_HANDING_OVER, report.is_handing_over)
        | flag(IS_RECEIVER_CHOSEN, report.is_receiver_chosen);
    to.set_incarnation(REPORT_MARK);
    to.set_counter(pack_time(report.commit) << 32 | pack_time(report.disk));
    to.set_at(flags | report.baseline.map_or(0, pack_baseline));
}

fn pack_baseline(baseline: Baseline) -> u64 {
    let units = baseline.throughput.map_or(0, |bytes| bytes / THROUGHPUT_UNIT);
    units.min(MAX_THROUGHPUT) << THROUGHPUT_SHIFT | HAS_BASELINE | pack_time(Some(baseline.commit))
}

fn unpack_report(times: u64, fields: u64) -> Report {
    let has = |bit: u64| fields & bit != 0;
    let units = MAX_THROUGHPUT.min(fields >> THROUGHPUT_SHIFT);
    let baseline = Baseline {
        commit: unpack_time(fields as u32).unwrap_or(Duration::MAX),
        throughput: (units > 0).then_some(units * THROUGHPUT_UNIT),
    };
    Report {
        commit: unpack_time((times >> 32) as u32),
        disk: unpack_time(times as u32),
        baseline: has(HAS_BASELINE).then_some(baseline),
        is_suspect: has(IS_SUSPECT),
        has_lost_pings: has(HAS_LOST_PINGS),
        is_handing_over: has(IS_HANDING_OVER),
        is_receiver_chosen: has(IS_RECEIVER_CHOSEN),
    }
}

fn pack_time(time: Option<Duration>) -> u64 {
    time.and_then(|time| time.as_micros().try_into().ok()).unwrap_or(NEVER).into()
}

fn unpack_time(micros: u32) -> Option<Duration> {
    (micros != NEVER).then(|| Duration::from_micros(micros.into()))
}

fn flag(bit: u64, is_set: bool) -> u64 {
    if is_set { bit } else { 0 }
}

// The round of a recovery's message holds the nonce, and these flags above it:
const IS_LEADER: u64 = 1 << 56;
const IS_ONLY_PEER: u64 = 1 << 57;
const IS_REMINDER: u64 = 1 << 58;
const IS_RECOVERING: u64 = 1 << 59;
const NONCE_MASK: u64 = IS_LEADER - 1;
const _: () = assert!(NONCE_BITS <= NONCE_MASK.count_ones());

pub fn write_recovery_question(nonce: u64, mut to: append_entries_reply::Builder<'_>) {
    to.set_round(nonce);
    to.set_stale(());
}

pub fn write_recovery_answer(
    nonce: u64,
    answer: &RecoveryAnswer,
    to: append_entries_reply::Builder<'_>,
) {
    let flags = flag(IS_LEADER, answer.is_leader)
        | flag(IS_ONLY_PEER, answer.is_only_peer)
        | flag(IS_RECOVERING, answer.is_recovering);
    write_position(nonce | flags, answer.term, answer.last, to);
}

pub fn write_reminder(term: Term, entry: (Term, LogIndex), to: append_entries_reply::Builder<'_>) {
    write_position(IS_REMINDER, term, entry, to);
}

fn write_position(
    round: u64,
    term: Term,
    (entry_term, index): (Term, LogIndex),
    mut to: append_entries_reply::Builder<'_>,
) {
    to.set_round(round);
    let mut position = to.init_conflict();
    position.set_rejected(term.0);
    position.set_term(entry_term.0);
    position.set_index(index.0);
}

/// Reads a question, an answer or a reminder.
pub fn read_recovery(from: append_entries_reply::Reader<'_>) -> Result<Message, CodecError> {
    let round = from.get_round();
    let nonce = round & NONCE_MASK;
    let append_entries_reply::Conflict(position) = from.which()? else {
        return Ok(Message::RecoveryQuestion { nonce });
    };
    let entry = (term(position.get_term())?, index(position.get_index())?);
    let term = term(position.get_rejected())?;
    if round == IS_REMINDER {
        return Ok(Message::Reminder { term, entry });
    }
    let is_leader = round & IS_LEADER != 0;
    let is_only_peer = round & IS_ONLY_PEER != 0;
    let is_recovering = round & IS_RECOVERING != 0;
    let answer = RecoveryAnswer { term, last: entry, is_leader, is_only_peer, is_recovering };
    Ok(Message::RecoveryAnswer { nonce, answer })
}
