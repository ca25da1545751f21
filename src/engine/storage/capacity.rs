//! Free space and status of the log.

use crate::codec;
use kvraft_consensus::types::LogIndex;
use kvraft_consensus::{Configuration, Entry, Payload};

use super::api::LogStatus;
use super::disk::Disk;
use super::format::{MARK_LEN, RESERVE, record_len};
use super::io_chain::{IoChain, Purpose};
use super::log::SegmentLog;
use super::segments::{PreparedSegment, SegmentFile};

impl<D: Disk> SegmentLog<D> {
    /// Returns the number of bytes that are certain to fit beyond everything appended so far:
    /// writes fit if the sum of their [costs](Self::cost) does not exceed it. It is at least about
    /// half a segment, unless the disk is full ([`LogStatus::full`]) or still busy with an
    /// allocation. Callers must refuse client writes well before it reaches zero.
    pub fn room(&self) -> u64 {
        if self.active.as_ref().is_some_and(IoChain::is_blocked) {
            return 0;
        }
        let current = match self.active.as_ref().map(|chain| &chain.purpose) {
            Some(Purpose::ChangeSegment(opened)) => opened,
            _ => &self.current,
        };
        let here = current.capacity.saturating_sub(current.offset + RESERVE);
        let next = match self.next {
            PreparedSegment::Ready { size } => size.saturating_sub(self.opening_len + RESERVE),
            PreparedSegment::None => 0,
        };
        match here.checked_sub(self.queue_bytes) {
            Some(here) => here.max(next),
            None => next.saturating_sub(self.queue_bytes),
        }
    }

    /// Returns an upper bound of the bytes that a write of these entries takes, including a hard
    /// state of less than 128 bytes.
    pub fn cost<'a>(entries: impl IntoIterator<Item = &'a Entry>) -> u64 {
        let entries = entries.into_iter().map(|entry| entry_cost(&entry.payload));
        MARK_LEN + 128 + entries.sum::<u64>()
    }

    /// Returns the status of the log.
    pub fn status(&self) -> LogStatus {
        let next = match self.next {
            PreparedSegment::Ready { size } => size,
            PreparedSegment::None => 0,
        };
        let full = [&self.active, &self.allocation].into_iter().flatten().any(IoChain::is_blocked);
        LogStatus {
            first_index: self.metadata.first_index().max(self.first_readable),
            last_index: self.last_index,
            segments: self.segments.len() as u64,
            disk_bytes: self.segments.values().map(|s| s.length).sum::<u64>() + next,
            pending_bytes: self.queue_bytes + self.active.as_ref().map_or(0, IoChain::group_bytes),
            full,
            full_reason: self.counts.full_reason.clone().filter(|_| full),
            snapshot_index: self.durable_mark,
            bytes_since_snapshot: self.bytes_since(self.durable_mark),
            snapshot_bytes: self.snapshots.values().map(|(_, bytes)| bytes).sum(),
            ..self.counts.clone()
        }
    }

    /// Returns the last entry covered by the newest durable snapshot mark.
    pub fn marked(&self) -> LogIndex {
        self.durable_mark
    }

    /// Returns the last entry of the oldest segments that can be deleted while `keep_bytes` of log
    /// stay before the newest durable snapshot mark. Returns `None` if no segment can be deleted.
    pub fn surplus(&self, keep_bytes: u64) -> Option<LogIndex> {
        let kept = self.bytes_since(self.durable_mark).saturating_add(keep_bytes);
        let sealed = self.segments.range(..self.current.sequence);
        sealed
            .map(|(sequence, _)| self.metadata.first_index_after(*sequence).previous())
            .take_while(|last| *last <= self.durable_mark && self.bytes_since(*last) >= kept)
            .last()
    }

    /// Returns the number of bytes of log after entry `index`, to the precision of the in-memory
    /// index.
    fn bytes_since(&self, index: LogIndex) -> u64 {
        let Some(span) = self.metadata.locate(index.next()) else { return 0 };
        let position = span.position;
        let end = |(sequence, file): (&u64, &SegmentFile)| match *sequence {
            current if current == self.current.sequence => self.current.offset,
            _ => file.end,
        };
        let total: u64 = self.segments.range(position.sequence..).map(end).sum();
        total.saturating_sub(position.offset)
    }
}

/// Returns an upper bound of the bytes that an entry takes. A configuration counts twice, because
/// the next segment repeats it in its opening group.
pub fn entry_cost(payload: &Payload) -> u64 {
    match payload {
        Payload::Noop => record_len(0),
        Payload::Command(bytes) => record_len(bytes.len()),
        Payload::Configuration(configuration) => configuration_cost(configuration),
    }
}

pub fn configuration_cost(configuration: &Configuration) -> u64 {
    2 * record_len(codec::encode_configuration(configuration).len())
}
