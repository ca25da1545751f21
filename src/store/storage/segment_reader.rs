//! Reads one segment during recovery: its groups, and the data behind the last of them.

use bytes::Bytes;

use kvraft_core_api::Entry;
use kvraft_types::{LogIndex, Term};

use super::disk::{Disk, Operation, Outcome};
use super::entry_reader::decode_payload;
use super::error::LogError;
use super::format::{
    EntryKind, HEADER_LEN, Identity, MARK_LEN, Mark, RECORD_HEADER_LEN, RecordHeader, RecordKind,
    Salt, Summary, decode_mark,
};

/// Number of bytes read at a time.
const CHUNK_BYTES: usize = 1 << 20;

/// Upper bound of the size of a memory page on all supported systems.
const MAX_PAGE_BYTES: usize = 64 << 10;

/// Valid record.
#[derive(Debug)]
pub struct Record {
    pub kind: RecordKind,
    pub offset: u64,
    pub term: Term,
    pub index: LogIndex,
    /// Length of the payload in bytes.
    pub length: usize,
    /// Empty for commands, because recovery does not need them.
    pub payload: Bytes,
}

/// Complete group: all its records after the mark are valid.
pub struct Group {
    pub mark: Mark,
    pub records: Vec<Record>,
    /// Offset at which the group ends.
    pub end: u64,
}

/// Valid records of a group, or of a damaged region.
pub struct ReadablePart {
    pub start: u64,
    /// Summary in the mark at `start`, if that is valid.
    pub summary: Option<Summary>,
    pub records: Vec<Record>,
    /// Offset of the next group. `None` if the part is damaged, and no group follows.
    pub next: Option<u64>,
    pub is_complete: bool,
}

/// Reason why a group is not complete.
#[derive(Debug)]
pub struct GroupError {
    /// Offset of the first invalid record.
    pub offset: u64,
    pub what: String,
}

/// Data behind the end of the readable groups.
pub struct TrailingData {
    /// Offset of a valid record of a later group, and the offset at which that group begins.
    pub proof: Option<(u64, u64)>,
    /// End of the last bytes that are not zero.
    pub last_data: Option<u64>,
}

/// Segment file that is read in chunks.
pub struct SegmentReader<'a, D: Disk> {
    disk: &'a mut D,
    salt: Salt,
    file: &'a str,
    /// Length of the file in bytes.
    length: u64,
    /// Last chunk that was read, and its offset in the file.
    chunk: Bytes,
    base: u64,
}

impl<'a, D: Disk> SegmentReader<'a, D> {
    pub fn new(
        disk: &'a mut D,
        identity: Identity,
        sequence: u64,
        file: &'a str,
        length: u64,
    ) -> SegmentReader<'a, D> {
        let salt = Salt::new(identity, sequence);
        SegmentReader { disk, salt, file, length, chunk: Bytes::new(), base: 0 }
    }

    /// Returns exactly `length` bytes at `offset`, or `None` if the file ends earlier.
    fn bytes(&mut self, offset: u64, length: usize) -> Result<Option<Bytes>, LogError> {
        if offset + length as u64 > self.length {
            return Ok(None);
        }
        let end = self.base + self.chunk.len() as u64;
        if offset < self.base || offset + length as u64 > end {
            self.chunk = self.read(offset, length.max(CHUNK_BYTES))?;
            self.base = offset;
        }
        let at = (offset - self.base) as usize;
        Ok((at + length <= self.chunk.len()).then(|| self.chunk.slice(at..at + length)))
    }

    fn read(&mut self, offset: u64, length: usize) -> Result<Bytes, LogError> {
        let length = length.min((self.length - offset) as usize);
        let read = Operation::Read { file: self.file.to_owned(), offset, length };
        Ok(self.disk.execute(read)?.into_bytes())
    }

    /// Reads the record at `offset`, which must be valid and end at `limit` at the latest.
    fn record(
        &mut self,
        offset: u64,
        limit: u64,
    ) -> Result<Result<(RecordHeader, Bytes), &'static str>, LogError> {
        let Some(bytes) = self.bytes(offset, RECORD_HEADER_LEN)? else {
            return Ok(Err("the file ends here"));
        };
        let Some(header) = RecordHeader::decode(&bytes, offset) else {
            return Ok(Err(if bytes.iter().all(|byte| *byte == 0) {
                "there are zeros where a record should be"
            } else {
                "there is no record here"
            }));
        };
        if offset + header.record_len() > limit {
            return Ok(Err("a record extends beyond its group or segment"));
        }
        let Some(bytes) = self.bytes(offset, header.record_len() as usize)? else {
            return Ok(Err("the file ends within a record"));
        };
        if !self.salt.verify(&header, offset, &bytes) {
            return Ok(Err("a record's checksum is wrong"));
        }
        let payload = bytes.slice(RECORD_HEADER_LEN..RECORD_HEADER_LEN + header.length);
        Ok(Ok((header, payload)))
    }

    /// Reads the mark of the group at `offset`, which must end at `limit` at the latest.
    pub fn mark(
        &mut self,
        offset: u64,
        limit: u64,
    ) -> Result<Result<Mark, &'static str>, LogError> {
        let (header, payload) = match self.record(offset, limit)? {
            Ok(record) => record,
            Err(what) => return Ok(Err(what)),
        };
        if header.kind != RecordKind::DurableMark || header.group != offset {
            return Ok(Err("a group does not begin with its mark"));
        }
        let mark = decode_mark(&payload)
            .filter(|mark| mark.durable == offset && mark.length >= header.record_len());
        Ok(mark.ok_or("a group's mark is invalid"))
    }

    /// Returns all valid records that begin between `from` and `to` except marks, and skips
    /// everything else.
    pub fn salvage(&mut self, from: u64, to: u64) -> Result<Vec<Record>, LogError> {
        let (mut records, mut at) = (Vec::new(), from);
        while at < to {
            match self.record(at, self.length)? {
                Ok((header, payload)) => {
                    if header.kind != RecordKind::DurableMark {
                        records.push(record_of(&header, at, &payload));
                    }
                    at += header.record_len();
                }
                Err(_) => at += 8,
            }
        }
        Ok(records)
    }

    /// Reads the group at `offset`, which must end at `limit` at the latest.
    pub fn group(
        &mut self,
        offset: u64,
        limit: u64,
    ) -> Result<Result<Group, GroupError>, LogError> {
        let error = |offset, what: &str| Ok(Err(GroupError { offset, what: what.to_owned() }));
        let mark = match self.mark(offset, limit)? {
            Ok(mark) => mark,
            Err(what) => return error(offset, what),
        };
        let end = offset.saturating_add(mark.length);
        if end > limit {
            return error(offset, "a group extends beyond its segment");
        }
        let mut records = Vec::new();
        let mut at = offset + MARK_LEN;
        while at < end {
            let (header, payload) = match self.record(at, end)? {
                Ok(record) => record,
                Err(what) => return error(at, what),
            };
            if header.group != offset {
                return error(at, "a record belongs to another group");
            }
            records.push(record_of(&header, at, &payload));
            at += header.record_len();
        }
        Ok(Ok(Group { mark, records, end }))
    }

    /// Visits all valid records of the segment, and continues behind damage.
    pub fn walk(&mut self, visit: &mut dyn FnMut(ReadablePart)) -> Result<(), LogError> {
        let mut next = Some(HEADER_LEN as u64);
        while let Some(start) = next {
            let summary = self.mark(start, self.length)?.ok().map(|mark| mark.summary);
            let group = self.group(start, self.length)?;
            let is_complete = group.is_ok();
            let records = if let Ok(group) = group {
                next = Some(group.end);
                group.records
            } else {
                let trailing = self.scan_trailing(start, self.length)?;
                next = trailing.proof.map(|(_, group)| group);
                self.salvage(start, next.or(trailing.last_data).unwrap_or(start))?
            };
            visit(ReadablePart { start, summary, records, next, is_complete });
        }
        Ok(())
    }

    /// Reads the entry whose record begins at `offset`.
    pub fn entry(&mut self, offset: u64) -> Result<Entry, LogError> {
        let record = self.record(offset, self.length)?.map_err(str::to_owned);
        let entry = record.and_then(|(RecordHeader { kind, term, index, .. }, payload)| {
            let RecordKind::Entry(kind) = kind else { return Err("it is no entry".to_owned()) };
            Ok(Entry { term, index, payload: decode_payload(kind, &payload)? })
        });
        let file = self.file.to_owned();
        entry.map_err(|what| LogError::Corrupt { file, offset, index: LogIndex(0), what })
    }

    /// Searches the data between `start`, where the readable groups end, and `limit` for a record
    /// of a group that begins after `start`.
    pub fn scan_trailing(&mut self, start: u64, limit: u64) -> Result<TrailingData, LogError> {
        let mut trailing = TrailingData { proof: None, last_data: None };
        let mut offset = start;
        while offset < limit {
            // Skip space that was allocated and never written.
            let find = Operation::FindData { file: self.file.to_owned(), offset };
            if let Outcome::Offset(data) = self.disk.execute(find)? {
                offset = offset.max(data & !7);
            }
            if offset >= limit {
                break;
            }
            // Read up to the end of a page. Otherwise the next search would find the rest of the
            // page, because this read has brought it into memory.
            let chunk = self.read(offset, CHUNK_BYTES - offset as usize % MAX_PAGE_BYTES)?;
            if chunk.is_empty() {
                break;
            }
            for at in data_words(&chunk) {
                let position = offset + at as u64;
                trailing.last_data = Some((position + 8).min(self.length));
                if position >= limit {
                    break;
                }
                if let Some(group) = self.proves(&chunk[at..], position, start)? {
                    trailing.proof = Some((position, group));
                    return Ok(trailing);
                }
            }
            offset += chunk.len() as u64;
        }
        Ok(trailing)
    }

    /// Returns the offset of the group of a valid record at `position`, if it lies after `start`.
    /// `seen` contains the bytes that were already read there.
    fn proves(&mut self, seen: &[u8], position: u64, start: u64) -> Result<Option<u64>, LogError> {
        // Two bytes of every record are zero and its kind is small. So this check rejects nearly
        // everything else without another read. Records cut off by the end of the chunk are rare.
        let plausible = seen.len() < RECORD_HEADER_LEN
            || RecordHeader::decode(seen, position).is_some_and(|header| header.group > start);
        if !plausible {
            return Ok(None);
        }
        let record = self.record(position, self.length)?;
        Ok(record.ok().map(|(header, _)| header.group).filter(|group| *group > start))
    }
}

/// Converts a record for recovery. Copies only the payload that is needed, because a slice would
/// keep the whole chunk in memory.
fn record_of(header: &RecordHeader, offset: u64, payload: &Bytes) -> Record {
    let payload = match header.kind {
        RecordKind::Entry(EntryKind::Noop | EntryKind::Command) => Bytes::new(),
        _ => Bytes::copy_from_slice(payload),
    };
    let length = header.length;
    Record { length, kind: header.kind, offset, term: header.term, index: header.index, payload }
}

/// Returns the positions of the 8-byte words in `chunk` that are not zero.
fn data_words(chunk: &[u8]) -> impl Iterator<Item = usize> + '_ {
    const BLOCK: usize = 4096;
    static ZEROS: [u8; BLOCK] = [0; BLOCK];
    let blocks = chunk.chunks(BLOCK).enumerate();
    let blocks = blocks.filter(|(_, block)| **block != ZEROS[..block.len()]);
    blocks.flat_map(|(number, block)| {
        let words = block.chunks(8).enumerate();
        words
            .filter(|(_, word)| word.iter().any(|byte| *byte != 0))
            .map(move |(word, _)| number * BLOCK + word * 8)
    })
}
