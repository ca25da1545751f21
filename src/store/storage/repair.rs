//! Repair of a damaged log before its node votes.
//!
//! [`SegmentLog::open_damaged`] opens a log with unreadable entries for a single purpose: repair.
//! The log accepts no writes, but serves the entries that it has, so that nodes with damage at
//! different places can repair each other. For each damaged entry, the node asks its peers by index
//! and term:
//!
//! - A peer that has the entry supplies it ([`SegmentLog::repair`]).
//! - If a majority that is undamaged there lacks the entry, it was never committed, and the log is
//!   cut ([`SegmentLog::cut_from`]).
//! - If peers have compacted the entry, their snapshot replaces it
//!   ([`SegmentLog::adopt_snapshot`]).
//!
//! When nothing is missing, [`SegmentLog::heal`] rewrites the whole log and opens it normally.
//!
//! # What can go wrong, and the rule
//!
//! The repair itself may be interrupted, even repeatedly. So it never modifies a segment. The
//! healed log is written to one new segment and synced. When this file gets its *name*, it replaces
//! all other segments at once, because its header states that nothing before it counts. Until then,
//! the damaged log is unchanged, and an interruption loses the repairs made so far. Afterwards, the
//! older segments are obsolete. The next start deletes them, or [sets them aside](crate::set_aside)
//! if the repair has given anything up.
//!
//! Repaired entries are kept in memory until then: about as much data as was damaged. Writing the
//! healed log blocks, and the node does not take part in the cluster meanwhile.

use std::ops::RangeInclusive;

use super::api::{DamagedEntry, Recovered};
use super::disk::Disk;
use super::entry_reader::{ReadRequest, read_blocking};
use super::error::LogError;
use super::log::SegmentLog;
use super::metadata::LogMetadata;
use super::whole_segment::{GROUP_BYTES, WholeSegment};
use super::{set_aside, snapshot_repair};
use kvraft_core_api::{Entry, SnapshotMetadata};
use kvraft_types::known_bugs::RepairBug;
use kvraft_types::{LogIndex, Term};

impl<D: Disk> SegmentLog<D> {
    fn metadata(&self) -> &LogMetadata {
        &self.writer.contents.metadata
    }

    /// Returns the entries that are still missing, in order.
    pub fn damaged(&self) -> Vec<DamagedEntry> {
        let covered = self.metadata().snapshot.index;
        let missing = self.metadata().damaged.range(covered.next()..).map(|(_, damaged)| damaged);
        missing.filter(|damaged| !self.repaired.contains_key(&damaged.index)).cloned().collect()
    }

    /// Accepts a damaged entry from a peer. Returns an error if it cannot be that entry.
    pub fn repair(&mut self, entry: Entry) -> Result<(), String> {
        let index = entry.index;
        let Some(damaged) = self.metadata().damaged.get(&index) else {
            return Err(format!("entry {index} is not damaged"));
        };
        if let Some(term) = damaged.term.filter(|term| *term != entry.term) {
            return Err(format!("entry {index} had term {term}, not {}", entry.term));
        }
        if !possible_terms(self, index).contains(&entry.term) {
            return Err(format!("entry {index} cannot have term {}", entry.term));
        }
        self.repaired.insert(index, entry);
        Ok(())
    }

    fn is_damaged(&self, index: LogIndex) -> bool {
        self.metadata().damaged.contains_key(&index)
    }

    /// Removes the entries from `index` on. At least one of them is damaged, and they were never
    /// committed. Returns an error if that is impossible.
    pub fn cut_from(&mut self, index: LogIndex) -> Result<(), String> {
        if !self.metadata().damaged.keys().any(|damaged| *damaged >= index) {
            return Err(format!("no entry from {index} on is damaged"));
        }
        self.cut(index)
    }

    pub(super) fn cut(&mut self, index: LogIndex) -> Result<(), String> {
        self.writer.contents.metadata.truncate(index)?;
        self.writer.contents.tail.last_index = self.metadata().last_index;
        self.repaired.split_off(&index);
        self.gives_up_data = true;
        Ok(())
    }

    /// Replaces every entry covered by the received snapshot of `mark`, damaged or not. The entries
    /// after them stay if the log has the last entry that the snapshot covers. Otherwise the log
    /// differs from the committed one, and is discarded (paper, figure 13).
    ///
    /// If that entry is damaged and its term is unknown, the next entry decides. If it has an
    /// earlier term than the snapshot, it cannot follow the snapshot, and the log is discarded. If
    /// it has the same or a later term, it comes from a leader that had the snapshot's last entry.
    /// Or it was never committed and never will be, and a leader replaces it like any other (§5.4.2
    /// and figure 8). Returns an error if nothing can be decided.
    pub fn adopt_snapshot(&mut self, mark: &SnapshotMetadata) -> Result<(), String> {
        if self.snapshot_term(mark.index) != Some(mark.term) {
            return Err(format!("there is no snapshot at index {}", mark.index));
        }
        self.metadata().check_mark(mark)?;
        let (at, last) = (mark.index, self.metadata().last_index);
        let has_it = match self.known_term(at) {
            _ if at > last => false,
            Some(term) => term == mark.term,
            None if at == last => false,
            None => {
                let next = at.next();
                let term = self.known_term(next).ok_or_else(|| {
                    format!("entries {at} and {next} are damaged, and their terms are unknown")
                })?;
                term >= mark.term
            }
        };
        if has_it {
            if self.is_damaged(at) {
                self.writer.contents.metadata.forget_entries(at);
            }
            self.writer.contents.metadata.mark(mark.clone())?;
            self.writer.contents.metadata.forget_covered_damage();
        } else {
            self.writer.contents.metadata.discard(mark.clone())?;
        }
        self.repaired.retain(|index, _| has_it && *index > at);
        self.gives_up_data = true;
        self.writer.contents.tail.last_index = self.metadata().last_index;
        Ok(())
    }

    /// Returns the term of an entry, if it is certain.
    fn known_term(&self, index: LogIndex) -> Option<Term> {
        match self.metadata().damaged.get(&index) {
            None => self.metadata().term_at(index),
            Some(damaged) => self.repaired.get(&index).map(|entry| entry.term).or(damaged.term),
        }
    }

    /// Returns the entry from which on the terms are known, and the changes of term after it.
    pub fn terms(&self) -> ((LogIndex, Term), Vec<(LogIndex, Term)>) {
        self.metadata().terms()
    }

    /// Rewrites the whole log and opens it. All repairs and cuts are then durable.
    ///
    /// # Errors
    /// Fails if entries or the snapshot are still missing, if the supplied entries do not fit
    /// together, or if the disk fails or is full. Unless the healed log already has its name, the
    /// damaged log is unchanged.
    pub fn heal(mut self) -> Result<(SegmentLog<D>, Recovered), LogError> {
        if let Some(damaged) = self.damaged().into_iter().next() {
            return Err(corrupt(
                &damaged.file,
                damaged.offset,
                damaged.index,
                "the entry is still missing",
            ));
        }
        if let Some(unusable) = snapshot_repair::damage(&self, self.metadata().snapshot.index) {
            return Err(unusable.clone().into());
        }
        if self.gives_up_data && !self.writer.options.bugs.is(RepairBug::RepairDeletesLastCopy) {
            set_aside::announce(&mut self.io.disk)?;
        }
        self.write_healed()?;
        let (mut log, recovered) =
            SegmentLog::open(self.io.disk, self.writer.contents.identity, self.writer.options)?;
        log.salvaged_end = self.salvaged_end;
        Ok((log, recovered))
    }

    /// Makes the healed log durable under its name. Entries covered by the snapshot are left out.
    /// They were kept for followers that are slightly behind.
    fn write_healed(&mut self) -> Result<(), LogError> {
        let identity = self.writer.contents.identity;
        let sequence = self.writer.contents.current.sequence + 1;
        let (hard_state, mark) = self.writer.appended_state();
        let mut healed =
            WholeSegment::begin(&mut self.io.disk, identity, sequence, hard_state, mark)?;
        while healed.last_index() < self.metadata().last_index {
            let entries = self.next_intact_entries(healed.last_index().next())?;
            healed.append(&mut self.io.disk, entries)?;
        }
        healed.finish(&mut self.io.disk)
    }

    /// Returns some entries from `from` on, read from the log or repaired.
    fn next_intact_entries(&mut self, from: LogIndex) -> Result<Vec<Entry>, LogError> {
        if let Some(entry) = self.repaired.get(&from) {
            return Ok(vec![entry.clone()]);
        }
        let request = ReadRequest { from, to: self.metadata().last_index, max_bytes: GROUP_BYTES };
        let entries = read_blocking(&mut self.io.disk, &self.writer.contents, request)?;
        match entries.is_empty() {
            true => Err(corrupt(
                &self.writer.contents.current.name,
                0,
                from,
                "the entry can no longer be found",
            )),
            false => Ok(entries),
        }
    }
}

fn corrupt(file: &str, offset: u64, index: LogIndex, what: &str) -> LogError {
    LogError::Corrupt { file: file.to_owned(), offset, index, what: what.to_owned() }
}

/// Removes the entries after the damaged entry `index`, which were never committed. Returns an
/// error if that is impossible.
pub fn cut_after(log: &mut SegmentLog<impl Disk>, index: LogIndex) -> Result<(), String> {
    match log.is_damaged(index) {
        true => log.cut(index.next()),
        false => Err(format!("entry {index} is not damaged")),
    }
}

/// Returns the terms that the entry at `index` can have, given the entries around it.
pub fn possible_terms(log: &SegmentLog<impl Disk>, index: LogIndex) -> RangeInclusive<Term> {
    let lowest = log.metadata().term_at(index).max(log.known_term(index.previous()));
    let highest = next_known_term(log, index).map_or(Term(u64::MAX), |(_, term)| term);
    lowest.unwrap_or_default()..=highest
}

/// Returns the first entry from `index` on whose term is certain.
pub fn next_known_term(log: &SegmentLog<impl Disk>, index: LogIndex) -> Option<(LogIndex, Term)> {
    let mut indexes = (index.0..=log.metadata().last_index.0).map(LogIndex);
    indexes.find_map(|at| Some((at, log.known_term(at)?)))
}
