//! Writing a running log again, after another program has deleted or changed its files.
//!
//! # The problem
//!
//! An open handle preserves a deleted file, but not one that was overwritten or truncated. So the
//! files cannot be the source. The process still has the same information in another form:
//!
//! ```text
//!   entries   1 ………………………… applied ……………… durable ……………… last
//!   source    │ state machine    │ recent entries │ tail           │   and the hard state
//! ```
//!
//! # The rule
//!
//! The state becomes a snapshot, and the rest becomes one segment (`whole_segment`) that
//! replaces all others. It includes the writes that were not durable yet, which is the same as if
//! they had completed. An entry that is not in memory is read from the old files. If that fails
//! too, it is written as a damaged entry: the node may have acknowledged it, and must not vote as
//! if it had never had it.
//!
//! These are functions and not methods, because the methods of [`SegmentLog`] are public API.

use bytes::Bytes;

use super::disk::{Disk, Operation};
use super::entry_reader::{ReadRequest, read_blocking};
use super::error::LogError;
use super::format::HEALED_FILE;
use super::log::SegmentLog;
use super::recent_entries::memory_of;
use super::required_end::LogEnd;
use super::snapshot_format::{SnapshotEncoder, TAKING_FILE, snapshot_name};
use super::whole_segment::{GROUP_BYTES, WholeSegment, create_afresh};
use kvraft_core_api::{Entry, SnapshotMetadata};
use kvraft_types::{ClusterId, LogIndex, Term};

/// State from which a rewritten log continues.
pub struct Base<'a> {
    pub mark: SnapshotMetadata,
    /// Parts of its snapshot.
    pub parts: &'a mut dyn Iterator<Item = Bytes>,
}

/// Makes the log keep the entries after `covered` in memory once it has written or read them.
/// Beyond `max_bytes`, it drops the oldest ones.
pub fn keep_entries_after(log: &mut SegmentLog<impl Disk>, covered: LogIndex, max_bytes: usize) {
    log.writer.contents.tail.recent.keep_after(covered, max_bytes);
}

/// Returns the position that a log must reach to replace `log`.
pub(crate) fn durable_end(log: &SegmentLog<impl Disk>) -> LogEnd {
    let segment = &log.writer.contents.current;
    LogEnd { sequence: segment.sequence, offset: segment.durable_to }
}

/// Writes everything that was appended to `log` onto `target`, which may be the same directory.
/// Returns the number of entries that had to be written as damaged. Blocks, and `log` must not be
/// used afterwards.
///
/// Without a `base`, or if the log has marked a newer snapshot, the log continues from the marked
/// one. The next start [replaces](super::snapshot_repair) that if its file is missing.
pub fn rewrite(
    log: &mut SegmentLog<impl Disk>,
    base: Option<Base<'_>>,
    target: &mut impl Disk,
) -> Result<u64, LogError> {
    assert!(!log.is_damaged, "cannot rewrite a log before it is repaired");
    write_log(log, base, target).inspect_err(|_| {
        // The disk may be full, and a start that refuses the log would not free this space.
        for file in [TAKING_FILE, HEALED_FILE] {
            let _ = target.execute(Operation::Delete { file: file.to_owned() });
        }
    })
}

fn write_log(
    log: &mut SegmentLog<impl Disk>,
    base: Option<Base<'_>>,
    target: &mut impl Disk,
) -> Result<u64, LogError> {
    let (hard_state, mut mark) = log.writer.appended_state();
    let identity = log.writer.contents.identity;
    if let Some(base) = base.filter(|base| base.mark.index >= mark.index.max(LogIndex(1))) {
        write_snapshot(target, identity.cluster, &base.mark, base.parts)?;
        mark = base.mark;
    }
    // A segment change that was under way may have taken the next number.
    let sequence = log.writer.contents.current.sequence + 2;
    let mut segment = WholeSegment::begin(target, identity, sequence, hard_state, mark)?;
    let mut lost = 0;
    while segment.last_index() < log.writer.contents.tail.last_index {
        let from = segment.last_index().next();
        match find_entries(log, from)? {
            Found::Entries(entries) => segment.append(target, entries)?,
            Found::Lost { last, term } => {
                lost += from.distance_to(last.next());
                segment.append_lost(target, last, term)?;
            }
        }
    }
    segment.finish(target)?;
    Ok(lost)
}

fn write_snapshot(
    target: &mut impl Disk,
    cluster: ClusterId,
    mark: &SnapshotMetadata,
    parts: &mut dyn Iterator<Item = Bytes>,
) -> Result<(), LogError> {
    create_afresh(target, TAKING_FILE)?;
    let mut write = |offset, bytes, sync| {
        target.execute(Operation::Write { file: TAKING_FILE.to_owned(), offset, bytes, sync })
    };
    let (mut encoder, header) = SnapshotEncoder::begin(cluster, mark);
    write(0, header, false)?;
    for part in parts {
        write(encoder.offset(), encoder.part(&part), false)?;
    }
    write(encoder.offset(), encoder.end(), true)?;
    let to = snapshot_name(mark.index, mark.term);
    target.execute(Operation::Rename { from: TAKING_FILE.to_owned(), to })?;
    target.execute(Operation::SyncDirectory)?;
    Ok(())
}

/// Result of the search for the entries from some index on.
enum Found {
    Entries(Vec<Entry>),
    /// The entries up to `last`, all of `term`, are neither in memory nor readable.
    Lost {
        last: LogIndex,
        term: Term,
    },
}

fn find_entries(log: &mut SegmentLog<impl Disk>, from: LogIndex) -> Result<Found, LogError> {
    let contents = &log.writer.contents;
    let tail = &contents.tail;
    if from >= tail.first_index() {
        return Ok(Found::Entries(tail.read(from, tail.last_index, GROUP_BYTES)));
    }
    let in_memory = tail.recent.iter_from(from).next().map_or(tail.first_index(), |it| it.index);
    if from == in_memory {
        let mut entries = Vec::new();
        let mut bytes = 0;
        for (entry, index) in tail.recent.iter_from(from).zip(from.0..) {
            if entry.index != LogIndex(index) || bytes >= GROUP_BYTES {
                break;
            }
            bytes += memory_of(entry);
            entries.push(entry.clone());
        }
        return Ok(Found::Entries(entries));
    }
    // One damaged record fails a whole read. A scan can begin again at the next anchor.
    let next_anchor = contents.metadata.locate(from).and_then(|range| range.end);
    let next_anchor = next_anchor.map_or(in_memory, |anchor| anchor.min(in_memory));
    for end in [in_memory, next_anchor] {
        let request = ReadRequest { from, to: end.previous(), max_bytes: GROUP_BYTES };
        match read_blocking(&mut log.io.disk, contents, request) {
            Ok(entries) if !entries.is_empty() => return Ok(Found::Entries(entries)),
            _ => {}
        }
    }
    let term = contents.metadata.term_at(from).ok_or_else(|| LogError::Corrupt {
        file: contents.current.name.clone(),
        offset: 0,
        index: from,
        what: "the entry can no longer be found".to_owned(),
    })?;
    let mut term_starts = contents.metadata.term_runs.iter().map(|(first, _)| *first);
    let next_term = term_starts.find(|first| *first > from).unwrap_or(next_anchor);
    Ok(Found::Lost { last: next_anchor.min(next_term).previous(), term })
}
