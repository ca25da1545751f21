//! Simulated bit rot: flips a bit in a node's log.

use std::fs::OpenOptions;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use kvraft_storage::ReadOnlyDisk;
use kvraft_storage::inspect::{InspectedRecord, inspect};

/// Flips one bit of a log entry in `directory` and returns a description of its position. `segment`
/// selects a segment (0 is the oldest); `None` allows any. `random` is a random number that selects
/// the bit. No process may be using the log.
///
/// # Errors
/// Fails if the segment does not exist, contains no entry, or cannot be read or written.
pub(super) fn flip_bit(
    directory: &Path,
    segment: Option<u64>,
    random: u64,
) -> Result<String, String> {
    let view = ReadOnlyDisk::open(directory).map_err(|error| error.to_string())?;
    let mut entries: Vec<(String, u64, u64)> = Vec::new();
    let mut see = |record: &InspectedRecord<'_>| {
        if matches!(record.kind, "noop" | "command") {
            let at = record.offset + (random >> 40) % record.bytes.max(1) as u64;
            entries.push((record.file.to_owned(), at, record.index.0));
        }
    };
    let seen = inspect(view, &mut see).map_err(|error| error.to_string())?;
    if let Some(number) = segment {
        let count = seen.segments.len();
        let chosen = usize::try_from(number).ok().and_then(|number| seen.segments.get(number));
        let chosen = chosen.ok_or_else(|| {
            format!("there is no segment {number}; there are {count}, numbered from 0")
        })?;
        entries.retain(|(file, ..)| *file == chosen.file);
    }
    if entries.is_empty() {
        return Err("there is no entry to corrupt".to_owned());
    }
    let (file, offset, index) = &entries[(random % entries.len() as u64) as usize];
    flip(&directory.join(file), *offset, (random >> 32) as u8 % 8)
        .map_err(|error| format!("{file}: {error}"))?;
    Ok(format!("flipped a bit of entry {index} in {file} at offset {offset}"))
}

fn flip(path: &Path, offset: u64, bit: u8) -> io::Result<()> {
    let file = OpenOptions::new().read(true).write(true).open(path)?;
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset)?;
    byte[0] ^= 1 << bit;
    file.write_all_at(&byte, offset)?;
    file.sync_data()
}
