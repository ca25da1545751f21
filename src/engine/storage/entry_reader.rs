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

use bytes::Bytes;

use crate::codec;
use kvraft_consensus::types::LogIndex;
use kvraft_consensus::{Entry, Payload};

use super::api::LogEvent;
use super::disk::{Disk, DiskError, Operation, OperationId, Outcome};
use super::error::LogError;
use super::format::{EntryKind, RECORD_HEADER_LEN, RecordHeader, RecordKind, Salt};
use super::log::SegmentLog;
use super::metadata::{RecordPosition, ScanRange};

/// Minimum number of bytes read from the disk at a time.
const MIN_CHUNK: usize = 64 << 10;
/// Maximum number of bytes read at a time, unless one entry is larger.
const MAX_CHUNK: usize = 1 << 20;

/// Entries requested by the core.
#[derive(Clone, Copy, Debug)]
pub struct ReadRequest {
    pub from: LogIndex,
    pub to: LogIndex,
    pub max_bytes: usize,
}

/// First request in the queue, while the disk reads for it.
pub struct ActiveRead {
    operation: OperationId,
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
    fn new(
        operation: OperationId,
        span: ScanRange,
        length: usize,
        request: ReadRequest,
    ) -> ActiveRead {
        ActiveRead {
            operation,
            length,
            span,
            entries: Vec::new(),
            bytes: 0,
            max_bytes: request.max_bytes,
            next: request.from,
            limit: request.to,
            compacted: false,
        }
    }

    pub fn waits_for(&self, id: OperationId) -> bool {
        self.operation == id
    }

    /// Drops the entries from `from` on, which were truncated.
    pub fn truncate(&mut self, from: LogIndex) {
        self.limit = self.limit.min(from.previous());
        let keep = self.entries.partition_point(|entry| entry.index < from);
        self.entries.truncate(keep);
    }

    /// Notes that the entries before `first` were compacted.
    pub fn forget_before(&mut self, first: LogIndex) {
        self.compacted |= self.next < first;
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

impl<D: Disk> SegmentLog<D> {
    /// Answers requests from memory, and starts the first one that needs the disk.
    pub(super) fn start_reading(&mut self) {
        while self.reading.is_none()
            && let Some(&request) = self.reads.front()
        {
            let from = request.from;
            let to = request.to.min(self.last_index);
            let in_memory = self.tail.front().map_or(self.last_index.next(), |(_, e)| e.index);
            if from <= to && from >= in_memory {
                let entries = self.read_tail(request, to);
                self.answer(LogEvent::Read { from, entries });
                continue;
            }
            let limit = to.min(in_memory.previous());
            let damaged = self.metadata.damaged.range(from..).next();
            let limit = damaged.map_or(limit, |(index, _)| limit.min(index.previous()));
            if from < self.first_readable {
                self.answer(LogEvent::ReadFailed { from });
                continue;
            }
            match self.metadata.locate(from).filter(|_| from <= limit) {
                None => self.answer(LogEvent::ReadFailed { from }),
                Some(span) => {
                    let length = request.max_bytes.clamp(MIN_CHUNK, MAX_CHUNK);
                    let operation = self.submit_read(span, length);
                    let request = ReadRequest { to: limit, ..request };
                    self.reading = Some(ActiveRead::new(operation, span, length, request));
                }
            }
        }
    }

    fn answer(&mut self, event: LogEvent) {
        self.reads.pop_front();
        self.events.push(event);
    }

    fn read_tail(&self, request: ReadRequest, to: LogIndex) -> Vec<Entry> {
        let mut entries: Vec<Entry> = Vec::new();
        let mut bytes = 0;
        let skip = self.tail.partition_point(|(_, entry)| entry.index < request.from);
        for (_, entry) in self.tail.range(skip..) {
            bytes += entry.size();
            if entry.index > to || (!entries.is_empty() && bytes > request.max_bytes) {
                break;
            }
            entries.push(entry.clone());
        }
        entries
    }

    fn submit_read(&mut self, span: ScanRange, length: usize) -> OperationId {
        let file = self.segment_file(span.position.sequence);
        self.disk.submit(Operation::Read { file, offset: span.position.offset, length })
    }

    fn segment_file(&self, sequence: u64) -> String {
        self.segments.get(&sequence).map(|segment| segment.name.clone()).unwrap_or_default()
    }

    /// Handles a chunk that the disk has read.
    pub(super) fn read_completed(
        &mut self,
        result: Result<Outcome, DiskError>,
    ) -> Result<(), LogError> {
        let Some(mut reading) = self.reading.take() else { return Ok(()) };
        if reading.compacted {
            // Entries found before are still valid. Without any, the request starts over with the
            // current log.
            if let Some(from) = reading.entries.first().map(|entry| entry.index) {
                self.answer(LogEvent::Read { from, entries: reading.entries });
            }
            return Ok(());
        }
        let bytes = result?.into_bytes();
        match self.scan(&mut reading, &bytes)? {
            ReadProgress::More { span, at_least } => {
                reading.length = at_least.max(reading.max_bytes.clamp(MIN_CHUNK, MAX_CHUNK));
                reading.span = span;
                reading.operation = self.submit_read(span, reading.length);
                self.reading = Some(reading);
            }
            ReadProgress::Done => {
                // Without an entry, all were truncated in the meantime: the request starts over.
                if let Some(from) = reading.entries.first().map(|entry| entry.index) {
                    self.answer(LogEvent::Read { from, entries: reading.entries });
                }
            }
        }
        Ok(())
    }

    /// Reads entries from `from` on and blocks until the disk has delivered them. Meant for times
    /// without other work. Returns at least one entry unless `from` is missing or damaged. Stops at
    /// `to` and before the first damaged entry.
    pub(super) fn read_blocking(
        &mut self,
        from: LogIndex,
        to: LogIndex,
        max_bytes: usize,
    ) -> Result<Vec<Entry>, LogError> {
        let damaged = self.metadata.damaged.range(from..).next();
        let to = damaged.map_or(to, |(index, _)| to.min(index.previous()));
        let Some(span) = self.metadata.locate(from).filter(|_| from <= to) else {
            return Ok(Vec::new());
        };
        let request = ReadRequest { from, to, max_bytes };
        let mut reading = ActiveRead::new(OperationId(0), span, MAX_CHUNK, request);
        loop {
            let file = self.segment_file(reading.span.position.sequence);
            let (offset, length) = (reading.span.position.offset, reading.length);
            let read = Operation::Read { file, offset, length };
            let bytes = self.disk.execute(read)?.into_bytes();
            match self.scan(&mut reading, &bytes)? {
                ReadProgress::Done => return Ok(reading.entries),
                ReadProgress::More { span, at_least } => {
                    reading.length = at_least.max(MAX_CHUNK);
                    reading.span = span;
                }
            }
        }
    }

    fn scan(&self, reading: &mut ActiveRead, bytes: &[u8]) -> Result<ReadProgress, LogError> {
        let mut span = reading.span;
        let begin = span.position;
        let salt = Salt::new(self.identity, begin.sequence);
        let mut at = 0;
        loop {
            if reading.next > reading.limit {
                return Ok(ReadProgress::Done);
            }
            if span.end.is_some_and(|end| reading.next >= end) {
                let Some(next) = self.metadata.locate(reading.next) else {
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
                file: self.segment_file(position.sequence),
                offset: position.offset,
                index: reading.next,
                what: format!("{what} (found while reading entries back)"),
            };
            let at_end = bytes.len() < reading.length;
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
                && header.index >= reading.next
            {
                if header.index > reading.next {
                    return Err(damaged("an entry is missing"));
                }
                let payload = &rest[RECORD_HEADER_LEN..RECORD_HEADER_LEN + header.length];
                let payload = decode_payload(kind, payload).map_err(|what| damaged(&what))?;
                let entry = Entry { term: header.term, index: header.index, payload };
                if !reading.take(entry) {
                    return Ok(ReadProgress::Done);
                }
            }
        }
    }
}

/// Decodes an entry's payload. Copies it, because a slice would keep the whole chunk in memory for
/// as long as the entry exists.
fn decode_payload(kind: EntryKind, payload: &[u8]) -> Result<Payload, String> {
    Ok(match kind {
        EntryKind::Noop => Payload::Noop,
        EntryKind::Command => Payload::Command(Bytes::copy_from_slice(payload)),
        EntryKind::Configuration => Payload::Configuration(
            codec::decode_configuration(payload)
                .map_err(|error| format!("a configuration cannot be read ({error})"))?,
        ),
    })
}
