//! Names for all that a core receives, and their encoding as a [`Message`].
//!
//! [`Message`] is released and exhaustive, and nodes of different versions exchange it during an
//! upgrade. So it cannot get new variants. The messages that came later travel in variants that no
//! rule of Raft uses, which an older node ignores:
//!
//! | name | travels as |
//! |---|---|
//! | `Ping` | `ReadIndex` in term 0, which no server leads |
//! | `PingReply` | `ReadIndexReply` in term 0 |
//! | `Report` | `ReadIndexReply` in term 0, for a request that no server has sent |
//! | `RecoveryQuestion`, `RecoveryAnswer`, `Reminder` | `AppendEntriesReply` in term 0 |
//! | `LeaderExited` | `TimeoutNow` from the server itself |
//! | `DiskChanged` | a report from the server itself |
//!
//! Only this file knows these forms. All other code matches on [`Named`].

use std::borrow::Borrow;
use std::time::Duration;

use super::adaptive::handover::{Baseline, Report};
use super::message::{AppendResult, Message, ReadContext};
use super::probe::Ping;
use super::recovery::RecoveryAnswer;
use kvraft_types::{Instant, LogIndex, Term};

/// Message by its own name. `M` is a [`Message`] or a reference to one.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Named<M = Message> {
    /// Message of the paper or the dissertation.
    Raft(M),
    /// Request to answer at once, which measures a round trip.
    Ping(Ping),
    /// Response to a ping. `sync` is the time that the sender's disk needs for a write.
    PingReply { ping: Ping, sync: Duration },
    /// The sender's speed.
    Report(Report),
    /// Request of a [recovering](super::recovery) server for the receiver's state.
    RecoveryQuestion { nonce: u64 },
    /// Response to the question with this nonce.
    RecoveryAnswer { nonce: u64, answer: RecoveryAnswer },
    /// Term and index of an entry that the receiver has acknowledged to the leader of `term`.
    Reminder { term: Term, entry: (Term, LogIndex) },
    /// Hint of the driver that the leader of `term` seems to have exited.
    LeaderExited { term: Term },
    /// Hint of the driver that the server's own disk has filled up, or has room again.
    DiskChanged { is_full: bool },
}

const NO_TERM: Term = Term(0);

/// Value that marks a report, in place of the random identifier of a server's run.
const REPORT_MARK: u64 = u64::from_be_bytes(*b"REPORT_1");

impl<M: Borrow<Message>> Named<M> {
    /// Decodes a message of another server.
    pub fn from_peer(message: M) -> Named<M> {
        match *message.borrow() {
            Message::ReadIndex { term: NO_TERM, context } => Named::Ping(decode_ping(context)),
            Message::ReadIndexReply { term: NO_TERM, context, at } => match context.incarnation {
                REPORT_MARK => Named::Report(decode_report(context.counter, at.0)),
                _ => Named::PingReply {
                    ping: decode_ping(context),
                    sync: Duration::from_micros(at.0),
                },
            },
            Message::AppendEntriesReply { term: NO_TERM, round, result } => {
                decode_recovery(round, result)
            }
            _ => Named::Raft(message),
        }
    }

    /// Decodes a message that the driver passes in under the server's own ID.
    pub fn from_driver(message: M) -> Named<M> {
        match Named::from_peer(message.borrow()) {
            Named::Raft(&Message::TimeoutNow { term }) => Named::LeaderExited { term },
            Named::Report(report) => Named::DiskChanged { is_full: report.disk.is_none() },
            _ => Named::Raft(message),
        }
    }
}

impl Named {
    pub(super) fn encode(self) -> Message {
        match self {
            Named::Raft(message) => message,
            Named::Ping(ping) => Message::ReadIndex { term: NO_TERM, context: encode_ping(ping) },
            Named::PingReply { ping, sync } => Message::ReadIndexReply {
                term: NO_TERM,
                context: encode_ping(ping),
                at: LogIndex(sync.as_micros() as u64),
            },
            Named::Report(report) => encode_report(report),
            Named::RecoveryQuestion { nonce } => {
                let result = AppendResult::Stale;
                Message::AppendEntriesReply { term: NO_TERM, round: nonce, result }
            }
            Named::RecoveryAnswer { nonce, answer } => {
                let leader = if answer.is_leader { IS_LEADER } else { 0 };
                let only_peer = if answer.is_only_peer { IS_ONLY_PEER } else { 0 };
                encode_position(nonce | leader | only_peer, answer.term, answer.last)
            }
            Named::Reminder { term, entry } => encode_position(IS_REMINDER, term, entry),
            Named::LeaderExited { term } => Message::TimeoutNow { term },
            Named::DiskChanged { is_full } => {
                let disk = (!is_full).then_some(Duration::ZERO);
                encode_report(Report { disk, ..Report::default() })
            }
        }
    }
}

// The round of a recovery's message holds the nonce, and these flags above it:
const IS_LEADER: u64 = 1 << 56;
const IS_ONLY_PEER: u64 = 1 << 57;
const IS_REMINDER: u64 = 1 << 58;

fn encode_position(round: u64, term: Term, (entry_term, index): (Term, LogIndex)) -> Message {
    let result = AppendResult::Conflict { rejected: LogIndex(term.0), term: entry_term, index };
    Message::AppendEntriesReply { term: NO_TERM, round, result }
}

fn decode_recovery<M>(round: u64, result: AppendResult) -> Named<M> {
    let nonce = round % IS_LEADER;
    let AppendResult::Conflict { rejected, term: entry_term, index } = result else {
        return Named::RecoveryQuestion { nonce };
    };
    let (term, last) = (Term(rejected.0), (entry_term, index));
    if round == IS_REMINDER {
        return Named::Reminder { term, entry: last };
    }
    let is_leader = round & IS_LEADER != 0;
    let is_only_peer = round & IS_ONLY_PEER != 0;
    Named::RecoveryAnswer { nonce, answer: RecoveryAnswer { term, last, is_leader, is_only_peer } }
}

fn encode_ping(ping: Ping) -> ReadContext {
    ReadContext { incarnation: ping.incarnation, counter: ping.sent.0.as_micros() as u64 }
}

fn decode_ping(context: ReadContext) -> Ping {
    let sent = Instant(Duration::from_micros(context.counter));
    Ping { incarnation: context.incarnation, sent }
}

// A report has two words. The first holds its two times. The second has the commit time of its
// baseline in the lowest 32 bits, and then these fields:
const IS_SUSPECT: u64 = 1 << 32;
const HAS_LOST_PINGS: u64 = 1 << 33;
const IS_HANDING_OVER: u64 = 1 << 34;
const IS_RECEIVER_CHOSEN: u64 = 1 << 35;
const HAS_BASELINE: u64 = 1 << 36;
const THROUGHPUT_SHIFT: u32 = 37;

/// Unit of the throughput in bytes per second. Its 27 bits then reach 2 GiB/s. Zero means none.
const THROUGHPUT_UNIT: u64 = 16;

/// Stands in for a missing baseline. Version 0.1.3 reads its time as a round trip, and is least
/// inclined to hand over from this one on.
const NO_BASELINE: Baseline = Baseline { commit: Duration::from_millis(2), throughput: None };

fn encode_report(report: Report) -> Message {
    let flags = [
        (IS_SUSPECT, report.is_suspect),
        (HAS_LOST_PINGS, report.has_lost_pings),
        (IS_HANDING_OVER, report.is_handing_over),
        (IS_RECEIVER_CHOSEN, report.is_receiver_chosen),
        (HAS_BASELINE, report.baseline.is_some()),
    ];
    let flags: u64 = flags.iter().filter(|(_, is_set)| *is_set).map(|(bit, _)| bit).sum();
    let baseline = report.baseline.unwrap_or(NO_BASELINE);
    let throughput = baseline.throughput.map_or(0, |bytes| bytes / THROUGHPUT_UNIT);
    let throughput = throughput.min(u64::MAX >> THROUGHPUT_SHIFT) << THROUGHPUT_SHIFT;
    let times = encode_time(report.commit) << 32 | encode_time(report.disk);
    Message::ReadIndexReply {
        term: NO_TERM,
        context: ReadContext { incarnation: REPORT_MARK, counter: times },
        at: LogIndex(throughput | flags | encode_time(Some(baseline.commit))),
    }
}

fn decode_report(times: u64, fields: u64) -> Report {
    let has = |bit: u64| fields & bit != 0;
    let baseline = Baseline {
        commit: decode_time(fields as u32).unwrap_or(Duration::MAX),
        throughput: Some((fields >> THROUGHPUT_SHIFT) * THROUGHPUT_UNIT).filter(|bytes| *bytes > 0),
    };
    Report {
        commit: decode_time((times >> 32) as u32),
        disk: decode_time(times as u32),
        baseline: has(HAS_BASELINE).then_some(baseline),
        is_suspect: has(IS_SUSPECT),
        has_lost_pings: has(HAS_LOST_PINGS),
        is_handing_over: has(IS_HANDING_OVER),
        is_receiver_chosen: has(IS_RECEIVER_CHOSEN),
    }
}

/// Number of microseconds that stands for no time.
const NEVER: u32 = u32::MAX;

fn encode_time(time: Option<Duration>) -> u64 {
    time.and_then(|time| time.as_micros().try_into().ok()).unwrap_or(NEVER).into()
}

fn decode_time(micros: u32) -> Option<Duration> {
    (micros != NEVER).then(|| Duration::from_micros(micros.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIME: Duration = Duration::from_micros(70_000_001);

    #[test]
    fn every_name_and_field_survives_in_a_message() {
        let ping = Ping { incarnation: 7, sent: Instant(TIME) };
        let baseline = |throughput| Some(Baseline { commit: TIME, throughput });
        let empty = Report::default();
        let (nonce, term, last) = (u64::MAX >> 8, Term(4), (Term(3), LogIndex(9)));
        let answer = RecoveryAnswer { term, last, is_leader: true, is_only_peer: false };
        let of_peer = RecoveryAnswer { is_leader: false, is_only_peer: true, ..answer };
        for named in [
            Named::Raft(Message::TimeoutNow { term: Term(3) }),
            Named::RecoveryQuestion { nonce },
            Named::RecoveryAnswer { nonce, answer },
            Named::RecoveryAnswer { nonce, answer: of_peer },
            Named::Reminder { term, entry: last },
            Named::Ping(ping),
            Named::PingReply { ping, sync: TIME },
            Named::Report(Report { commit: Some(TIME), is_suspect: true, ..empty }),
            Named::Report(Report { disk: Some(TIME), has_lost_pings: true, ..empty }),
            Named::Report(Report { baseline: baseline(None), is_handing_over: true, ..empty }),
            Named::Report(Report {
                baseline: baseline(Some(1 << 30)),
                is_receiver_chosen: true,
                ..empty
            }),
        ] {
            assert_eq!(Named::from_peer(named.clone().encode()), named);
        }
        for named in [
            Named::LeaderExited { term: Term(3) },
            Named::DiskChanged { is_full: true },
            Named::DiskChanged { is_full: false },
        ] {
            assert_eq!(Named::from_driver(named.clone().encode()), named);
        }
    }

    #[test]
    fn a_report_keeps_the_bytes_of_the_first_version_that_had_it() {
        let released = Message::ReadIndexReply {
            term: Term(0),
            context: ReadContext {
                incarnation: 0x5245_504f_5254_5f31,
                counter: 0x0000_0064_ffff_ffff,
            },
            at: LogIndex(0x0000_0009_0000_07d0),
        };
        let report = Report {
            commit: Some(Duration::from_micros(100)),
            is_suspect: true,
            is_receiver_chosen: true,
            ..Report::default()
        };
        assert_eq!(Named::from_peer(&released), Named::Report(report));
        assert_eq!(Named::Report(report).encode(), released);
    }
}
