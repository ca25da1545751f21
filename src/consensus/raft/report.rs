//! Reports: the messages in which servers tell each other their speed, for a
//! [handover](super::handover).
//!
//! Like a [probe](super::probe), a report must use an existing variant of [`Message`]. It has the
//! form of an answer to a probe that no server has sent, so older programs ignore it.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::message::{Message, ReadContext};
use kvraft_types::{LogIndex, Term};

/// Value that marks a report, in place of the random identifier of a server's run.
const MARK: u64 = u64::from_be_bytes(*b"REPORT_1");

/// Number of microseconds that stands for no time.
const NEVER: u32 = u32::MAX;

/// Results of a server's latest period of measurement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Report {
    /// Time in which the sender could commit an entry; `None` if it could not.
    pub commit: Option<Duration>,
    /// Time that its disk needs for a write; `None` if the disk is full.
    pub disk: Option<Duration>,
    /// Its shortest round trip to any peer.
    pub(super) round_trip: Duration,
    /// The sender has recently been much slower than another voter.
    pub(super) is_suspect: bool,
    pub(super) has_lost_probes: bool,
    pub(super) is_handing_over: bool,
    /// An operator has asked the sender to transfer its leadership to the receiver.
    pub(super) is_receiver_chosen: bool,
}

impl Report {
    /// Returns the report that `message` carries, if it is one.
    pub fn of(message: &Message) -> Option<Report> {
        let Message::ReadIndexReply { term: Term(0), context, at } = message else { return None };
        let flag = |bit: u32| at.0 >> (32 + bit) & 1 == 1;
        (context.incarnation == MARK).then(|| Report {
            commit: decode(context.counter >> 32),
            disk: decode(context.counter),
            round_trip: decode(at.0).unwrap_or_default(),
            is_suspect: flag(0),
            has_lost_probes: flag(1),
            is_handing_over: flag(2),
            is_receiver_chosen: flag(3),
        })
    }

    pub(super) fn into_message(self) -> Message {
        let counter = encode(self.commit) << 32 | encode(self.disk);
        let flags = u64::from(self.is_suspect)
            | u64::from(self.has_lost_probes) << 1
            | u64::from(self.is_handing_over) << 2
            | u64::from(self.is_receiver_chosen) << 3;
        Message::ReadIndexReply {
            term: Term(0),
            context: ReadContext { incarnation: MARK, counter },
            at: LogIndex(flags << 32 | encode(Some(self.round_trip))),
        }
    }
}

/// Returns a time as 32 bits.
fn encode(time: Option<Duration>) -> u64 {
    time.and_then(|time| time.as_micros().try_into().ok()).unwrap_or(NEVER).into()
}

/// Reads a time from the lowest 32 bits.
fn decode(bits: u64) -> Option<Duration> {
    let micros = bits as u32;
    (micros != NEVER).then(|| Duration::from_micros(micros.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_field_survives_in_a_message() {
        let time = Duration::from_micros(70_000_001);
        let empty = Report::default();
        for report in [
            Report { commit: Some(time), is_suspect: true, ..empty },
            Report { disk: Some(time), has_lost_probes: true, ..empty },
            Report { round_trip: time, is_handing_over: true, ..empty },
            Report { disk: Some(Duration::ZERO), is_receiver_chosen: true, ..empty },
        ] {
            assert_eq!(Report::of(&report.into_message()), Some(report));
        }
    }
}
