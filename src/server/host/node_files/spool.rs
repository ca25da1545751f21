//! Copy of the latest records in a file that survives a SIGKILL.
//!
//! # The problem
//! The thread that writes the recording takes the waiting data a few times a second. A SIGKILL ends
//! it together with the node, and the waiting data is lost. These last moments are the very reason
//! for keeping a recording. The node's own thread must not write them, because it would wait for
//! the disk.
//!
//! # The rule
//! All data for that thread is also copied into a memory-mapped file. The mapped memory belongs to
//! the kernel and outlives the process, and a copy costs no system call. At its next start, the
//! node appends the missing data to the recording. `kvctl replay` reads it as well, without
//! changing the recording. A node that stops cleanly removes the file.
//!
//! ```text
//!   0     "kvraftsp" · version (u64) · number of marks so far · two marks · bytes in each half
//!   4096  a half, and behind it the other: sequence (u64) · length, kind (u32) · CRC-32C · bytes …
//! ```
//!
//! Parts go into one half until it is full, and then into the other half, whose old parts are
//! discarded. A mark names the last part that the recording on disk contains, and the length of the
//! recording's file at that time.
//!
//! # Failures
//! - *The disk is full.* If a process touches a mapped page for which there is no disk space,
//!   SIGBUS kills it. So the space is allocated in advance. Btrfs writes each change to a new
//!   place, for which there may be no space, unless the file is exempt from this. If the allocation
//!   or the exemption fails, there is no such file, and a SIGKILL loses up to a fifth of a second.
//! - *The kernel writes a page to disk.* The next change of that page may have to wait. So the
//!   recorder's thread makes pages writable again in advance.
//! - *The machine loses power.* Each page is then either old or new. Checksums show which parts are
//!   usable.

#![allow(unsafe_code, reason = "two threads share the mapped file")]

use std::fs::OpenOptions;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::slice;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kvraft_storage::file_disk::overwrite_in_place;
use memmap2::{Advice, MmapOptions, MmapRaw};
use rustix::fs::{FallocateFlags, fallocate};

const MAGIC: [u8; 8] = *b"kvraftsp";
const VERSION: u64 = 1;

/// Name of the current spool in the recording's directory.
pub const SPOOL: &str = "last-moments";

/// Name of the spool of a process that was killed, until it is appended to the recording.
pub const KILLED_SPOOL: &str = "last-moments.killed";

/// Returns the parts that are missing from the recording in `directory`, oldest first. Parts are
/// missing if the node was killed or is still running.
pub fn unwritten_parts(directory: &Path) -> io::Result<Vec<UnwrittenParts>> {
    [KILLED_SPOOL, SPOOL].iter().map(|name| UnwrittenParts::read(&directory.join(name))).collect()
}

/// Offset of the first half. Everything before it is on a page of its own.
const HALVES_AT: usize = 4096;

/// Size of each half. The largest part, a checkpoint, fits.
const HALF_BYTES: usize = 8 << 20;

const FILE_BYTES: usize = HALVES_AT + 2 * HALF_BYTES;

/// Size of a part's header: sequence number, length with kind, and checksum.
const PART_HEADER_BYTES: usize = 16;

/// Flag in a part's length: the part begins a file of the recording.
const BEGINS_FILE: u32 = 1 << 31;

/// Positions of the values on the first page, in words.
const MARKS: usize = 2;
const MARK_AT: [usize; 2] = [3, 6];
const USED_AT: [usize; 2] = [9, 10];

/// Position of the next part, counted from the beginning of the first half, and its value when
/// pages were last made writable. Used only while the process runs.
const HEAD: usize = 11;
const PREPARED: usize = 12;

/// Minimum and maximum number of bytes that are made writable in advance.
const PREFAULT_BYTES: (usize, usize) = (64 << 10, 2 << 20);

/// Alignment that suits every page size up to this one.
const PAGE: usize = 4096;

/// Part of the recording.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Part {
    /// Header that begins a new file.
    Begin(Vec<u8>),
    /// Complete records of the current file, to be written as one block.
    Records(Vec<u8>),
}

/// Position up to which the recording on disk is complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    /// Number of the last file, and its length.
    pub file: u64,
    pub length: u64,
    /// Number of the last part that the recording contains.
    pub sequence: u64,
}

/// Memory-mapped file. One [`Writer`] writes its parts, and one other thread writes its marks.
#[derive(Debug)]
pub struct Spool {
    map: MmapRaw,
}

impl Spool {
    /// Creates the file at `path`, and replaces an existing one.
    pub fn create(path: &Path) -> io::Result<Arc<Spool>> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(true).mode(0o600);
        let file = options.open(path)?;
        overwrite_in_place(&file)?;
        fallocate(&file, FallocateFlags::empty(), 0, FILE_BYTES as u64)?;
        let spool = Spool { map: MmapOptions::new().len(FILE_BYTES).map_raw(&file)? };
        spool.word(1).store(VERSION, Ordering::Relaxed);
        // Written last, so that an incomplete file lacks it.
        spool.word(0).store(u64::from_le_bytes(MAGIC), Ordering::Release);
        Ok(Arc::new(spool))
    }

    fn word(&self, at: usize) -> &AtomicU64 {
        assert!(at < HALVES_AT / 8);
        // SAFETY: the first page is mapped as long as `self` lives, is aligned, and is accessed
        // only through atomics.
        unsafe { AtomicU64::from_ptr(self.map.as_mut_ptr().cast::<u64>().add(at)) }
    }

    /// Records that the recording on disk is complete up to `mark`.
    pub fn mark(&self, mark: Mark) {
        let number = self.word(MARKS).load(Ordering::Relaxed) + 1;
        let at = MARK_AT[number as usize % 2];
        for (at, word) in (at..).zip([mark.file, mark.length, mark.sequence]) {
            self.word(at).store(word, Ordering::Relaxed);
        }
        self.word(MARKS).store(number, Ordering::Release);
    }

    /// Makes the next pages writable, so that the node's thread need not wait for this. The number
    /// of bytes is twice that written since the last call. If all pages were made writable, all of
    /// them would be written to disk each time.
    pub fn prepare(&self) {
        let head = self.word(HEAD).load(Ordering::Relaxed) as usize;
        let before = self.word(PREPARED).swap(head as u64, Ordering::Relaxed) as usize;
        let moved = (head + 2 * HALF_BYTES - before) % (2 * HALF_BYTES);
        let from = (HALVES_AT + head) / PAGE * PAGE;
        let length = (2 * moved).clamp(PREFAULT_BYTES.0, PREFAULT_BYTES.1).min(FILE_BYTES - from);
        // Kernels before 5.14 reject this, and pages then become writable when they are written.
        let _ = self.map.advise_range(Advice::PopulateWrite, from, length);
    }
}

/// Copies parts into the file. Each file has one writer.
#[derive(Debug)]
pub struct Writer {
    spool: Arc<Spool>,
    half: usize,
    used: usize,
}

impl Writer {
    pub fn new(spool: Arc<Spool>) -> Writer {
        Writer { spool, half: 0, used: 0 }
    }

    /// Appends part `sequence`. A part that is larger than a half is omitted.
    pub fn append(&mut self, sequence: u64, begins_file: bool, bytes: &[u8]) {
        let size = (PART_HEADER_BYTES + bytes.len()).next_multiple_of(8);
        if size > HALF_BYTES {
            return;
        }
        if self.used + size > HALF_BYTES {
            (self.half, self.used) = (1 - self.half, 0);
            self.spool.word(USED_AT[self.half]).store(0, Ordering::Release);
        }
        let kind = if begins_file { BEGINS_FILE } else { 0 };
        let mut head = [0; PART_HEADER_BYTES];
        head[..8].copy_from_slice(&sequence.to_le_bytes());
        head[8..12].copy_from_slice(&(bytes.len() as u32 | kind).to_le_bytes());
        let checksum = checksum(&head[..12], bytes);
        head[12..].copy_from_slice(&checksum.to_le_bytes());
        let at = HALVES_AT + self.half * HALF_BYTES + self.used;
        // SAFETY: the part ends within the half, which is mapped and which only this value
        // accesses.
        let part = unsafe { slice::from_raw_parts_mut(self.spool.map.as_mut_ptr().add(at), size) };
        part[..PART_HEADER_BYTES].copy_from_slice(&head);
        part[PART_HEADER_BYTES..][..bytes.len()].copy_from_slice(bytes);
        self.used += size;
        // Written last, so that a reader sees only complete parts after a SIGKILL.
        self.spool.word(USED_AT[self.half]).store(self.used as u64, Ordering::Release);
        let head = self.half * HALF_BYTES + self.used.min(HALF_BYTES - 1);
        self.spool.word(HEAD).store(head as u64, Ordering::Relaxed);
    }
}

fn checksum(head: &[u8], bytes: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(head), bytes)
}

/// Parts that a killed process has left and that the recording on disk lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UnwrittenParts {
    /// `None` if that process began no file.
    pub mark: Option<Mark>,
    pub parts: Vec<Part>,
}

impl UnwrittenParts {
    /// Reads the file at `path`. Returns no parts if it does not exist or is damaged.
    pub fn read(path: &Path) -> io::Result<UnwrittenParts> {
        match std::fs::read(path) {
            Ok(file) => Ok(UnwrittenParts::parse(&file).unwrap_or_default()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(UnwrittenParts::default()),
            Err(error) => Err(error),
        }
    }

    fn parse(file: &[u8]) -> Option<UnwrittenParts> {
        let word = |at: usize| {
            let bytes = file.get(at * 8..at * 8 + 8)?;
            Some(u64::from_le_bytes(bytes.try_into().ok()?))
        };
        if file.len() != FILE_BYTES || !file.starts_with(&MAGIC) || word(1)? != VERSION {
            return None;
        }
        let mark = match word(MARKS)? {
            0 => None,
            number => {
                let at = MARK_AT[number as usize % 2];
                let (file, length, sequence) = (word(at)?, word(at + 1)?, word(at + 2)?);
                Some(Mark { file, length, sequence })
            }
        };
        let mut parts = Vec::new();
        for (half, at) in file[HALVES_AT..].chunks(HALF_BYTES).zip(USED_AT) {
            let used = usize::try_from(word(at)?).ok()?;
            parts_of(half.get(..used)?, &mut parts);
        }
        parts.sort_by_key(|(sequence, _)| *sequence);
        // Only parts that continue the recording without a gap are usable.
        let mut next = mark.map_or(1, |mark| mark.sequence + 1);
        let mut missing = Vec::new();
        for (sequence, part) in parts {
            if sequence == next {
                missing.push(part);
                next += 1;
            }
        }
        Some(UnwrittenParts { mark, parts: missing })
    }
}

/// Adds the parts in `half` to `parts`, up to the first damaged one.
fn parts_of(mut half: &[u8], parts: &mut Vec<(u64, Part)>) {
    while let Some((head, rest)) = half.split_first_chunk::<PART_HEADER_BYTES>() {
        let number =
            |at: usize| u32::from_le_bytes([head[at], head[at + 1], head[at + 2], head[at + 3]]);
        let length = (number(8) & !BEGINS_FILE) as usize;
        let Some(bytes) = rest.get(..length) else { return };
        if checksum(&head[..12], bytes) != number(12) {
            return;
        }
        let sequence = u64::from(number(0)) | u64::from(number(4)) << 32;
        let part = match number(8) & BEGINS_FILE {
            0 => Part::Records(bytes.to_vec()),
            _ => Part::Begin(bytes.to_vec()),
        };
        parts.push((sequence, part));
        let size = (PART_HEADER_BYTES + length).next_multiple_of(8);
        half = half.get(size..).unwrap_or_default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn records(byte: u8, length: usize) -> Part {
        Part::Records(vec![byte; length])
    }

    #[test]
    fn unwritten_parts_are_read_back_in_order() {
        let temporary = tempfile::tempdir().unwrap();
        let path = temporary.path().join("spool");
        assert_eq!(UnwrittenParts::read(&path).unwrap(), UnwrittenParts::default());
        let spool = Spool::create(&path).unwrap();
        spool.prepare();
        let mut writer = Writer::new(spool.clone());
        writer.append(1, true, b"header");
        writer.append(2, false, &[7; 13]);
        let all = vec![Part::Begin(b"header".to_vec()), records(7, 13)];
        assert_eq!(UnwrittenParts::read(&path).unwrap(), UnwrittenParts { mark: None, parts: all });
        let mark = Mark { file: 3, length: 99, sequence: 1 };
        spool.mark(mark);
        let left = UnwrittenParts { mark: Some(mark), parts: vec![records(7, 13)] };
        assert_eq!(UnwrittenParts::read(&path).unwrap(), left);
        // If the process is killed, nothing unmaps the file, and its contents are the same.
        drop((writer, spool));
        assert_eq!(UnwrittenParts::read(&path).unwrap(), left);
    }

    #[test]
    fn the_oldest_parts_are_overwritten_and_reading_stops_at_a_gap() {
        let temporary = tempfile::tempdir().unwrap();
        let path = temporary.path().join("spool");
        let spool = Spool::create(&path).unwrap();
        let mut writer = Writer::new(spool.clone());
        let third = HALF_BYTES / 3;
        for sequence in 1..=7 {
            writer.append(sequence, false, &vec![sequence as u8; third]);
        }
        let left = |sequence| {
            spool.mark(Mark { file: 1, length: 1, sequence });
            UnwrittenParts::read(&path).unwrap().parts
        };
        assert_eq!(left(5), [records(6, third), records(7, third)]);
        assert!(left(1).is_empty(), "the next one is overwritten");
        writer.append(8, false, &vec![8; HALF_BYTES]);
        writer.append(9, false, b"nine");
        assert_eq!(left(6), [records(7, third)], "the eighth was too large");
        assert_eq!(left(8), [Part::Records(b"nine".to_vec())]);
    }

    #[test]
    fn reading_stops_at_the_first_damaged_part() {
        let temporary = tempfile::tempdir().unwrap();
        let path = temporary.path().join("spool");
        let mut writer = Writer::new(Spool::create(&path).unwrap());
        (1..=3).for_each(|sequence| writer.append(sequence, false, b"12345678"));
        let whole = std::fs::read(&path).unwrap();
        for (at, parts) in [(HALVES_AT + 24 + 16, 1), (HALVES_AT + 24 + 8, 1), (0, 0), (8, 0)] {
            let mut bytes = whole.clone();
            bytes[at] ^= 1;
            assert_eq!(
                UnwrittenParts::parse(&bytes).unwrap_or_default().parts.len(),
                parts,
                "{at}"
            );
        }
        assert_eq!(UnwrittenParts::parse(&whole[..100]), None);
    }
}
