//! Positions of a log's entries, in its segments and in memory.

use std::collections::BTreeMap;

use crate::format::Identity;
use crate::metadata::LogMetadata;
use crate::segments::{ActiveSegment, SegmentFile};
use crate::tail::Tail;
use kvraft_types::LogIndex;

/// Index of a log. The writer maintains it, and the reader finds entries with it.
pub struct LogContents {
    pub identity: Identity,
    /// State after all groups, including the one in flight.
    pub metadata: LogMetadata,
    /// All segments, by sequence.
    pub segments: BTreeMap<u64, SegmentFile>,
    /// Segment that is being written.
    pub current: ActiveSegment,
    pub tail: Tail,
    /// Last entry covered by the newest durable snapshot mark.
    pub durable_mark: LogIndex,
}

impl LogContents {
    pub fn segment_file(&self, sequence: u64) -> String {
        self.segments.get(&sequence).map(|segment| segment.name.clone()).unwrap_or_default()
    }

    /// Returns `to`, or the entry before the first damaged one from `from` on.
    pub fn intact_until(&self, from: LogIndex, to: LogIndex) -> LogIndex {
        self.metadata.damaged.range(from..).next().map_or(to, |(index, _)| to.min(index.previous()))
    }

    /// Removes the sealed segments that hold only entries up to `to`, and returns them.
    pub fn remove_segments(&mut self, to: LogIndex) -> Option<BTreeMap<u64, SegmentFile>> {
        let sealed = self.segments.range(..self.current.sequence).map(|(sequence, _)| *sequence);
        let last =
            sealed.take_while(|it| self.metadata.first_index_after(*it) <= to.next()).last()?;
        self.metadata.forget_segments(last);
        Some(self.segments.extract_if(..=last, |_, _| true).collect())
    }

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
    pub fn bytes_since(&self, index: LogIndex) -> u64 {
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
