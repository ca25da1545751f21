//! Reader of a member's write-ahead log, as far as a recovery must know it.
//!
//! The log is a series of files `SEQUENCE-INDEX.wal`, each filled with zeros in advance.
//!
//! ```text
//! frame    u64, little-endian: bytes of the record; the top byte is 0x80 + bytes of padding
//!          · record · padding
//! record   kind · CRC-32C of the data of all records so far · data
//! ```

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use prost::Message;

use crate::etcd_snapshot::bolt::reader::damaged;
use kvraft_types::{LogIndex, Term};

/// Kinds of records.
const METADATA: i64 = 1;
const ENTRY: i64 = 2;
const HARD_STATE: i64 = 3;
const CHECKSUM: i64 = 4;
const SNAPSHOT: i64 = 5;

/// Bytes that a disk writes at once. A torn record has a sector that still contains only zeros.
const SECTOR_BYTES: usize = 512;

#[derive(Clone, PartialEq, Eq, Message)]
struct Record {
    #[prost(int64, tag = "1")]
    kind: i64,
    #[prost(uint32, tag = "2")]
    crc: u32,
    #[prost(bytes = "bytes", tag = "3")]
    data: Bytes,
}

#[derive(Clone, PartialEq, Eq, Message)]
struct Entry {
    #[prost(uint64, tag = "2")]
    term: u64,
    #[prost(uint64, tag = "3")]
    index: u64,
    /// Empty in the first entry of a leader.
    #[prost(bytes = "bytes", tag = "4")]
    data: Bytes,
}

#[derive(Clone, PartialEq, Eq, Message)]
struct HardState {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, tag = "3")]
    commit: u64,
}

#[derive(Clone, PartialEq, Eq, Message)]
struct SnapshotMark {
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(uint64, tag = "2")]
    term: u64,
}

/// End of a member's log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogEnd {
    /// Latest term that the member knows.
    pub term: Term,
    pub last_index: LogIndex,
    pub last_term: Term,
    /// Last entry that the member knows to be committed.
    pub committed: LogIndex,
    /// No later entry contains a request.
    pub last_request: LogIndex,
    /// Checksum of the IDs of the member and of its cluster.
    pub member: u32,
}

/// Place in a member's log. It only grows, whereas a leader may replace entries with fewer.
pub struct Position {
    /// Same as [`LogEnd::member`].
    pub member: u32,
    pub file: u64,
    pub offset: u64,
}

/// Syncs the log in `directory`, so that no power cut can shorten it, and returns its end.
pub fn durable_position(directory: &Path) -> io::Result<Position> {
    let path = list_files(directory)?.pop().ok_or(io::ErrorKind::NotFound)?;
    let sequence = path.file_name().and_then(|name| name.to_str()?.split('-').next());
    let file = sequence.and_then(|digits| u64::from_str_radix(digits, 16).ok());
    let mut end = LogEnd::default();
    let offset = end.read_file(&fs::read(&path)?.into(), true).ok();
    let (Some(file), Some(offset)) = (file, offset) else { return Err(damaged("it is damaged")) };
    fs::File::open(path)?.sync_data()?;
    fs::File::open(directory)?.sync_all()?;
    Ok(Position { member: end.member, file, offset: offset as u64 })
}

fn list_files(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(directory)?.map(|entry| Ok(entry?.path()));
    let mut files = entries.collect::<io::Result<Vec<_>>>()?;
    files.retain(|path| path.extension() == Some("wal".as_ref()));
    files.sort();
    Ok(files)
}

/// Reads and checks the log in `directory`. Like etcd, it ignores a torn last record.
pub fn read_end(directory: &Path) -> io::Result<LogEnd> {
    let files = list_files(directory)?;
    let mut end = LogEnd::default();
    for (position, path) in files.iter().enumerate() {
        let is_last = position + 1 == files.len();
        end.read_file(&fs::read(path)?.into(), is_last)
            .map_err(|offset| damaged(format!("{} is damaged at byte {offset}", path.display())))?;
    }
    Ok(end)
}

impl LogEnd {
    /// Follows the records of one file, and returns their end. The error is where one is damaged.
    fn read_file(&mut self, file: &Bytes, is_last: bool) -> Result<usize, usize> {
        let mut offset = 0;
        let mut crc = 0;
        while let Some(header) = file[offset..].first_chunk().filter(|it| **it != [0; 8]) {
            let length = (u64::from_le_bytes(*header) & (u64::MAX >> 8)) as usize;
            let start = offset + header.len();
            let next = start + length + usize::from(header[7] & 7);
            if next > file.len() {
                return if is_last { Ok(offset) } else { Err(offset) };
            }
            let record = Record::decode(file.slice(start..start + length)).ok();
            match record.and_then(|record| self.follow(&record, crc)) {
                Some(new) => crc = new,
                None if is_last && is_torn(file, start, next) => return Ok(offset),
                None => return Err(offset),
            }
            offset = next;
        }
        Ok(offset)
    }

    /// Takes one record, after those with the checksum `crc`. Returns the new checksum, or `None`
    /// if the record is damaged.
    fn follow(&mut self, record: &Record, crc: u32) -> Option<u32> {
        // Each file begins with the checksum of those before it.
        if record.kind != CHECKSUM && crc32c::crc32c_append(crc, &record.data) != record.crc {
            return None;
        }
        match record.kind {
            METADATA => self.member = crc32c::crc32c(&record.data),
            ENTRY => {
                // An entry replaces those from its index on.
                let Entry { term, index, data } = Entry::decode(record.data.clone()).ok()?;
                self.last_index = LogIndex(index);
                self.last_term = Term(term);
                self.last_request = match data.is_empty() {
                    true => self.last_request.min(LogIndex(index.saturating_sub(1))),
                    false => LogIndex(index),
                };
            }
            HARD_STATE => {
                let HardState { term, commit } = HardState::decode(record.data.clone()).ok()?;
                self.term = Term(term);
                self.committed = LogIndex(commit);
            }
            SNAPSHOT => {
                let SnapshotMark { index, term } =
                    SnapshotMark::decode(record.data.clone()).ok()?;
                if LogIndex(index) > self.last_index {
                    self.last_index = LogIndex(index);
                    self.last_term = Term(term);
                    self.last_request = LogIndex(index);
                }
            }
            _ => {}
        }
        Some(record.crc)
    }
}

/// True if the bytes from `start` to `end` are only zeros in one of their sectors.
fn is_torn(file: &[u8], start: usize, end: usize) -> bool {
    let (head, rest) =
        file[start..end].split_at(start.next_multiple_of(SECTOR_BYTES).min(end) - start);
    let mut pieces = [head].into_iter().chain(rest.chunks(SECTOR_BYTES));
    pieces.any(|piece| !piece.is_empty() && piece.iter().all(|byte| *byte == 0))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a file with the entries 1 to 3, of which the first two are committed.
    fn file() -> Vec<u8> {
        let entry = |index| (ENTRY, Entry { term: 7, index, data: Bytes::new() }.encode_to_vec());
        let state = (HARD_STATE, HardState { term: 8, commit: 2 }.encode_to_vec());
        let mut file = Vec::new();
        let mut crc = 0;
        for (kind, data) in [entry(1), entry(2), state, entry(3)] {
            crc = crc32c::crc32c_append(crc, &data);
            let record = Record { kind, crc, data: data.into() }.encode_to_vec();
            file.extend((record.len() as u64).to_le_bytes());
            file.extend(record);
        }
        file
    }

    fn read(file: Vec<u8>, is_last: bool) -> Result<(u64, u64), usize> {
        let mut end = LogEnd::default();
        end.read_file(&file.into(), is_last).map(|_| (end.committed.0, end.last_index.0))
    }

    #[test]
    fn only_the_end_of_the_last_file_may_be_torn() {
        assert_eq!(read([file(), vec![0; 100]].concat(), false), Ok((2, 3)));
        let cut = file()[..file().len() - 1].to_vec();
        assert_eq!(read(cut.clone(), true), Ok((2, 2)));
        assert!(read(cut, false).is_err());
        let unwritten = [file(), 40_u64.to_le_bytes().into(), vec![0; 100]].concat();
        assert_eq!(read(unwritten, true), Ok((2, 3)));
        let mut flipped = file();
        *flipped.last_mut().unwrap() ^= 1;
        assert!(read(flipped, true).is_err());
    }
}
