//! Recovery of a log after any stop.
//!
//! [`format`](super::format) describes what each crash leaves behind, and the rule that
//! distinguishes a torn tail from corruption. This module applies that rule. It reads the segments
//! in order, a chunk at a time, and keeps only the index of the entries. So its memory use is
//! bounded by the largest group, not by the length of the log.
//!
//! Recovery changes nothing before it has read everything: a log that is refused stays as it was.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::api::{LogOptions, TornTail};
use super::damage::{DamageReport, DamagedRegion};
use super::disk::Disk;
use super::error::LogError;
use super::format::{EntryKind, HEADER_LEN, Identity, MARK_LEN, Mark, RecordKind};
use super::metadata::LogMetadata;
use super::replay::RecordSource;
use super::required_end::{EndMarker, LogEnd, lost_end_evidence};
use super::segment_discovery::{FoundSegment, SegmentDiscovery, read_headers};
use super::segment_reader::{Group, GroupError, Record, SegmentReader};
use super::segments::{ActiveSegment, SegmentFile};
use super::set_aside::{self, PENDING_FILE};
use super::snapshot_discovery::{SnapshotDiscovery, newest_beyond};
use super::snapshot_file::SnapshotFile;
use super::startup::{delete_durably, delete_temporary, grow, list, sync_recovered};
use super::torn_tail::{SegmentEnd, truncate_torn_tail_and_sync};
use super::whole_segment::GROUP_BYTES;
use kvraft_core_api::SnapshotMetadata;
use kvraft_types::LogIndex;
use kvraft_types::known_bugs::{Bug, RepairBug};

/// Recovered log.
pub struct RecoveredLog {
    pub metadata: LogMetadata,
    pub segments: BTreeMap<u64, SegmentFile>,
    pub snapshots: BTreeMap<LogIndex, SnapshotFile>,
    pub current: ActiveSegment,
    pub torn_tail: Option<TornTail>,
    pub set_aside: Vec<String>,
    /// True if anything was damaged, even if no entry was. In that case nothing was changed, and
    /// even a torn tail is still there.
    pub is_damaged: bool,
}

/// Recovers the log; see [`SegmentLog::open`](super::SegmentLog::open). With `tolerate`, damage is
/// treated as described at [`SegmentLog::open_damaged`](super::SegmentLog::open_damaged).
pub fn open<D: Disk>(
    disk: &mut D,
    identity: Identity,
    options: &LogOptions,
    tolerate: bool,
) -> Result<RecoveredLog, LogError> {
    // The marker is read first, so that it is never ahead of a log whose node still runs.
    let marker = EndMarker::read(disk, identity);
    let files = list(disk)?;
    let SegmentDiscovery { segments, obsolete } = read_headers(disk, identity, &files)?;
    let Some(oldest) = segments.first() else { return Err(LogError::NotInitialised) };
    let mut metadata = LogMetadata::empty(oldest.header.first_index, options.index_spacing_bytes);
    let mut damage = DamageReport::new(tolerate);
    let cut_corruption = options.bugs.is(Bug::CorruptionCut);
    let mut end = None;
    for (position, segment) in segments.iter().enumerate() {
        let previous_end = segments.get(position + 1).map(|next| next.header.previous_end);
        let sequence = segment.header.sequence;
        let reader = SegmentReader::new(disk, identity, sequence, &segment.file, segment.length);
        let (metadata, damage) = (&mut metadata, &mut damage);
        let mut recovery = SegmentRecovery { reader, segment, metadata, damage, cut_corruption };
        end = Some(recovery.read(position == 0, previous_end)?);
    }
    let (Some(last), Some(end)) = (segments.last(), end) else {
        return Err(LogError::NotInitialised);
    };
    damage.finish(&metadata)?;
    metadata.forget_covered_damage();
    let required = LogEnd::required_by(&files);
    let found = LogEnd { sequence: last.header.sequence, offset: end.offset };
    let recorded = required.iter().copied().chain(marker.map(|marker| marker.end)).max();
    let ignores_loss = cut_corruption
        || options.bugs.is(Bug::SyncRetried)
        || options.bugs.is(RepairBug::LostEndIgnored);
    let was_longer =
        marker.is_some_and(|it| it.end.sequence == found.sequence && it.length > last.length);
    if !ignores_loss && let Some(what) = lost_end_evidence(last, &end, recorded, was_longer) {
        let (file, index) = (last.file.clone(), metadata.last_index.next());
        return Err(LogError::Corrupt { file, offset: end.offset, index, what });
    }
    // A file that has lost only unused space needs no peer, but its disk is not to be trusted.
    damage.found |= tolerate && !ignores_loss && was_longer;
    // The log deletes the marked snapshot, and segments before its end, only after the mark of a
    // newer snapshot. So if one of them is missing and a newer snapshot exists, its mark was lost,
    // in a last group that would otherwise look torn. A required end rules that out.
    let newer = newest_beyond(&files, &metadata.snapshot).filter(|_| required.is_empty());
    let lost_mark = newer.map(|snapshot| LogError::Corrupt {
        file: last.file.clone(),
        offset: end.offset,
        index: metadata.last_index.next(),
        what: format!(
            "the record that names {snapshot} is missing; it was durable, because the data before \
             that snapshot is already deleted"
        ),
    });
    if let Err(gap) = check_beginning(&metadata, oldest) {
        return Err(lost_mark.unwrap_or(gap));
    }
    let mut discovery = SnapshotDiscovery::scan(disk, identity, &files, &metadata.snapshot)?;
    match (discovery.unusable(), lost_mark) {
        (_, Some(lost_mark)) if discovery.is_missing => return Err(lost_mark),
        (Some(unusable), _) if !tolerate => return Err(unusable.into()),
        (unusable, _) => damage.found |= unusable.is_some(),
    }
    let (mut torn_tail, mut capacity) = (None, last.length);
    if damage.found {
        sync_recovered(disk, last)?;
    } else {
        delete_temporary(disk, &files)?;
        torn_tail = truncate_torn_tail_and_sync(disk, last, &end, &metadata)?;
        // Only after the data that replaces these files is durable under its name.
        let mut replaced = [discovery.orphans, obsolete].concat();
        if files.iter().any(|(name, _)| name == PENDING_FILE) {
            let older = discovery.snapshots.extract_if(..metadata.snapshot.index, |_, _| true);
            replaced.extend(older.map(|(_, snapshot)| snapshot.name()));
            set_aside::finish(disk, replaced, oldest.header.sequence)?;
        } else {
            delete_durably(disk, replaced)?;
        }
        delete_durably(disk, required.into_iter().map(LogEnd::marker_name).collect())?;
        capacity = grow(disk, last, end.offset, options.segment_bytes)?;
    }
    let current = ActiveSegment {
        sequence: last.header.sequence,
        name: last.file.clone(),
        offset: end.offset,
        durable_to: end.offset,
        capacity,
        zeroed_to: end.offset,
    };
    let segments = segment_files(&segments, capacity);
    let (snapshots, is_damaged) = (discovery.snapshots, damage.found);
    let set_aside = set_aside::find(disk)?;
    Ok(RecoveredLog { metadata, segments, snapshots, current, torn_tail, set_aside, is_damaged })
}

/// Returns the state after the groups of `segments` that come before the first damage.
pub fn read_until_damage<D: Disk>(
    disk: &mut D,
    identity: Identity,
    segments: &[FoundSegment],
) -> Result<LogMetadata, LogError> {
    let oldest = segments[0].header;
    let spacing = LogOptions::default().index_spacing_bytes;
    let mut metadata = LogMetadata::empty(oldest.first_index, spacing);
    for (position, segment) in segments.iter().enumerate() {
        let sequence = segment.header.sequence;
        let next = segments.get(position + 1).filter(|next| next.header.sequence == sequence + 1);
        let known_end = next.map(|it| it.header.previous_end).filter(|end| *end <= segment.length);
        let reader = SegmentReader::new(disk, identity, sequence, &segment.file, segment.length);
        let (metadata, damage) = (&mut metadata, &mut DamageReport::new(false));
        let mut recovery =
            SegmentRecovery { reader, segment, metadata, damage, cut_corruption: false };
        match recovery.read(position == 0, known_end) {
            Ok(_) if known_end.is_some() => continue,
            Ok(SegmentEnd { offset, .. }) | Err(LogError::Corrupt { offset, .. }) => {
                recovery.salvage_members(offset)?;
            }
            Err(error @ LogError::Disk(_)) => return Err(error),
            Err(_) => {}
        }
        break;
    }
    Ok(metadata)
}

/// Checks that there is no gap between the snapshot and the log.
fn check_beginning(metadata: &LogMetadata, oldest: &FoundSegment) -> Result<(), LogError> {
    let wanted = metadata.snapshot.index.next();
    if metadata.first_index() <= wanted {
        return Ok(());
    }
    Err(LogError::MissingSegment {
        sequence: oldest.header.sequence.saturating_sub(1),
        index: wanted,
        evidence: format!("the oldest is {}, and no snapshot covers earlier entries", oldest.file),
    })
}

/// Returns the files of all segments. The last one has been extended to `capacity`.
pub fn segment_files(segments: &[FoundSegment], capacity: u64) -> BTreeMap<u64, SegmentFile> {
    let ends = segments.iter().skip(1).map(|next| Some(next.header.previous_end));
    let each = segments.iter().zip(ends.chain([None]));
    each.map(|(segment, end)| {
        let length = if end.is_some() { segment.length } else { capacity };
        let name = segment.file.clone();
        (segment.header.sequence, SegmentFile { name, length, end: end.unwrap_or(0) })
    })
    .collect()
}

/// Recovery of a single segment.
struct SegmentRecovery<'a, D: Disk> {
    reader: SegmentReader<'a, D>,
    segment: &'a FoundSegment,
    metadata: &'a mut LogMetadata,
    damage: &'a mut DamageReport,
    /// Reintroduced bug: cuts data even if it is proven to have been durable.
    cut_corruption: bool,
}

impl<D: Disk> SegmentRecovery<'_, D> {
    /// Reads the whole segment, up to `known_end` if the next segment states where this one ends.
    fn read(&mut self, oldest: bool, known_end: Option<u64>) -> Result<SegmentEnd, LogError> {
        let opening = HEADER_LEN as u64;
        let mut offset = match self.reader.group(opening, self.segment.length)? {
            Ok(group) => {
                self.apply_opening(&group, oldest)?;
                group.end
            }
            Err(error) if self.damage.tolerate && !oldest && !self.damage.is_pending() => {
                match self.skip_damaged_opening(known_end, &error)? {
                    Some(next) => next,
                    None => return Ok(SegmentEnd::at(opening)),
                }
            }
            Err(GroupError { offset, what }) => return Err(self.corrupt(offset, &what)),
        };
        if known_end.is_some_and(|end| end < offset || end > self.segment.length) {
            let what = "the file does not reach the end that the next segment's header gives";
            return Err(self.corrupt(self.segment.length, what));
        }
        loop {
            if known_end == Some(offset) {
                return Ok(SegmentEnd::at(offset));
            }
            let limit = known_end.unwrap_or(self.segment.length);
            match self.reader.group(offset, limit)? {
                Ok(group) => {
                    self.check_mark(offset, &group.mark)?;
                    for record in &group.records {
                        self.apply(record)?;
                    }
                    offset = group.end;
                }
                Err(error) if self.cut_corruption && known_end.is_none() => {
                    return self.torn_tail_or_corruption(offset, &error);
                }
                Err(error) if self.damage.tolerate => {
                    match self.salvage(offset, known_end, &error)? {
                        Some(next) => offset = next,
                        None => return self.torn_tail_or_corruption(offset, &error),
                    }
                }
                Err(error) if known_end.is_some() => {
                    return Err(self.corrupt(error.offset, &error.what));
                }
                Err(error) => return self.torn_tail_or_corruption(offset, &error),
            }
        }
    }

    /// Adds the last readable configuration of the damaged group at `offset`, without its entry. In
    /// a healed log, that group may hold all entries, and the node must know whom to ask.
    fn salvage_members(&mut self, offset: u64) -> Result<(), LogError> {
        let reach = 2 * GROUP_BYTES as u64;
        let end = self.segment.length.min(offset + reach);
        let records = self.reader.salvage(offset.saturating_sub(reach) & !7, end)?;
        let kind = RecordKind::Entry(EntryKind::Configuration);
        let is_new = |it: &&Record| it.kind == kind && it.index > self.metadata.last_index;
        if let Some(record) = records.iter().rfind(is_new) {
            let members = self.source().configuration(self.metadata, record)?;
            self.metadata.configurations.push((record.index, members));
        }
        Ok(())
    }

    /// Handles a valid mark: it must agree with the records before it.
    fn check_mark(&mut self, offset: u64, mark: &Mark) -> Result<(), LogError> {
        let segment = self.segment;
        let source = RecordSource { file: &segment.file, sequence: segment.header.sequence };
        self.damage.check_mark(source, offset, self.metadata, mark.summary)
    }

    /// Skips a damaged opening group, which only repeats known data. Returns the offset at which to
    /// continue, or `None` if nothing follows.
    fn skip_damaged_opening(
        &mut self,
        known_end: Option<u64>,
        error: &GroupError,
    ) -> Result<Option<u64>, LogError> {
        self.check_first_index()?;
        self.metadata.begin_segment();
        self.damage.found = true;
        let limit = known_end.unwrap_or(self.segment.length);
        let trailing = self.reader.scan_trailing(HEADER_LEN as u64, limit)?;
        let next = trailing.proof.map(|(_, group)| group).or(known_end);
        if next.is_some() {
            self.damage.add(DamagedRegion {
                file: self.segment.file.clone(),
                sequence: self.segment.header.sequence,
                offset: error.offset,
                what: error.what.clone(),
                records: Vec::new(),
            });
        }
        Ok(next)
    }

    /// Notes the readable part of the damaged group at `offset`. Returns the offset at which to
    /// continue, or `None` if there is no damage but the end of the log.
    fn salvage(
        &mut self,
        offset: u64,
        known_end: Option<u64>,
        error: &GroupError,
    ) -> Result<Option<u64>, LogError> {
        let limit = known_end.unwrap_or(self.segment.length);
        let trailing = self.reader.scan_trailing(offset, limit)?;
        let Some(next) = trailing.proof.map(|(_, group)| group).or(known_end) else {
            return Ok(None);
        };
        if let Ok(mark) = self.reader.mark(offset, limit)? {
            self.check_mark(offset, &mark)?;
        }
        let records = self.reader.salvage(offset, next)?;
        self.damage.add(DamagedRegion {
            file: self.segment.file.clone(),
            sequence: self.segment.header.sequence,
            offset: error.offset,
            what: error.what.clone(),
            records,
        });
        Ok(Some(next))
    }

    /// Handles an incomplete group at `offset`. The log ends there, complete or torn, unless
    /// something behind the group proves that it was durable.
    fn torn_tail_or_corruption(
        &mut self,
        offset: u64,
        error: &GroupError,
    ) -> Result<SegmentEnd, LogError> {
        let trailing = self.reader.scan_trailing(offset, self.segment.length)?;
        if self.cut_corruption && trailing.proof.is_some() {
            return Ok(SegmentEnd { torn_to: Some(self.segment.length), ..SegmentEnd::at(offset) });
        }
        if let Some((proof, _)) = trailing.proof {
            let what =
                format!("{} (the record at offset {proof} proves that it was durable)", error.what);
            return Err(self.corrupt(error.offset, &what));
        }
        let torn_to = trailing.last_data.filter(|end| *end > offset);
        let reach = match self.reader.mark(offset, self.segment.length)? {
            Ok(mark) => offset.saturating_add(mark.length),
            Err(_) => torn_to.unwrap_or(offset).min(offset + MARK_LEN),
        };
        Ok(SegmentEnd { offset, torn_to, reach })
    }

    fn check_first_index(&self) -> Result<(), LogError> {
        let first_index = self.segment.header.first_index;
        if first_index != self.metadata.last_index.next() {
            let what = format!(
                "the segment begins with entry {first_index}, but the previous one ends with {}",
                self.metadata.last_index
            );
            return Err(self.corrupt(0, &what));
        }
        Ok(())
    }

    /// Applies the opening group, which repeats the state at the end of the previous segment. The
    /// oldest segment provides that state; in all others it must be equal.
    fn apply_opening(&mut self, group: &Group, oldest: bool) -> Result<(), LogError> {
        if !oldest {
            self.check_mark(HEADER_LEN as u64, &group.mark)?;
        }
        self.metadata.begin_segment();
        self.check_first_index()?;
        let mut configurations = Vec::new();
        let mut seen = Vec::new();
        let mut records = group.records.iter().peekable();
        while let Some(record) = records.next_if(|record| is_opening_record(record.kind)) {
            seen.push(record.kind);
            match record.kind {
                RecordKind::HardState if !oldest && !self.damage.replaces_hard_state() => {
                    if self.metadata.hard_state != record.payload {
                        return Err(self.differs(record, "hard state"));
                    }
                }
                RecordKind::HardState => {
                    self.metadata.hard_state = Bytes::copy_from_slice(&record.payload);
                }
                RecordKind::SnapshotMark if !oldest => {
                    if self.metadata.snapshot != self.mark(record)? {
                        return Err(self.differs(record, "snapshot mark"));
                    }
                }
                RecordKind::SnapshotMark => self.metadata.snapshot = self.mark(record)?,
                _ => {
                    let configuration = self.source().configuration(self.metadata, record)?;
                    configurations.push((record.index, configuration));
                }
            }
        }
        let wanted = &[RecordKind::HardState, RecordKind::SnapshotMark];
        let others = seen.get(wanted.len()..).unwrap_or_default();
        if !seen.starts_with(wanted) || others.iter().any(|k| *k != RecordKind::Configuration) {
            return Err(self.corrupt(HEADER_LEN as u64, "its opening group is invalid"));
        }
        if oldest {
            // Their entries were in segments that are deleted, and this snapshot mark does not
            // cover them.
            let index = self.metadata.snapshot.index;
            let first = self.segment.header.first_index;
            configurations.retain(|(at, _)| *at > index && *at < first);
            self.metadata.configurations = configurations;
        } else if !self.metadata.damaged.is_empty() {
            // The damaged entries may have included configurations.
            self.metadata.configurations = configurations;
        } else if self.metadata.configurations != configurations {
            let what = "its configurations differ from those at the end of the previous segment";
            return Err(self.corrupt(HEADER_LEN as u64, what));
        }
        records.try_for_each(|record| self.apply(record))
    }

    fn source(&self) -> RecordSource<'_> {
        RecordSource { file: &self.segment.file, sequence: self.segment.header.sequence }
    }

    fn apply(&mut self, record: &Record) -> Result<(), LogError> {
        let segment = self.segment;
        let source = RecordSource { file: &segment.file, sequence: segment.header.sequence };
        source.apply(self.metadata, record)
    }

    fn mark(&self, record: &Record) -> Result<SnapshotMetadata, LogError> {
        self.source().mark(self.metadata, record)
    }

    fn differs(&self, record: &Record, what: &str) -> LogError {
        self.corrupt(
            record.offset,
            &format!("its {what} differs from the one at the end of the previous segment"),
        )
    }

    fn corrupt(&self, offset: u64, what: &str) -> LogError {
        self.source().corrupt(self.metadata, offset, what)
    }
}

/// Returns true for the kinds of records with which a segment opens.
fn is_opening_record(kind: RecordKind) -> bool {
    matches!(kind, RecordKind::HardState | RecordKind::SnapshotMark | RecordKind::Configuration)
}
