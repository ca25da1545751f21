//! Entries and snapshots on the link to one peer. They delay its probes even if the link is sound.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::message::Message;
use crate::Entry;
use kvraft_types::{Instant, LogIndex, Term};

/// Bytes that a sound link delivers in a second, if four followers share a line of 1 Mbit/s.
const MIN_BYTES_PER_SECOND: usize = 32 << 10;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Traffic {
    /// Bytes in this period, in both directions.
    pub bytes: u64,
    /// The leader's term and the index of the last entry that was counted. The slower a link is,
    /// the more often entries are repeated, so copies would excuse the very links that are sick.
    counted: (Term, LogIndex),
    /// Last entry of the large messages, and the time by which a sound link has delivered them.
    large: Option<(LogIndex, Instant)>,
}

impl Traffic {
    pub fn count(&mut self, now: Instant, message: &Message) {
        let (bytes, last) = match message {
            Message::InstallSnapshot { data, snapshot_index, .. } => (data.len(), *snapshot_index),
            Message::AppendEntries { term, entries, .. } => {
                let Some(last) = entries.last() else { return };
                let new = entries.iter().filter(|entry| (*term, entry.index) > self.counted);
                let bytes = new.map(Entry::size).sum();
                self.counted = self.counted.max((*term, last.index));
                (bytes, last.index)
            }
            _ => return,
        };
        self.bytes += bytes as u64;
        if bytes >= MIN_BYTES_PER_SECOND {
            let start = self.large.map_or(now, |(_, until)| until.max(now));
            let time = Duration::from_secs((bytes / MIN_BYTES_PER_SECOND) as u64);
            self.large = Some((last, start + time));
        }
    }

    /// Returns true if a large message may still be on its way to a peer that has `matched`.
    pub fn is_delivering(&mut self, now: Instant, matched: LogIndex) -> bool {
        self.large.take_if(|(last, until)| *last <= matched || *until <= now);
        self.large.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Payload;

    #[test]
    fn a_large_entry_counts_once_and_until_it_is_acknowledged_or_overdue() {
        let payload = Payload::Command(vec![0; 4 * MIN_BYTES_PER_SECOND].into());
        let entry = Entry { term: Term(2), index: LogIndex(5), payload };
        let message = Message::AppendEntries {
            term: Term(2),
            prev_log_index: LogIndex(4),
            prev_log_term: Term(2),
            entries: vec![entry.clone()],
            leader_commit: LogIndex(4),
            round: 0,
        };
        let mut traffic = Traffic::default();
        traffic.count(Instant::from_millis(0), &message);
        traffic.count(Instant::from_millis(300), &message);
        assert_eq!(traffic.bytes, entry.size() as u64);
        let results = [(3_000, 4), (3_000, 5), (4_000, 4)].map(|(millis, matched)| {
            traffic.clone().is_delivering(Instant::from_millis(millis), LogIndex(matched))
        });
        assert_eq!(results, [true, false, false]);
    }
}
