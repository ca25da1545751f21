//! Damage to a file of a node's log, for the fault `corrupt`.
//!
//! Recovery cannot tell damage in the last group of writes from a torn write, unless the
//! [marker](kvraft_storage::required_end) covers that group. It would drop an entry that the node
//! has acknowledged. So a bit flips in that group only if there is no other entry, and zeros begin
//! before the end that the marker names.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::{fmt, io};

use kvraft_chaos::catalog::{Corruption, Damage, LogFile};
use kvraft_storage::ReadOnlyDisk;
use kvraft_storage::inspect::{InspectedRecord, Inspection, inspect};
use kvraft_storage::required_end::{END_FILE, EndMarker, LogEnd};
use kvraft_types::LogIndex;

/// Entry at which damage may begin.
struct Candidate {
    file: String,
    /// Position of the first byte to change.
    offset: u64,
    index: LogIndex,
    /// Position at which its group of writes ends.
    group_end: u64,
}

/// Place of the damage.
#[derive(Debug)]
pub(crate) struct DamagedFile {
    pub damage: Damage,
    pub file: String,
    pub offset: u64,
    /// Entry at that offset, in a segment.
    pub index: Option<LogIndex>,
    /// True if recovery will take the damage for a torn write.
    pub looks_torn: bool,
}

impl fmt::Display for DamagedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let DamagedFile { damage, file, offset, index, looks_torn } = self;
        let entry = index.map(|index| format!("entry {index} in ")).unwrap_or_default();
        let place = format!("{entry}{file} at offset {offset}");
        let caveat = if *looks_torn { "; the node will take that for a torn write" } else { "" };
        match damage {
            Damage::Flip => write!(f, "flipped a bit of {place}{caveat}"),
            Damage::Shorten => write!(f, "cut off everything from {place}"),
            Damage::Zero => write!(f, "zeroed everything from {place}"),
            Damage::Delete => write!(f, "deleted {file}"),
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum DamageError {
    #[error("{0}")]
    Unreadable(String),
    #[error("there is no segment {segment}; there are {count}, numbered from 0")]
    NoSuchSegment { segment: u64, count: usize },
    #[error("there is no entry to corrupt")]
    NoEntry,
    #[error("its only segment is its whole log, which no peer repairs: use `--damage shorten`")]
    OnlySegment,
    #[error("it has no snapshot yet: take one with `kvctl snapshot now`")]
    NoSnapshot,
    #[error("{file}: {error}")]
    Unwritable { file: String, error: io::Error },
}

/// Damages a file of the log in `directory`, at a place that `random` selects. No process may be
/// using the log.
pub(super) fn damage_file(
    directory: &Path,
    corruption: &Corruption,
    random: u64,
) -> Result<DamagedFile, DamageError> {
    let Corruption { segment, file, damage } = *corruption;
    let open = || {
        ReadOnlyDisk::open(directory).map_err(|error| DamageError::Unreadable(error.to_string()))
    };
    let mut entries: Vec<Candidate> = Vec::new();
    let mut before_mark = 0;
    let mut see = |record: &InspectedRecord| match record.kind {
        "noop" | "command" => {
            let file = record.file.clone();
            let offset = record.offset + (random >> 40) % record.bytes.max(1) as u64;
            entries.push(Candidate {
                file,
                offset,
                index: record.index,
                group_end: record.group_end,
            });
        }
        // A node that forgets its peers has nobody to ask.
        "configuration" if corruption.loses_end() => (entries, before_mark) = (Vec::new(), 0),
        "snapshot-mark" => before_mark = entries.len(),
        _ => {}
    };
    let seen =
        inspect(open()?, &mut see).map_err(|error| DamageError::Unreadable(error.to_string()))?;
    if let Some(number) = segment {
        let count = seen.segments.len();
        let chosen = usize::try_from(number).ok().and_then(|number| seen.segments.get(number));
        let chosen = chosen.ok_or(DamageError::NoSuchSegment { segment: number, count })?;
        entries.retain(|entry| entry.file == chosen.file);
    } else if corruption.loses_end() && before_mark < entries.len() {
        // The newer snapshot's file would reveal a lost mark, so this is the harder case.
        entries.drain(..before_mark);
    }
    let anywhere = |file: &str, length: u64| {
        let offset = random % length.max(1);
        DamagedFile { damage, file: file.to_owned(), offset, index: None, looks_torn: false }
    };
    let place = match (file, &seen.segments[..]) {
        (LogFile::Marker, _) => anywhere(END_FILE, size_of::<LogEnd>() as u64),
        (LogFile::Snapshot, _) => {
            let marked = seen.recovered.as_ref().ok().map(|(log, _)| log.snapshot.index);
            let snapshot = seen.snapshots.iter().find(|found| Some(found.index) == marked);
            snapshot
                .map(|found| anywhere(&found.file, found.bytes))
                .ok_or(DamageError::NoSnapshot)?
        }
        (LogFile::Segment, [_]) if damage == Damage::Delete => {
            return Err(DamageError::OnlySegment);
        }
        (LogFile::Segment, all) if damage == Damage::Delete => {
            anywhere(&all[segment.map_or(all.len() - 1, |number| number as usize)].file, 0)
        }
        (LogFile::Segment, _) => {
            let marker = EndMarker::read(&mut open()?, seen.identity);
            choose_entry(entries, &seen, marker.map(|marker| marker.end), damage, random)?
        }
    };
    match apply(&directory.join(&place.file), &place, (random >> 32) as u8 % 8) {
        Ok(()) => Ok(place),
        Err(error) => Err(DamageError::Unwritable { file: place.file, error }),
    }
}

fn choose_entry(
    mut entries: Vec<Candidate>,
    seen: &Inspection,
    recorded: Option<LogEnd>,
    damage: Damage,
    random: u64,
) -> Result<DamagedFile, DamageError> {
    let newest = seen.segments.last().ok_or(DamageError::NoEntry)?;
    let is_undetected = |entry: &Candidate| {
        let end = LogEnd { sequence: newest.sequence, offset: entry.group_end };
        let is_unrecorded = entry.file == newest.file && recorded < Some(end);
        match damage {
            Damage::Flip => is_unrecorded && entry.group_end == newest.end,
            Damage::Zero => is_unrecorded,
            Damage::Shorten | Damage::Delete => false,
        }
    };
    let looks_torn = damage == Damage::Flip && entries.iter().all(is_undetected);
    entries.retain(|entry| looks_torn || !is_undetected(entry));
    let chosen = random.checked_rem(entries.len() as u64).ok_or(DamageError::NoEntry)?;
    let Candidate { file, offset, index, .. } = entries.swap_remove(chosen as usize);
    Ok(DamagedFile { damage, file, offset, index: Some(index), looks_torn })
}

fn apply(path: &Path, place: &DamagedFile, bit: u8) -> io::Result<()> {
    let file = OpenOptions::new().read(true).write(true).open(path)?;
    let length = file.metadata()?.len();
    match place.damage {
        Damage::Flip => {
            let mut byte = [0];
            file.read_exact_at(&mut byte, place.offset)?;
            file.write_all_at(&[byte[0] ^ 1 << bit], place.offset)?;
        }
        Damage::Shorten => file.set_len(place.offset)?,
        Damage::Zero => {
            file.set_len(place.offset)?;
            file.set_len(length)?;
        }
        Damage::Delete => fs::remove_file(path)?,
    }
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;
    use kvraft_config::Durability;
    use kvraft_core_api::TermAndVote;
    use kvraft_core_api::{Configuration, Entry, Payload, Persist};
    use kvraft_storage::{FileDisk, Identity, LogOptions, SegmentLog};
    use kvraft_types::{ClusterId, Instant, NodeId, Term, WriteId};

    /// Writes the log of a node that is killed right after `count` writes of one entry each.
    fn write_log(directory: &Path, count: u64) {
        let identity = Identity { cluster: ClusterId(7), node: NodeId(1) };
        let (completed, completions) = mpsc::channel();
        let waker = Box::new(move || _ = completed.send(()));
        let mut disk = FileDisk::open(directory, Durability::Fsync, waker).unwrap();
        SegmentLog::create(&mut disk, identity, &Configuration::default(), &[]).unwrap();
        let options = LogOptions { zero_ahead_bytes: 0, ..LogOptions::default() };
        let (mut log, _) = SegmentLog::open(disk, identity, options).unwrap();
        for number in 1..=count {
            let payload = Payload::Command("a command".into());
            log.append(&Persist::<TermAndVote> {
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
    fn flip_after(writes: u64, random: u64) -> (DamagedFile, Inspection) {
        let temporary = tempfile::tempdir().unwrap();
        let directory = temporary.path().join("log");
        write_log(&directory, writes);
        // The marker follows a write in the background, so it may or may not name the last one.
        kvraft_config::ignore_not_found(fs::remove_file(directory.join(END_FILE))).unwrap();
        let flipped = damage_file(&directory, &Corruption::default(), random).unwrap();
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
