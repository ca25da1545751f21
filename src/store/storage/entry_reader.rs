//! Reads entries back while the log grows and is truncated.
//!
//! # What can go wrong
//!
//! 1. The core requests entries 5–9.
//! 2. The disk begins to read.
//! 3. A new leader's append truncates the log from 7 on, and brings another entry 7.
//! 4. The disk delivers the old entry 7. If it were returned, the core would send or apply an entry
//!    that is in no log.
//!
//! # The rule
//!
//! A truncation lowers the limit of the read in flight as soon as it is *appended*, not when it is
//! written. Entries beyond the limit are dropped, however far the disk has got. If none are left,
//! the request starts over with the current log.
//!
//! Compaction deletes segments during a read in the same way. A read that still needs entries from
//! them returns those it has, or starts over and finds that the entry is gone. The result of
//! reading a deleted file is ignored.
//!
//! All entries that are not durable yet are in memory (`tail`). A request that begins among them is
//! answered from memory. A request that begins on disk is answered with entries from disk only, and
//! the caller requests the rest again. So the disk only reads entries of completed groups.
//!
//! Requests are answered in order, one at a time, in chunks of at most 1 MiB unless one entry is
//! larger. Every record is verified. Damage found here is as final as at start-up.

use std::collections::VecDeque;

use bytes::Bytes;

use super::api::LogEvent;
use super::contents::LogContents;
use super::disk::{Disk, DiskError, Operation, OperationId, Outcome};
use super::error::LogError;
use super::format::{EntryKind, RECORD_HEADER_LEN, RecordHeader, RecordKind, Salt};
use super::io_chain::LogIo;
use super::metadata::{RecordPosition, ScanRange};
use crate::codec;
use kvraft_core_api::{Entry, Payload};
use kvraft_types::LogIndex;

/// Minimum number of bytes read from the disk at a time.
const MIN_CHUNK: usize = 64 << 10;
/// Maximum number of bytes read at a time, unless one entry is larger.
const MAX_CHUNK: usize = 1 << 20;

/// Maximum number of waiting reads. A core has only a few outstanding.
pub(super) const MAX_READS: usize = 1024;

/// Entries requested by the core.
#[derive(Clone, Copy, Debug)]
pub struct ReadRequest {
    pub from: LogIndex,
    pub to: LogIndex,
    pub max_bytes: usize,
}

/// First request in the queue, while the disk reads for it.
struct ActiveRead {
    /// Number of bytes requested from the disk.
    length: usize,
    /// Range that is being scanned. The requested bytes begin at its start.
    span: ScanRange,
    /// Entries found so far, consecutive from the first requested one on.
    entries: Vec<Entry>,
    bytes: usize,
    max_bytes: usize,
    /// Index of the next entry to find.
    next: LogIndex,
    /// Last index that may be returned. Every truncation lowers it.
    limit: LogIndex,
    /// True if the next entry was compacted. The result from the disk is then ignored.
    compacted: bool,
}

impl ActiveRead {
    /// Returns `None` if the first requested entry is not on the disk, or is damaged.
    fn new(log: &LogContents, request: ReadRequest, length: usize) -> Option<ActiveRead> {
        let ReadRequest { from: next, to, max_bytes } = request;
        let limit = log.intact_until(next, to);
        let span = log.metadata.locate(next).filter(|_| next <= limit)?;
        let (entries, bytes, compacted) = (Vec::new(), 0, false);
        Some(ActiveRead { length, span, entries, bytes, max_bytes, next, limit, compacted })
    }

    fn operation(&self, log: &LogContents) -> Operation {
        let RecordPosition { sequence, offset } = self.span.position;
        Operation::Read { file: log.segment_file(sequence), offset, length: self.length }
    }

    fn scan(&mut self, log: &LogContents, bytes: &[u8]) -> Result<ReadProgress, LogError> {
        let mut span = self.span;
        let begin = span.position;
        let salt = Salt::new(log.identity, begin.sequence);
        let mut at = 0;
        loop {
            if self.next > self.limit {
                return Ok(ReadProgress::Done);
            }
            if span.end.is_some_and(|end| self.next >= end) {
                let Some(next) = log.metadata.locate(self.next) else {
                    return Ok(ReadProgress::Done);
                };
                // Usually the next range continues in the same chunk.
                match next.position.within(begin, bytes.len()) {
                    Some(offset) => (span, at) = (next, offset),
                    None => return Ok(ReadProgress::More { span: next, at_least: 0 }),
                }
            }
            let position = RecordPosition { offset: begin.offset + at as u64, ..begin };
            let rest = &bytes[at..];
            let more =
                |at_least| ReadProgress::More { span: ScanRange { position, ..span }, at_least };
            let damaged = |what: &str| LogError::Corrupt {
                file: log.segment_file(position.sequence),
                offset: position.offset,
                index: self.next,
                what: format!("{what} (found while reading entries back)"),
            };
            let at_end = bytes.len() < self.length;
            if rest.len() < RECORD_HEADER_LEN {
                if at_end {
                    return Err(damaged("the file ends here"));
                }
                return Ok(more(RECORD_HEADER_LEN));
            }
            let header = RecordHeader::decode(rest, position.offset)
                .ok_or_else(|| damaged("there is no record here"))?;
            let length = header.record_len() as usize;
            if rest.len() < length {
                if at_end {
                    return Err(damaged("the file ends within a record"));
                }
                return Ok(more(length));
            }
            if !salt.verify(&header, position.offset, &rest[..length]) {
                return Err(damaged("a record's checksum is wrong"));
            }
            at += length;
            if let RecordKind::Entry(kind) = header.kind
                && header.index >= self.next
            {
                if header.index > self.next {
                    return Err(damaged("an entry is missing"));
                }
                let payload = &rest[RECORD_HEADER_LEN..RECORD_HEADER_LEN + header.length];
                let payload = decode_payload(kind, payload).map_err(|what| damaged(&what))?;
                let entry = Entry { term: header.term, index: header.index, payload };
                if !self.take(entry) {
                    return Ok(ReadProgress::Done);
                }
            }
        }
    }

    /// Adds an entry. Returns false if it would exceed the byte limit.
    fn take(&mut self, entry: Entry) -> bool {
        self.bytes += entry.size();
        if !self.entries.is_empty() && self.bytes > self.max_bytes {
            return false;
        }
        self.next = entry.index.next();
        self.entries.push(entry);
        true
    }
}

/// Progress of a read after a chunk.
enum ReadProgress {
    /// The answer is complete.
    Done,
    /// Reading must continue here, with at least this many bytes.
    More { span: ScanRange, at_least: usize },
}

/// Queue of reads.
#[derive(Default)]
pub struct EntryReader {
    requests: VecDeque<ReadRequest>,
    active: Option<(OperationId, ActiveRead)>,
}

impl EntryReader {
    pub fn push(&mut self, io: &mut LogIo<impl Disk>, request: ReadRequest) {
        match self.requests.len() < MAX_READS {
            true => self.requests.push_back(request),
            false => io.events.push(LogEvent::ReadFailed { from: request.from }),
        }
    }

    pub fn waits_for(&self, id: OperationId) -> bool {
        self.active.as_ref().is_some_and(|(operation, _)| *operation == id)
    }

    /// Drops the entries from `from` on, which were truncated.
    pub fn truncate(&mut self, from: LogIndex) {
        let Some((_, read)) = &mut self.active else { return };
        read.limit = read.limit.min(from.previous());
        read.entries.retain(|entry| entry.index < from);
    }

    /// Notes that the entries before `first` were compacted.
    pub fn forget_before(&mut self, first: LogIndex) {
        let Some((_, read)) = &mut self.active else { return };
        read.compacted |= read.next < first;
    }

    /// Answers requests from memory, and starts the first one that needs the disk.
    pub fn start(&mut self, io: &mut LogIo<impl Disk>, log: &LogContents) {
        while self.active.is_none()
            && let Some(&ReadRequest { from, to, max_bytes }) = self.requests.front()
        {
            let (to, in_memory) = (to.min(log.tail.last_index), log.tail.first_index());
            let on_disk = ReadRequest { from, to: to.min(in_memory.previous()), max_bytes };
            if from <= to && from >= in_memory {
                let entries = log.tail.read(from, to, max_bytes);
                self.answer(io, LogEvent::Read { from, entries });
            } else if from >= log.tail.first_readable
                && let Some(read) =
                    ActiveRead::new(log, on_disk, max_bytes.clamp(MIN_CHUNK, MAX_CHUNK))
            {
                self.active = Some((io.disk.submit(read.operation(log)), read));
            } else {
                self.answer(io, LogEvent::ReadFailed { from });
            }
        }
    }

    fn answer(&mut self, io: &mut LogIo<impl Disk>, event: LogEvent) {
        self.requests.pop_front();
        io.events.push(event);
    }

    /// Handles a chunk that the disk has read.
    pub fn completed(
        &mut self,
        io: &mut LogIo<impl Disk>,
        log: &LogContents,
        result: Result<Outcome, DiskError>,
    ) -> Result<(), LogError> {
        let Some((_, mut read)) = self.active.take() else { return Ok(()) };
        if !read.compacted
            && let ReadProgress::More { span, at_least } = read.scan(log, &result?.into_bytes())?
        {
            read.length = at_least.max(read.max_bytes.clamp(MIN_CHUNK, MAX_CHUNK));
            read.span = span;
            self.active = Some((io.disk.submit(read.operation(log)), read));
        } else if let Some(from) = read.entries.first().map(|entry| entry.index) {
            self.answer(io, LogEvent::Read { from, entries: read.entries });
        }
        // If all entries were truncated or compacted meanwhile, the request starts over.
        Ok(())
    }
}

/// Reads entries and blocks until the disk has delivered them. Meant for times without other work.
/// Returns at least one entry unless the first is missing or damaged. Stops before a damaged entry.
pub fn read_blocking(
    disk: &mut impl Disk,
    log: &LogContents,
    request: ReadRequest,
) -> Result<Vec<Entry>, LogError> {
    let Some(mut read) = ActiveRead::new(log, request, MAX_CHUNK) else { return Ok(Vec::new()) };
    loop {
        let bytes = disk.execute(read.operation(log))?.into_bytes();
        let ReadProgress::More { span, at_least } = read.scan(log, &bytes)? else {
            return Ok(read.entries);
        };
        (read.span, read.length) = (span, at_least.max(MAX_CHUNK));
    }
}

/// Decodes an entry's payload. Copies it, because a slice would keep the whole chunk in memory for
/// as long as the entry exists.
pub fn decode_payload(kind: EntryKind, payload: &[u8]) -> Result<Payload, String> {
    Ok(match kind {
        EntryKind::Noop => Payload::Noop,
        EntryKind::Command => Payload::Command(Bytes::copy_from_slice(payload)),
        EntryKind::Configuration => Payload::Configuration(
            codec::decode_configuration(payload)
                .map_err(|error| format!("a configuration cannot be read ({error})"))?,
        ),
    })
}
