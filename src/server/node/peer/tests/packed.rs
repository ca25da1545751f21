//! The messages that travel in the structs of others have the fields that 0.1.5 reads and writes.

use std::time::Duration;

use super::{Batch, batch, decode, encode};
use kvraft_consensus::raft::{
    AppendResult, Baseline, Message, Ping, ReadContext, RecoveryAnswer, Report,
};
use kvraft_kv::protocol::{RefusalReason, Request, Response};
use kvraft_replica::PeerMessage;
use kvraft_types::{Instant, LogIndex, RequestId, Term};

type Sample = PeerMessage<Message>;

const TIME: Duration = Duration::from_micros(0x0123_4567);
const QUESTION: RequestId = RequestId(0x8000_0000_0000_0007);

fn bytes_of(message: Sample) -> Vec<u8> {
    encode(&Batch { messages: vec![message], ..batch() })
}

fn received(message: Sample) -> Sample {
    decode(&bytes_of(message)).unwrap().messages.remove(0)
}

fn read_index_reply(incarnation: u64, counter: u64, at: u64) -> Message {
    let context = ReadContext { incarnation, counter };
    Message::ReadIndexReply { term: Term(0), context, at: LogIndex(at) }
}

fn report_words(times: u64, fields: u64) -> Message {
    read_index_reply(0x5245_504f_5254_5f31, times, fields)
}

fn report(report: Report) -> Message {
    Message::Report(Box::new(report))
}

fn measurements() -> Vec<(Message, Message)> {
    let ping = Ping { incarnation: 7, sent: Instant(TIME) };
    let context = ReadContext { incarnation: 7, counter: 0x0123_4567 };
    let baseline = |throughput| Some(Baseline { commit: TIME, throughput });
    let empty = Report::default();
    vec![
        (Message::Ping(ping), Message::ReadIndex { term: Term(0), context }),
        (
            Message::PingReply { ping, sync: Duration::from_millis(2) },
            read_index_reply(7, 0x0123_4567, 2000),
        ),
        (
            report(Report { commit: Some(TIME), is_suspect: true, ..empty }),
            report_words(0x0123_4567_ffff_ffff, 0x0000_0001_0000_0000),
        ),
        (
            report(Report { disk: Some(TIME), has_lost_pings: true, ..empty }),
            report_words(0xffff_ffff_0123_4567, 0x0000_0002_0000_0000),
        ),
        (
            report(Report { baseline: baseline(None), is_handing_over: true, ..empty }),
            report_words(u64::MAX, 0x0000_0014_0123_4567),
        ),
        (
            report(Report { baseline: baseline(Some(1 << 20)), is_receiver_chosen: true, ..empty }),
            report_words(u64::MAX, 0x0020_0018_0123_4567),
        ),
    ]
}

fn recovery() -> Vec<(Message, Message)> {
    let nonce = 0x00ff_eedd_ccbb_aa99;
    let last = (Term(3), LogIndex(9));
    let of_leader = RecoveryAnswer {
        term: Term(4),
        last,
        is_leader: true,
        is_only_peer: false,
        is_recovering: false,
    };
    let of_peer = RecoveryAnswer { is_leader: false, is_only_peer: true, ..of_leader };
    let of_damaged = RecoveryAnswer { is_leader: false, is_recovering: true, ..of_leader };
    let reply = |round, result| Message::AppendEntriesReply { term: Term(0), round, result };
    let conflict =
        AppendResult::Conflict { rejected: LogIndex(4), term: Term(3), index: LogIndex(9) };
    vec![
        (Message::RecoveryQuestion { nonce }, reply(nonce, AppendResult::Stale)),
        (
            Message::RecoveryAnswer { nonce, answer: of_leader },
            reply(0x01ff_eedd_ccbb_aa99, conflict),
        ),
        (
            Message::RecoveryAnswer { nonce, answer: of_peer },
            reply(0x02ff_eedd_ccbb_aa99, conflict),
        ),
        (
            Message::RecoveryAnswer { nonce, answer: of_damaged },
            reply(0x08ff_eedd_ccbb_aa99, conflict),
        ),
        (Message::Reminder { term: Term(4), entry: last }, reply(0x0400_0000_0000_0000, conflict)),
    ]
}

fn forwards() -> Vec<(Sample, Sample)> {
    let ticket = RequestId(7);
    let term = Term(3);
    let request = Request::Write { command: "".into() };
    let response = Response::Unknown("restarted".into());
    let applied = Some((term, LogIndex(9)));
    let timeout = Duration::ZERO;
    vec![
        (
            PeerMessage::ForwardQuestion { ticket, term },
            PeerMessage::Forward { ticket: QUESTION, term, request, timeout, trace: None },
        ),
        (
            PeerMessage::ForwardUnknown { ticket, why: "restarted".into(), applied },
            PeerMessage::ForwardReply { ticket: QUESTION, response, applied },
        ),
    ]
}

/// Returns each message, and an ordinary one whose fields spell out its form on the wire.
pub fn samples() -> Vec<(Sample, Sample)> {
    let of_core = measurements().into_iter().chain(recovery());
    let wrap = |(message, form)| (PeerMessage::Consensus(message), PeerMessage::Consensus(form));
    of_core.map(wrap).chain(forwards()).collect()
}

#[test]
fn each_message_has_the_bytes_of_its_form() {
    for (message, form) in samples() {
        assert_eq!(bytes_of(message.clone()), bytes_of(form.clone()), "{message:?}");
        assert_eq!(received(form), message);
    }
}

/// 0.1.5 sends 2 ms there.
#[test]
fn the_time_of_a_missing_baseline_is_ignored() {
    let form = report_words(u64::MAX, 0x0000_0001_0000_07d0);
    let message = report(Report { is_suspect: true, ..Report::default() });
    assert_eq!(received(PeerMessage::Consensus(form)), PeerMessage::Consensus(message));
}

/// 0.1.5 refuses a batch with a word above 2^60, but may send one.
#[test]
fn a_huge_throughput_is_capped() {
    let baseline = Some(Baseline { commit: TIME, throughput: Some(u64::MAX) });
    let message = PeerMessage::Consensus(report(Report { baseline, ..Report::default() }));
    let capped = PeerMessage::Consensus(report_words(u64::MAX, 0x0fff_fff0_0123_4567));
    assert_eq!(bytes_of(message), bytes_of(capped.clone()));
    let uncapped = PeerMessage::Consensus(report_words(u64::MAX, 0xffff_fff0_0123_4567));
    assert_eq!(received(uncapped), received(capped));
}

/// The client would take it for a refusal of the write, which may still take effect.
#[test]
fn a_refused_question_leaves_the_outcome_unknown() {
    let response = Response::Refused { why: RefusalReason::Invalid, message: String::new() };
    let message = received(PeerMessage::ForwardReply { ticket: QUESTION, response, applied: None });
    assert!(matches!(message, PeerMessage::ForwardUnknown { ticket: RequestId(7), .. }));
}
