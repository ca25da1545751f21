//! The best complete log that can be put together from damaged files.
//!
//! # The problem
//!
//! If too many nodes are damaged, no repair ends, and an operator must continue with what is left.
//! A start reads a log only up to its damage. But acknowledged entries may lie behind that, or in
//! files that are [set aside](crate::set_aside), and another node may have the entries in between.
//!
//! # The rule
//!
//! A term and an index identify an entry, and all entries before it (Log Matching, paper §5.3). So
//! every intact record counts, whatever file of whatever node has it. An entry is *complete* if its
//! predecessors lead back to an intact snapshot, or to the beginning. The salvaged log ends with
//! the most advanced complete entry (§5.4.1).
//!
//! This does not hold if members may lie.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use bytes::Bytes;

use super::api::Recovered;
use super::disk::{Disk, FileName, Operation};
use super::error::LogError;
use super::format::{EntryKind, Identity, MARK_LEN, RecordKind, parse_segment_name, record_len};
use super::log::SegmentLog;
use super::required_end::newest_sequence;
use super::segment_reader::{ReadablePart, SegmentReader};
use super::set_aside;
use super::snapshot_file::read_intact;
use super::snapshot_format::{TAKING_FILE, parse_snapshot_name, snapshot_name};
use super::snapshots::READ_CHUNK;
use super::startup::list;
use super::whole_segment::{GROUP_BYTES, WholeSegment, create_afresh};
use crate::codec::decode_configuration;
use kvraft_core_api::{Configuration, SnapshotMetadata};
use kvraft_types::{LogIndex, NodeId, Term};

/// Term and index of an entry. The more advanced entry is the greater one.
pub type EntryId = (Term, LogIndex);

/// File of some node.
#[derive(Debug)]
struct Source {
    owner: Identity,
    file: FileName,
    length: u64,
    /// Zero for a snapshot.
    sequence: u64,
}

/// Intact record of an entry.
#[derive(Debug)]
struct FoundEntry {
    source: Rc<Source>,
    offset: u64,
    /// `None` if damage hides the entry before it.
    previous: Option<EntryId>,
}

/// Intact entries of one file that no complete log reaches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StrandedEntries {
    pub node: NodeId,
    pub file: FileName,
    pub first: LogIndex,
    pub last: LogIndex,
}

/// Index of all intact entries and snapshots of some nodes of one cluster.
#[derive(Debug, Default)]
pub struct Salvage {
    entries: BTreeMap<EntryId, FoundEntry>,
    configurations: BTreeMap<EntryId, Configuration>,
    snapshots: BTreeMap<EntryId, (SnapshotMetadata, Rc<Source>)>,
    /// Last hard state that could be read.
    hard_state: Bytes,
}

impl Salvage {
    /// Reads all segments and snapshots of `owner`, including those that are set aside.
    pub fn add(&mut self, disk: &mut impl Disk, owner: Identity) -> Result<(), LogError> {
        // The entries that the log had at the current record, as far back as they are known.
        let mut known = Vec::new();
        for (file, length) in list(disk)? {
            let name = set_aside::parse_name(&file).map_or(file.as_str(), |(former, _)| former);
            let source = |sequence| Rc::new(Source { owner, file: file.clone(), length, sequence });
            if let Some(Ok((sequence, _))) = parse_segment_name(name) {
                let source = source(sequence);
                let mut reader = SegmentReader::new(disk, owner, sequence, &file, length);
                reader.walk(&mut |part| self.add_records(&source, part, &mut known))?;
            } else if parse_snapshot_name(name).is_some()
                && let Some(mark) = read_intact(disk, owner.cluster, &file)
            {
                self.snapshots.insert((mark.term, mark.index), (mark, source(0)));
            }
        }
        Ok(())
    }

    fn add_records(&mut self, source: &Rc<Source>, part: ReadablePart, known: &mut Vec<EntryId>) {
        let before = part.summary.map(|summary| (summary.last_term, summary.last_index));
        if known.last() != before.as_ref() {
            *known = Vec::from_iter(before);
        }
        let mut adjacent = part.start + MARK_LEN;
        for record in part.records {
            // An unreadable record may have been a truncation.
            if record.offset != adjacent {
                known.clear();
            }
            adjacent = record.offset + record_len(record.length);
            let id = (record.term, record.index);
            match record.kind {
                RecordKind::Entry(kind) => {
                    let (source, offset) = (Rc::clone(source), record.offset);
                    let found = FoundEntry { source, offset, previous: None };
                    let entry = self.entries.entry(id).or_insert(found);
                    entry.previous = entry.previous.or(known.last().copied());
                    known.push(id);
                    if kind == EntryKind::Configuration
                        && let Ok(configuration) = decode_configuration(&record.payload)
                    {
                        self.configurations.insert(id, configuration);
                    }
                }
                RecordKind::Truncation => known.retain(|(_, index)| *index < record.index),
                RecordKind::SnapshotInstead => *known = vec![id],
                RecordKind::HardState => self.hard_state = record.payload,
                _ => {}
            }
        }
    }

    /// Returns true if the entry has an intact record, or if an intact snapshot covers its index.
    pub fn contains(&self, id: EntryId) -> bool {
        self.entries.contains_key(&id) || self.snapshots.keys().any(|(_, index)| *index >= id.1)
    }

    fn previous(&self, id: EntryId) -> Option<EntryId> {
        // A leader creates its entries without gaps.
        let of_same_leader = (id.0, id.1.previous());
        let exists = self.entries.contains_key(&of_same_leader)
            || self.snapshots.contains_key(&of_same_leader);
        if exists { Some(of_same_leader) } else { self.entries.get(&id)?.previous }
    }

    /// Returns the last entry of the salvaged log, or zeros if nothing is complete.
    pub fn end(&self) -> EntryId {
        let bases = self.snapshots.keys().copied().chain([EntryId::default()]);
        let mut complete: BTreeSet<_> = bases.collect();
        for id in self.entries.keys() {
            if self.previous(*id).is_some_and(|previous| complete.contains(&previous)) {
                complete.insert(*id);
            }
        }
        complete.pop_last().unwrap_or_default()
    }

    /// Returns the most advanced entry, complete or not.
    pub fn reach(&self) -> EntryId {
        self.entries.keys().chain(self.snapshots.keys()).copied().max().unwrap_or_default()
    }

    /// Returns the entries that are more advanced than the salvaged log.
    pub fn stranded(&self) -> Vec<StrandedEntries> {
        let (term, index) = self.end();
        let beyond: Vec<_> = self.entries.range((term, index.next())..).collect();
        let files = beyond.chunk_by(|one, other| Rc::ptr_eq(&one.1.source, &other.1.source));
        let describe = |entries: &[(&EntryId, &FoundEntry)]| StrandedEntries {
            node: entries[0].1.source.owner.node,
            file: entries[0].1.source.file.clone(),
            first: entries[0].0.1,
            last: entries[entries.len() - 1].0.1,
        };
        files.map(describe).collect()
    }

    /// Returns the snapshot of the salvaged log, and the entries after it.
    fn log(&self) -> (SnapshotMetadata, Vec<EntryId>) {
        let mut entries = Vec::new();
        let mut id = self.end();
        while id != EntryId::default() && !self.snapshots.contains_key(&id) {
            entries.push(id);
            id = self.previous(id).expect("a complete entry has a predecessor");
        }
        entries.reverse();
        (self.snapshots.get(&id).map(|(mark, _)| mark.clone()).unwrap_or_default(), entries)
    }

    /// Describes the salvaged log.
    pub fn recovered(&self) -> Recovered {
        let (snapshot, entries) = self.log();
        let configuration = |id: &EntryId| Some((id.1, self.configurations.get(id)?.clone()));
        let runs = entries.chunk_by(|one, other| one.0 == other.0);
        Recovered {
            hard_state: self.hard_state.clone(),
            log_start: (snapshot.index, snapshot.term),
            configurations: entries.iter().filter_map(configuration).collect(),
            term_runs: runs.map(|run| (run[0].1, run[0].0)).collect(),
            last_index: entries.last().map_or(snapshot.index, |(_, index)| *index),
            snapshot,
            tear: None,
        }
    }

    /// Replaces the log of `identity` on `target` with the salvaged one. `sources` has the disks
    /// that were [added](Self::add). The next start sets the former files aside.
    pub fn write(
        &self,
        sources: &mut BTreeMap<NodeId, impl Disk>,
        target: &mut impl Disk,
        identity: Identity,
        hard_state: Bytes,
    ) -> Result<(), LogError> {
        let (mark, ids) = self.log();
        if let Some((_, source)) = self.snapshots.get(&(mark.term, mark.index)) {
            let disk = sources.get_mut(&source.owner.node).expect("the disk was added");
            copy_snapshot(disk, source, target, &mark)?;
        }
        set_aside::announce(target)?;
        let sequence = newest_sequence(target, identity)? + 1;
        let mut segment = WholeSegment::begin(target, identity, sequence, hard_state, mark)?;
        let records: Vec<_> = ids.iter().map(|id| &self.entries[id]).collect();
        for of_file in records.chunk_by(|one, other| Rc::ptr_eq(&one.source, &other.source)) {
            let Source { owner, file, length, sequence } = &*of_file[0].source;
            let disk = sources.get_mut(&owner.node).expect("the disk was added");
            let mut reader = SegmentReader::new(disk, *owner, *sequence, file, *length);
            let group_of = |record: &FoundEntry| record.offset / GROUP_BYTES as u64;
            for group in of_file.chunk_by(|one, other| group_of(one) == group_of(other)) {
                let entries = group.iter().map(|record| reader.entry(record.offset));
                segment.append(target, entries.collect::<Result<_, _>>()?)?;
            }
        }
        segment.finish(target)
    }
}

fn copy_snapshot(
    disk: &mut impl Disk,
    source: &Source,
    target: &mut impl Disk,
    mark: &SnapshotMetadata,
) -> Result<(), LogError> {
    create_afresh(target, TAKING_FILE)?;
    for offset in (0..source.length).step_by(READ_CHUNK) {
        let read = Operation::Read { file: source.file.clone(), offset, length: READ_CHUNK };
        let bytes = disk.execute(read)?.into_bytes();
        target.execute(Operation::Write { file: TAKING_FILE.into(), offset, bytes, sync: true })?;
    }
    let to = snapshot_name(mark.index, mark.term);
    target.execute(Operation::Rename { from: TAKING_FILE.into(), to })?;
    Ok(())
}

/// Reads all files of `log`, and notes the [end](Salvage::end) of what they hold. Blocks.
pub fn note_end(log: &mut SegmentLog<impl Disk>) {
    let mut salvage = Salvage::default();
    // The end only informs operators, so the files before a failed read will do.
    let _ = salvage.add(&mut log.io.disk, log.writer.contents.identity);
    log.salvaged_end = salvage.end();
}

/// Returns the end that was [noted](note_end), or zeros.
pub fn noted_end(log: &SegmentLog<impl Disk>) -> EntryId {
    log.salvaged_end
}
