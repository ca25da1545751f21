//! In-memory state of the log without the entries themselves. It suffices to recover a core, to
//! open a segment, and to locate an entry.
//!
//! Recovery and the writer apply every record through the same methods. So the state in memory
//! always equals the state that a restart would find.
//!
//! # Locating an entry
//!
//! The index is sparse: it has one *anchor* (index, position) for about 64 KiB of log, which is
//! less than half a megabyte for a gigabyte of log. To find entry `i`, scan from the last anchor at
//! or before `i`.
//!
//! Truncations complicate this. After entries 1–10, "truncate from 5" and new entries 5–8, the
//! segment holds two entries 5, in this order on disk:
//!
//! ```text
//!   1 2 3 4 5 6 7 8 9 10 │truncate 5│ 5' 6' 7' 8'
//!   ▲ anchor 1                        ▲ anchor 5
//! ```
//!
//! The rule: a truncation removes the anchors from its index on, the next entry always gets an
//! anchor, and a scan never continues past the index of the next anchor. So the scan from anchor 1
//! ends before the truncated entry 5, and such an entry is never returned.

use std::collections::BTreeMap;

use bytes::Bytes;

use kvraft_core_api::{Configuration, SnapshotMetadata};
use kvraft_types::{LogIndex, Term};

use super::api::DamagedEntry;
use super::format::Summary;

/// Position of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordPosition {
    pub sequence: u64,
    pub offset: u64,
}

impl RecordPosition {
    /// Returns the distance from `begin` in bytes, if it is less than `length`.
    pub fn within(self, begin: RecordPosition, length: usize) -> Option<usize> {
        let same = self.sequence == begin.sequence && self.offset >= begin.offset;
        let distance = same.then(|| usize::try_from(self.offset - begin.offset).ok())?;
        distance.filter(|distance| *distance < length)
    }
}

#[derive(Clone, Copy, Debug)]
struct Anchor {
    index: LogIndex,
    position: RecordPosition,
}

/// Range to scan for an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScanRange {
    /// Start of the scan. Entries before the requested one may come first.
    pub position: RecordPosition,
    /// First index that lies elsewhere.
    pub end: Option<LogIndex>,
}

/// State that results from the records of the log.
#[derive(Clone, Debug)]
pub struct LogMetadata {
    pub hard_state: Bytes,
    /// Newest snapshot mark; with zeros and no voters if there is no snapshot.
    pub snapshot: SnapshotMetadata,
    /// Every configuration entry after the last one covered by the snapshot, in ascending order.
    pub configurations: Vec<(LogIndex, Configuration)>,
    /// First index and term of each run of entries with the same term; both ascend.
    pub term_runs: Vec<(LogIndex, Term)>,
    pub last_index: LogIndex,
    /// Entries that the log has but that cannot be read. No anchor points to one.
    pub damaged: BTreeMap<LogIndex, DamagedEntry>,
    /// Number of truncations in the newest segment, and the first index removed by the newest one.
    truncations: (u32, LogIndex),
    /// Anchors in ascending order of index.
    anchors: Vec<Anchor>,
    /// Minimum distance between anchors in bytes.
    spacing: u64,
    /// True if the next entry needs an anchor, for example because it follows a truncation.
    anchor_next: bool,
}

impl LogMetadata {
    /// Returns an empty log whose first entry will be `first`.
    pub fn empty(first: LogIndex, spacing: u64) -> LogMetadata {
        LogMetadata {
            hard_state: Bytes::new(),
            snapshot: SnapshotMetadata::default(),
            configurations: Vec::new(),
            term_runs: Vec::new(),
            last_index: first.previous(),
            damaged: BTreeMap::new(),
            truncations: (0, LogIndex(0)),
            anchors: Vec::new(),
            spacing,
            anchor_next: true,
        }
    }

    /// Appends the entry at `position`. Returns an error if it does not follow the last entry.
    pub fn push(
        &mut self,
        index: LogIndex,
        term: Term,
        configuration: Option<Configuration>,
        position: RecordPosition,
    ) -> Result<(), String> {
        self.advance(index, term)?;
        if let Some(configuration) = configuration {
            self.configurations.push((index, configuration));
        }
        let near = self.anchors.last().is_some_and(|anchor| {
            anchor.position.sequence == position.sequence
                && position.offset - anchor.position.offset < self.spacing
        });
        if self.anchor_next || !near {
            self.anchors.push(Anchor { index, position });
            self.anchor_next = false;
        }
        Ok(())
    }

    /// Appends an entry that cannot be read. Its term may be uncertain: `term` is the lowest
    /// possible one.
    pub fn push_damaged(&mut self, damaged: DamagedEntry, term: Term) -> Result<(), String> {
        self.advance(damaged.index, term)?;
        self.damaged.insert(damaged.index, damaged);
        self.anchor_next = true;
        Ok(())
    }

    /// Forces an anchor for the next entry, so that no scan crosses this point.
    pub fn force_anchor(&mut self) {
        self.anchor_next = true;
    }

    fn advance(&mut self, index: LogIndex, term: Term) -> Result<(), String> {
        if index != self.last_index.next() {
            return Err(format!("entry {index} follows entry {}", self.last_index));
        }
        let last_term = self.term_runs.last().map_or(self.snapshot.term, |run| run.1);
        if term < last_term {
            return Err(format!("entry {index} has term {term} after one of term {last_term}"));
        }
        if self.term_runs.last().is_none_or(|run| run.1 != term) {
            self.term_runs.push((index, term));
        }
        self.last_index = index;
        Ok(())
    }

    /// Removes the entries from `from` on. Returns an error if that is impossible.
    pub fn truncate(&mut self, from: LogIndex) -> Result<(), String> {
        if from <= self.snapshot.index {
            return Err(format!(
                "a truncation from {from} removes entries that the snapshot at index {} covers",
                self.snapshot.index
            ));
        }
        if from > self.last_index.next() {
            return Err(format!(
                "a truncation starts at {from}, but the last entry is {}",
                self.last_index
            ));
        }
        let keep = |list: &[(LogIndex, _)]| list.partition_point(|item| item.0 < from);
        let runs = keep(&self.term_runs);
        self.term_runs.truncate(runs);
        let configurations = self.configurations.partition_point(|item| item.0 < from);
        self.configurations.truncate(configurations);
        let anchors = self.anchors.partition_point(|anchor| anchor.index < from);
        self.anchors.truncate(anchors);
        self.damaged.split_off(&from);
        self.anchor_next = true;
        self.last_index = from.previous();
        self.truncations = (self.truncations.0 + 1, from);
        Ok(())
    }

    /// Adopts a snapshot mark whose last entry is in the log. All entries stay. Returns an error if
    /// the mark contradicts the log.
    pub fn mark(&mut self, mark: SnapshotMetadata) -> Result<(), String> {
        self.check_mark(&mark)?;
        if mark.index > self.last_index {
            return Err(format!(
                "a snapshot mark has index {}, but the last entry is {}",
                mark.index, self.last_index
            ));
        }
        if let Some(term) = self.term_at(mark.index).filter(|term| *term != mark.term) {
            return Err(format!(
                "a snapshot mark has index {} and term {}, but that entry has term {term}",
                mark.index, mark.term
            ));
        }
        self.configurations.retain(|(index, _)| *index > mark.index);
        self.snapshot = mark;
        Ok(())
    }

    /// Replaces the log with a snapshot: removes every entry. The next entry follows the snapshot.
    pub fn discard(&mut self, mark: SnapshotMetadata) -> Result<(), String> {
        self.check_mark(&mark)?;
        self.configurations.clear();
        self.term_runs.clear();
        self.anchors.clear();
        self.damaged.clear();
        self.anchor_next = true;
        self.last_index = mark.index;
        self.snapshot = mark;
        Ok(())
    }

    /// Returns a summary of the log for the mark of the next group.
    pub fn summary(&self) -> Summary {
        Summary {
            last_index: self.last_index,
            last_term: self.term_at(self.last_index).unwrap_or_default(),
            truncations: self.truncations.0,
            truncated_from: self.truncations.1,
            snapshot: self.snapshot.index,
            hard_state: crc32c::crc32c(&self.hard_state),
        }
    }

    /// Notes that the next records are in a new segment.
    pub fn begin_segment(&mut self) {
        self.truncations = (0, LogIndex(0));
    }

    /// Sets the truncations to the values in the mark behind a damaged region.
    pub fn set_truncations(&mut self, count: u32, newest: LogIndex) {
        self.truncations = (count, newest);
    }

    /// Forgets the entries up to `to`, which the snapshot covers.
    pub fn forget_entries(&mut self, to: LogIndex) {
        self.anchors.retain(|anchor| anchor.index > to);
        self.damaged = self.damaged.split_off(&to.next());
        self.trim_terms();
    }

    /// Forgets damaged entries that the snapshot covers. The log then begins after them.
    pub fn forget_covered_damage(&mut self) {
        let covered = self.damaged.range(..=self.snapshot.index).next_back();
        if let Some(last) = covered.map(|(index, _)| *index) {
            self.forget_entries(last);
        }
    }

    /// Returns an error if `mark` is older than the current mark.
    pub fn check_mark(&self, mark: &SnapshotMetadata) -> Result<(), String> {
        if mark.index < self.snapshot.index || mark.term < self.snapshot.term {
            return Err(format!(
                "a snapshot mark (index {}, term {}) precedes the current one (index {}, term {})",
                mark.index, mark.term, self.snapshot.index, self.snapshot.term
            ));
        }
        Ok(())
    }

    /// Returns the term of entry `index`, if the log has it.
    pub fn term_at(&self, index: LogIndex) -> Option<Term> {
        if index == self.snapshot.index {
            return Some(self.snapshot.term);
        }
        if index > self.last_index {
            return None;
        }
        let after = self.term_runs.partition_point(|run| run.0 <= index);
        self.term_runs[..after].last().map(|run| run.1)
    }

    /// Forgets the segments up to `sequence`.
    pub fn forget_segments(&mut self, sequence: u64) {
        self.anchors.retain(|anchor| anchor.position.sequence > sequence);
        self.trim_terms();
    }

    /// Forgets the terms of entries before the first one.
    fn trim_terms(&mut self) {
        let first = self.first_index();
        let runs = self.term_runs.partition_point(|run| run.0 <= first);
        self.term_runs.drain(..runs.saturating_sub(1));
        match self.term_runs.first_mut() {
            Some(_) if first > self.last_index => self.term_runs.clear(),
            Some(run) => run.0 = run.0.max(first),
            None => {}
        }
    }

    /// Returns the first entry in a segment after `sequence`, or the index of the next entry if
    /// there is none.
    pub fn first_index_after(&self, sequence: u64) -> LogIndex {
        let anchor = self.anchors.iter().find(|anchor| anchor.position.sequence > sequence);
        anchor.map_or(self.last_index.next(), |anchor| anchor.index)
    }

    /// Returns the entry from which on the terms are known, and the runs of terms after it; see
    /// [`Recovered::log_start`](super::Recovered::log_start).
    pub fn terms(&self) -> ((LogIndex, Term), Vec<(LogIndex, Term)>) {
        let first = self.first_index();
        if first > self.snapshot.index || first > self.last_index {
            return ((self.snapshot.index, self.snapshot.term), self.term_runs.clone());
        }
        if first == LogIndex(1) {
            return ((LogIndex(0), Term(0)), self.term_runs.clone());
        }
        // The term of the entry before the first is unknown.
        let mut runs = self.term_runs.clone();
        let term = runs.first().map_or(self.snapshot.term, |run| run.1);
        match runs.get(1) {
            Some(second) if second.0 == first.next() => drop(runs.remove(0)),
            None if first == self.last_index => runs.clear(),
            _ => {
                if let Some(run) = runs.first_mut() {
                    run.0 = first.next();
                }
            }
        }
        ((first, term), runs)
    }

    /// Returns the range to scan for entry `index`, or `None` if the log does not have it.
    pub fn locate(&self, index: LogIndex) -> Option<ScanRange> {
        let after = self.anchors.partition_point(|anchor| anchor.index <= index);
        let anchor = self.anchors[..after].last()?;
        (index <= self.last_index).then(|| ScanRange {
            position: anchor.position,
            end: self.anchors.get(after).map(|a| a.index),
        })
    }

    /// Returns the index of the first entry that the log still has, damaged or not.
    pub fn first_index(&self) -> LogIndex {
        let anchored = self.anchors.first().map(|anchor| anchor.index);
        let damaged = self.damaged.keys().next().copied();
        [anchored, damaged].into_iter().flatten().min().unwrap_or(self.last_index.next())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(offset: u64) -> RecordPosition {
        RecordPosition { sequence: 1, offset }
    }

    fn ten_entries(spacing: u64) -> LogMetadata {
        let mut metadata = LogMetadata::empty(LogIndex(1), spacing);
        for i in 1..=10 {
            metadata.push(LogIndex(i), Term(1 + i / 4), None, at(i * 100)).unwrap();
        }
        metadata
    }

    #[test]
    fn a_scan_never_reaches_a_truncated_entry() {
        let mut metadata = ten_entries(9999);
        metadata.truncate(LogIndex(5)).unwrap();
        assert_eq!(metadata.locate(LogIndex(5)), None);
        for i in 5..=8 {
            metadata.push(LogIndex(i), Term(9), None, at(1000 + i * 100)).unwrap();
        }
        // On disk, the truncated entries 5, 6… lie after entry 4: the scan for 4 must end before 5.
        assert_eq!(
            metadata.locate(LogIndex(4)),
            Some(ScanRange { position: at(100), end: Some(LogIndex(5)) })
        );
        assert_eq!(metadata.locate(LogIndex(5)).map(|s| s.position), Some(at(1500)));
        assert_eq!(
            metadata.term_runs,
            vec![(LogIndex(1), Term(1)), (LogIndex(4), Term(2)), (LogIndex(5), Term(9)),]
        );
    }

    #[test]
    fn the_index_is_sparse() {
        let metadata = ten_entries(250);
        assert_eq!(metadata.anchors.len(), 4, "{:?}", metadata.anchors);
        assert_eq!(metadata.locate(LogIndex(3)).map(|s| s.position), Some(at(100)));
        assert_eq!(metadata.locate(LogIndex(11)), None);
        assert_eq!(metadata.locate(LogIndex(0)), None);
    }

    #[test]
    fn invalid_appends_and_truncations_are_refused() {
        let mut metadata = ten_entries(250);
        assert!(metadata.push(LogIndex(12), Term(3), None, at(2000)).is_err(), "a gap");
        assert!(metadata.push(LogIndex(11), Term(2), None, at(2000)).is_err(), "a decreasing term");
        assert!(metadata.truncate(LogIndex(12)).is_err(), "beyond the end");
        assert!(metadata.truncate(LogIndex(0)).is_err(), "covered by the snapshot");
        assert_eq!(metadata.last_index, LogIndex(10));
    }
}
