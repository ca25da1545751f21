//! Read-only inspection of a log: its contents and its damage.
//!
//! Recovery itself decides what counts. It runs on a read-only disk (see
//! [`ReadOnlyDisk`](super::ReadOnlyDisk)), so the inspection reports what a start would report. In
//! addition, it visits every group of every segment, for callers that need the records.
//!
//! A running node continues to write during the inspection. A write in progress looks like a torn
//! tail and is reported as one. A segment that was opened or deleted after the files were listed
//! looks like a missing one; the caller should then try again.

use serde::Serialize;

use kvraft_core_api::SnapshotMetadata;
use kvraft_types::{LogIndex, Term};

use super::api::{DamagedEntry, LogOptions, Recovered};
use super::disk::{Disk, Operation, Outcome};
use super::error::LogError;
use super::format::{
    EntryKind, HEADER_LEN, Identity, RecordKind, SegmentHeader, parse_segment_name,
};
use super::log::SegmentLog;
use super::segment_reader::SegmentReader;
use super::snapshot_format::{parse_snapshot_name, snapshot_name};

/// Result of an inspection.
#[derive(Debug)]
pub struct Inspection {
    pub identity: Identity,
    pub segments: Vec<InspectedSegment>,
    pub snapshots: Vec<InspectedSnapshot>,
    /// Result of a start and the first entry of the log, or the error with which a start would
    /// fail.
    pub recovered: Result<(Recovered, LogIndex), LogError>,
    /// Entries that cannot be read.
    pub damaged: Vec<DamagedEntry>,
    /// True if anything is damaged, even if no entry is.
    pub is_damaged: bool,
}

/// Segment file.
#[derive(Debug, Serialize)]
pub struct InspectedSegment {
    pub file: String,
    pub sequence: u64,
    pub version: u32,
    pub first_index: LogIndex,
    /// Length of the file in bytes.
    pub length: u64,
    /// Offset at which the readable groups end.
    pub end: u64,
    pub groups: u64,
    pub entries: u64,
}

/// Snapshot file. The one from which the log continues is listed even if it is missing.
#[derive(Debug, Serialize)]
pub struct InspectedSnapshot {
    pub file: String,
    pub index: LogIndex,
    pub term: Term,
    pub bytes: u64,
    /// Description of the damage, if any. A snapshot newer than the newest mark is not checked.
    pub damage: Option<String>,
}

/// Record, as passed to the caller.
#[derive(Clone, Debug, Serialize)]
pub struct InspectedRecord {
    pub file: String,
    pub offset: u64,
    pub kind: &'static str,
    pub term: Term,
    pub index: LogIndex,
    /// Length of the payload in bytes.
    pub bytes: usize,
    /// Offset at which the record's group ends.
    #[serde(skip)]
    pub group_end: u64,
}

/// Inspects the log on `disk`, and passes each record to `visit`.
///
/// # Errors
/// Fails if there is no log or if the disk fails. Damage in an existing log is not an error, but
/// part of the result.
pub fn inspect<D: Disk>(
    mut disk: D,
    visit: &mut dyn FnMut(&InspectedRecord),
) -> Result<Inspection, LogError> {
    let Outcome::Files(files) = disk.execute(Operation::List)? else {
        return Err(LogError::NotInitialised);
    };
    let (mut identity, mut segments) = (None, Vec::new());
    for (file, length) in files.iter().filter(|(name, _)| parse_segment_name(name).is_some()) {
        let read = Operation::Read { file: file.clone(), offset: 0, length: HEADER_LEN };
        // Recovery reports damaged headers.
        let Ok(header) = SegmentHeader::decode(&disk.execute(read)?.into_bytes()) else { continue };
        identity.get_or_insert(header.identity);
        segments.push(walk(&mut disk, &header, file, *length, visit)?);
    }
    let Some(identity) = identity else { return Err(LogError::NotInitialised) };
    let named = files.iter().filter_map(|(file, bytes)| {
        let (index, term) = parse_snapshot_name(file)?.ok()?;
        Some(InspectedSnapshot { file: file.clone(), index, term, bytes: *bytes, damage: None })
    });
    let mut snapshots: Vec<_> = named.collect();
    let options = LogOptions { zero_ahead_bytes: 0, segment_bytes: 0, ..LogOptions::default() };
    let (mut damaged, mut is_damaged) = (Vec::new(), true);
    let recovered = match SegmentLog::open_damaged(disk, identity, options) {
        Err(error) => Err(error),
        Ok((mut log, recovered, found)) => {
            (damaged, is_damaged) = (log.damaged(), found);
            let SnapshotMetadata { index, term, .. } = recovered.snapshot;
            let file = snapshot_name(index, term);
            if index > LogIndex(0) && snapshots.iter().all(|found| found.file != file) {
                snapshots.push(InspectedSnapshot { file, index, term, bytes: 0, damage: None });
            }
            for snapshot in snapshots.iter_mut().filter(|s| s.index <= recovered.snapshot.index) {
                let loaded = log.load_snapshot(snapshot.index, &mut |_| Ok(()));
                snapshot.damage = loaded.err().map(|error| error.to_string());
                is_damaged |= snapshot.damage.is_some();
            }
            Ok((recovered, log.status().first_index))
        }
    };
    Ok(Inspection { identity, segments, snapshots, recovered, damaged, is_damaged })
}

/// Visits the groups of a segment, and continues behind damaged ones.
fn walk<D: Disk>(
    disk: &mut D,
    header: &SegmentHeader,
    file: &str,
    length: u64,
    visit: &mut dyn FnMut(&InspectedRecord),
) -> Result<InspectedSegment, LogError> {
    let mut segment = InspectedSegment {
        file: file.to_owned(),
        sequence: header.sequence,
        version: super::format::VERSION,
        first_index: header.first_index,
        length,
        end: HEADER_LEN as u64,
        groups: 0,
        entries: 0,
    };
    let mut reader = SegmentReader::new(disk, header.identity, header.sequence, file, length);
    reader.walk(&mut |part| {
        let Some(group_end) = part.next else { return };
        segment.groups += u64::from(part.is_complete);
        segment.end = group_end;
        for record in &part.records {
            segment.entries += u64::from(matches!(record.kind, RecordKind::Entry(_)));
            let (kind, bytes) = (kind(record.kind), record.length);
            let (offset, term, index) = (record.offset, record.term, record.index);
            let file = file.to_owned();
            visit(&InspectedRecord { file, offset, kind, term, index, bytes, group_end });
        }
    })?;
    Ok(segment)
}

fn kind(kind: RecordKind) -> &'static str {
    match kind {
        RecordKind::Entry(EntryKind::Noop) => "noop",
        RecordKind::Entry(EntryKind::Command) => "command",
        RecordKind::Entry(EntryKind::Configuration) => "configuration",
        RecordKind::HardState => "hard-state",
        RecordKind::Truncation => "truncation",
        RecordKind::SnapshotMark => "snapshot-mark",
        RecordKind::SnapshotInstead => "snapshot-instead",
        RecordKind::DurableMark => "durable-mark",
        RecordKind::Configuration => "newest-configuration",
        RecordKind::Seal => "seal",
    }
}
