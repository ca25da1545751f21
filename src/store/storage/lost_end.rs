//! The readable beginning of a log that has lost an unknown part.
//!
//! # The problem
//!
//! A segment is shortened, zeroed, deleted or replaced by an older copy. Unlike after a flipped
//! bit, no later record says which entries and votes are gone.
//!
//! # The rule
//!
//! The records before the damage are an earlier state of the log. [`open`] returns that state
//! together with the error, and changes no file. The caller must not vote with it, but it can
//! [`give_up`] the rest and let its core recover from the peers.

use bytes::Bytes;

use super::api::{LogOptions, Recovered};
use super::disk::Disk;
use super::error::LogError;
use super::format::{Identity, VOID_BEFORE, parse_segment_name};
use super::log::SegmentLog;
use super::metadata::LogMetadata;
use super::recovery::{self, RecoveredLog, read_until_damage, segment_files};
use super::required_end::newest_sequence;
use super::salvage;
use super::segment_discovery::{FoundSegment, read_header};
use super::segments::ActiveSegment;
use super::snapshot_discovery::SnapshotDiscovery;
use super::startup::list;
use kvraft_types::LogIndex;

/// Log as a start finds it.
pub struct OpenedLog<D: Disk> {
    pub log: SegmentLog<D>,
    pub recovered: Recovered,
    /// True if the log must heal before it accepts writes.
    pub is_damaged: bool,
    /// Damage behind which nothing is known.
    pub lost_end: Option<LogError>,
}

/// Like [`SegmentLog::open_damaged`], but opens the part before damage that cannot be localised.
///
/// # Errors
/// Fails with that damage if no readable part names the members.
pub fn open<D: Disk>(
    mut disk: D,
    identity: Identity,
    options: LogOptions,
) -> Result<OpenedLog<D>, LogError> {
    let (found, lost_end) = match recovery::open(&mut disk, identity, &options, true) {
        Ok(found) => (found, None),
        Err(error @ (LogError::Corrupt { .. } | LogError::MissingSegment { .. })) => {
            let Some(found) = read_beginning(&mut disk, identity)? else { return Err(error) };
            (found, Some(error))
        }
        Err(error) => return Err(error),
    };
    let (mut log, recovered) = SegmentLog::from_recovered(disk, identity, options, found);
    if log.has_set_aside() && !log.is_damaged {
        salvage::note_end(&mut log);
    }
    Ok(OpenedLog { is_damaged: log.is_damaged, log, recovered, lost_end })
}

/// Removes the entries from `from` on, and replaces the hard state. Both become durable when the
/// log [heals](SegmentLog::heal).
///
/// # Panics
/// Panics if the snapshot covers entry `from`, or if the log lacks the entry before it.
pub fn give_up(log: &mut SegmentLog<impl Disk>, from: LogIndex, hard_state: Bytes) {
    log.cut(from).expect("the cut lies between the snapshot and the end");
    log.writer.contents.metadata.hard_state = hard_state;
}

fn read_beginning(
    disk: &mut impl Disk,
    identity: Identity,
) -> Result<Option<RecoveredLog>, LogError> {
    let files = list(disk)?;
    let mut segments = Vec::new();
    let newest = newest_sequence(disk, identity)?;
    for (file, length) in &files {
        let Some(Ok(name)) = parse_segment_name(file) else { continue };
        let header = match read_header(disk, identity, name, file) {
            Err(LogError::Corrupt { .. }) => continue,
            header => header?,
        };
        if header.previous_end == VOID_BEFORE {
            segments.clear();
        }
        segments.push(FoundSegment { file: file.clone(), length: *length, header });
    }
    for first in 0..segments.len() {
        let segments = &segments[first..];
        let mut metadata = read_until_damage(disk, identity, segments)?;
        if metadata.configurations.is_empty() && metadata.snapshot.index == LogIndex(0) {
            continue;
        }
        drop_entries_after_gap(&mut metadata);
        let snapshots = SnapshotDiscovery::scan(disk, identity, &files, &metadata.snapshot)?;
        return Ok(Some(RecoveredLog {
            metadata,
            segments: segment_files(segments, 0),
            snapshots: snapshots.snapshots,
            current: ActiveSegment { sequence: newest, ..ActiveSegment::default() },
            torn_tail: None,
            set_aside: Vec::new(),
            is_damaged: true,
        }));
    }
    Ok(None)
}

/// Entries that do not adjoin the snapshot are useless. Their configurations still name the peers.
fn drop_entries_after_gap(metadata: &mut LogMetadata) {
    if metadata.first_index() > metadata.snapshot.index.next() {
        let configurations = std::mem::take(&mut metadata.configurations);
        metadata.discard(metadata.snapshot.clone()).expect("the mark is the current one");
        metadata.configurations = configurations;
    }
}
