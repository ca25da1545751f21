//! Simulated bit rot: flips a bit in a node's log.
//!
//! Recovery cannot tell damage in the last group of writes from a torn write. It would drop an
//! entry that the node has acknowledged, and not repair it. So the bit is in that group only if
//! there is no other entry.

use std::fs::OpenOptions;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use kvraft_storage::ReadOnlyDisk;
use kvraft_storage::inspect::{InspectedRecord, inspect_with_group_ends};
use kvraft_types::LogIndex;

/// Entry in which a bit may be flipped.
struct Candidate {
    file: String,
    /// Position of the byte to change.
    offset: u64,
    index: LogIndex,
    /// Position at which its group of writes ends.
    group_end: u64,
}

/// Position of a flipped bit.
#[derive(Debug)]
pub(crate) struct FlippedBit {
    pub index: LogIndex,
    pub file: String,
    pub offset: u64,
    /// True if it is in the last group of writes.
    pub looks_torn: bool,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum FlipError {
    #[error("{0}")]
    Unreadable(String),
    #[error("there is no segment {segment}; there are {count}, numbered from 0")]
    NoSuchSegment { segment: u64, count: usize },
    #[error("there is no entry to corrupt")]
    NoEntry,
    #[error("{file}: {error}")]
    Unwritable { file: String, error: io::Error },
}

/// Flips one bit of a log entry in `directory` and returns its position. `segment`
/// selects a segment (0 is the oldest); `None` allows any. `random` is a random number that selects
/// the bit. No process may be using the log.
pub(super) fn flip_bit(
    directory: &Path,
    segment: Option<u64>,
    random: u64,
) -> Result<FlippedBit, FlipError> {
    let view =
        ReadOnlyDisk::open(directory).map_err(|error| FlipError::Unreadable(error.to_string()))?;
    let mut entries: Vec<Candidate> = Vec::new();
    let mut see = |record: &InspectedRecord<'_>, group_end| {
        if matches!(record.kind, "noop" | "command") {
            let file = record.file.to_owned();
            let offset = record.offset + (random >> 40) % record.bytes.max(1) as u64;
            entries.push(Candidate { file, offset, index: record.index, group_end });
        }
    };
    let seen = inspect_with_group_ends(view, &mut see)
        .map_err(|error| FlipError::Unreadable(error.to_string()))?;
    if let Some(number) = segment {
        let count = seen.segments.len();
        let chosen = usize::try_from(number).ok().and_then(|number| seen.segments.get(number));
        let chosen = chosen.ok_or(FlipError::NoSuchSegment { segment: number, count })?;
        entries.retain(|entry| entry.file == chosen.file);
    }
    if entries.is_empty() {
        return Err(FlipError::NoEntry);
    }
    let is_in_last_group = |entry: &Candidate| {
        let newest = seen.segments.last();
        newest.is_some_and(|newest| entry.file == newest.file && entry.group_end == newest.end)
    };
    let looks_torn = entries.iter().all(is_in_last_group);
    if !looks_torn {
        entries.retain(|entry| !is_in_last_group(entry));
    }
    let chosen = (random % entries.len() as u64) as usize;
    let Candidate { file, offset, index, .. } = entries.swap_remove(chosen);
    match flip(&directory.join(&file), offset, (random >> 32) as u8 % 8) {
        Ok(()) => Ok(FlippedBit { index, file, offset, looks_torn }),
        Err(error) => Err(FlipError::Unwritable { file, error }),
    }
}

fn flip(path: &Path, offset: u64, bit: u8) -> io::Result<()> {
    let file = OpenOptions::new().read(true).write(true).open(path)?;
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset)?;
    byte[0] ^= 1 << bit;
    file.write_all_at(&byte, offset)?;
    file.sync_data()
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;
    use kvraft_config::Durability;
    use kvraft_consensus::raft::HardState;
    use kvraft_consensus::{Configuration, Entry, Payload, Persist};
    use kvraft_storage::inspect::{Inspection, inspect};
    use kvraft_storage::{FileDisk, Identity, LogOptions, SegmentLog};
    use kvraft_types::{ClusterId, Instant, NodeId, Term, WriteId};

    /// Writes the log of a node that is killed right after `count` writes of one entry each.
    fn write_log(directory: &Path, count: u64) {
        let identity = Identity { cluster: ClusterId(7), node: NodeId(1) };
        let (completed, completions) = mpsc::channel();
        let waker = Box::new(move || _ = completed.send(()));
        let mut disk = FileDisk::open(directory, Durability::Fsync, waker).unwrap();
        SegmentLog::create(&mut disk, identity, &Configuration::default()).unwrap();
        let options = LogOptions { zero_ahead_bytes: 0, ..LogOptions::default() };
        let (mut log, _) = SegmentLog::open(disk, identity, options).unwrap();
        for number in 1..=count {
            let payload = Payload::Command("a command".into());
            log.append(&Persist::<HardState> {
                seq: WriteId(number),
                snapshot: None,
                discard_log: false,
                hard_state: None,
                truncate_from: None,
                entries: vec![Entry { term: Term(1), index: LogIndex(1 + number), payload }],
            });
            while log.poll(Instant::default()).unwrap().is_empty() {
                completions.recv().unwrap();
            }
        }
    }

    /// Returns the position of a flip in such a log, and what recovery finds afterwards.
    fn flip_after(writes: u64, random: u64) -> (FlippedBit, Inspection) {
        let temporary = tempfile::tempdir().unwrap();
        let directory = temporary.path().join("log");
        write_log(&directory, writes);
        let flipped = flip_bit(&directory, None, random).unwrap();
        (flipped, inspect(ReadOnlyDisk::open(&directory).unwrap(), &mut |_| {}).unwrap())
    }

    #[test]
    fn recovery_finds_the_damage_whichever_entry_is_chosen() {
        for random in 0..3 {
            let (flipped, found) = flip_after(3, random);
            assert!(found.is_damaged && !flipped.looks_torn, "{flipped:?}");
        }
    }

    #[test]
    fn a_flip_in_the_only_write_is_described_as_a_torn_write() {
        let (flipped, found) = flip_after(1, 0);
        assert!(flipped.looks_torn, "{flipped:?}");
        assert!(found.recovered.unwrap().0.tear.is_some());
    }
}
