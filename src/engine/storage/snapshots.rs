//! Files of snapshots: taking snapshots, keeping the needed ones, and reading them.
//!
//! # Order of the steps
//!
//! ```text
//!   snapshot durable under its name ─► mark durable in the log ─► old segments, old snapshots go
//!   SnapshotSaved / SnapshotReceived    append(persist)            compact / retain_snapshots
//! ```
//!
//! A crash between two steps leaves too much data, never too little: an orphan, which recovery
//! deletes, or a log that a snapshot covers and that is compacted later. The log refuses to mark a
//! snapshot that has no file, and neither compacts nor deletes anything beyond the newest durable
//! mark.
//!
//! # Taking a snapshot
//!
//! Call [`SegmentLog::snapshot_begin`], then [`SegmentLog::snapshot_write`] for each part, always
//! after the previous one was answered, and finally [`SegmentLog::snapshot_finish`]. Each part is
//! synced separately. A snapshot written in one go would leave a gigabyte of dirty pages, and on
//! most file systems the next group's fdatasync would have to wait for all of them. With separate
//! syncs, a group waits for one part only.
//!
//! A snapshot of an index that already has one does not overwrite it: the file may be in use, and
//! both have the same meaning.

use std::collections::BTreeSet;

use bytes::Bytes;

use kvraft_consensus::types::{LogIndex, NodeId, Term};
use kvraft_consensus::{SnapshotChunk, SnapshotMetadata};

use super::api::LogEvent;
use super::background::JobOwner;
use super::disk::{Disk, Operation};
use super::error::LogError;
use super::io_chain::Purpose;
use super::log::SegmentLog;
use super::snapshot_format::{
    END_LEN, Item, MAX_PART, MAX_SNAPSHOT_HEADER, PART_HEADER_LEN, Piece, SnapshotDecoder,
    SnapshotEncoder, SnapshotSalt, TAKING_FILE, decode_piece, decode_snapshot_header,
    snapshot_name,
};

/// Maximum number of bytes of a snapshot read at a time.
pub const READ_CHUNK: usize = 1 << 20;
/// Maximum number of background jobs at which a read is still accepted.
const MAX_JOBS: usize = 1024;

/// Snapshot that is being taken.
pub struct SnapshotInProgress {
    pub owner: JobOwner,
    mark: SnapshotMetadata,
    encoder: SnapshotEncoder,
}

impl<D: Disk> SegmentLog<D> {
    /// Begins a snapshot of the state machine as of `mark`, and drops an unfinished one.
    pub fn snapshot_begin(&mut self, mark: SnapshotMetadata) {
        if let Some(SnapshotInProgress { owner: JobOwner::Taking(number, _), .. }) =
            self.taking.take()
        {
            self.background.aborted_takes = self.background.aborted_takes.max(number);
        }
        self.takes += 1;
        let owner = JobOwner::Taking(self.takes, mark.index);
        let (encoder, header) = SnapshotEncoder::begin(self.identity.cluster, &mark);
        let file = TAKING_FILE.to_owned();
        let operations = vec![
            Operation::Delete { file: file.clone() },
            Operation::Create { file: file.clone(), size: 0 },
            Operation::Write { file, offset: 0, bytes: header, sync: false },
        ];
        self.background.push(owner, operations, Purpose::Report(None));
        self.taking = Some(SnapshotInProgress { owner, mark, encoder });
        self.start_background();
    }

    /// Writes the next part, 1 byte to 1 MiB. Answered by [`LogEvent::SnapshotPartWritten`]. Does
    /// nothing if no snapshot is being taken, which [`LogEvent::SnapshotFailed`] has reported.
    ///
    /// # Panics
    /// Panics if the part is empty or too long.
    pub fn snapshot_write(&mut self, part: &Bytes) {
        let Some(taking) = &mut self.taking else { return };
        let file = TAKING_FILE.to_owned();
        let offset = taking.encoder.offset();
        let bytes = taking.encoder.part(part);
        let operations = vec![Operation::Write { file, offset, bytes, sync: true }];
        let done = Purpose::Report(Some(LogEvent::SnapshotPartWritten));
        self.background.push(taking.owner, operations, done);
        self.start_background();
    }

    /// Completes the snapshot after its last part. Answered by [`LogEvent::SnapshotSaved`] once the
    /// snapshot is durable under its name.
    pub fn snapshot_finish(&mut self) {
        let Some(mut taking) = self.taking.take() else { return };
        let offset = taking.encoder.offset();
        let bytes = taking.encoder.end();
        let write = Operation::Write { file: TAKING_FILE.to_owned(), offset, bytes, sync: true };
        let event = LogEvent::SnapshotSaved { index: taking.mark.index };
        let total = taking.encoder.offset();
        self.name_snapshot(taking.owner, Some(write), TAKING_FILE, taking.mark, total, event);
        self.start_background();
    }

    /// Drops the snapshot that is being taken. Answered by [`LogEvent::SnapshotFailed`]. Does not
    /// stop a snapshot after [`snapshot_finish`](Self::snapshot_finish).
    pub fn snapshot_abort(&mut self) {
        let Some(owner) = self.taking.as_ref().map(|taking| taking.owner) else { return };
        self.abort_jobs(owner, "it was aborted");
        self.start_background();
    }

    /// Gives the file `from` the name of `snapshot`, once the file is durable.
    pub(super) fn name_snapshot(
        &mut self,
        owner: JobOwner,
        first: Option<Operation>,
        from: &str,
        snapshot: SnapshotMetadata,
        bytes: u64,
        event: LogEvent,
    ) {
        let from = from.to_owned();
        let mut operations = Vec::from_iter(first);
        let existing = self.snapshots.get(&snapshot.index);
        let purpose = if existing.is_some_and(|(term, _)| *term == snapshot.term) {
            operations.push(Operation::Delete { file: from });
            Purpose::Report(Some(event))
        } else {
            let to = snapshot_name(snapshot.index, snapshot.term);
            operations.extend([Operation::Rename { from, to }, Operation::SyncDirectory]);
            Purpose::Name { snapshot, bytes, event }
        };
        // A snapshot taken here must wait for its parts in the queue. A received one has just been
        // verified, and continues first.
        match owner {
            JobOwner::Receiving(..) => self.background.push_front(owner, operations, purpose),
            JobOwner::Taking(..) | JobOwner::None => {
                self.background.push(owner, operations, purpose)
            }
        }
    }

    /// Returns name and length of the snapshot of `index`, if it exists.
    pub(super) fn snapshot_file(&self, index: LogIndex) -> Option<(String, u64)> {
        let (term, bytes) = self.snapshots.get(&index)?;
        Some((snapshot_name(index, *term), *bytes))
    }

    /// Returns the term of the last entry covered by the snapshot of `index`, if it exists.
    pub fn snapshot_term(&self, index: LogIndex) -> Option<Term> {
        self.snapshots.get(&index).map(|(term, _)| *term)
    }

    /// Returns index and length of each snapshot that is durable under its name.
    pub fn snapshots(&self) -> Vec<(LogIndex, u64)> {
        self.snapshots.iter().map(|(index, (_, bytes))| (*index, *bytes)).collect()
    }

    /// Deletes the snapshots older than the newest durable mark, except those in `keep`, which are
    /// still being read or sent.
    pub fn retain_snapshots(&mut self, keep: &BTreeSet<LogIndex>) {
        let old = self.snapshots.range(..self.durable_mark).map(|(index, _)| *index);
        let old: Vec<LogIndex> = old.filter(|index| !keep.contains(index)).collect();
        for index in old {
            let Some((term, _)) = self.snapshots.remove(&index) else { continue };
            let delete = Operation::Delete { file: snapshot_name(index, term) };
            let operations = vec![delete, Operation::SyncDirectory];
            self.background.push(JobOwner::None, operations, Purpose::Report(None));
        }
        self.start_background();
    }

    /// Reads up to `max_bytes` of the snapshot file of `index` from `offset` on, to send them to a
    /// peer. Answered by [`LogEvent::SnapshotBytes`].
    pub fn read_snapshot(&mut self, to: NodeId, index: LogIndex, offset: u64, max_bytes: usize) {
        let found = self.snapshot_file(index).filter(|(_, total)| offset < *total);
        let Some((file, total)) = found.filter(|_| self.background.len() < MAX_JOBS) else {
            let event = LogEvent::SnapshotBytes { to, index, offset, chunk: None };
            self.background.push(JobOwner::None, Vec::new(), Purpose::Report(Some(event)));
            return self.start_background();
        };
        let length = max_bytes.clamp(1, READ_CHUNK);
        let read = vec![Operation::Read { file, offset, length }];
        self.background.push(JobOwner::None, read, Purpose::Send { to, index, offset, total });
        self.start_background();
    }

    pub(super) fn send_bytes(
        &mut self,
        to: NodeId,
        index: LogIndex,
        offset: u64,
        total: u64,
        bytes: Option<Bytes>,
    ) {
        let chunk = bytes.filter(|data| !data.is_empty()).map(|data| {
            let done = offset + data.len() as u64 >= total;
            SnapshotChunk { data, done }
        });
        self.events.push(LogEvent::SnapshotBytes { to, index, offset, chunk });
    }

    /// Reads one part of the snapshot of `index` for the state machine. `at` is 0 for the first
    /// part, and then the position from the previous answer. Answered by
    /// [`LogEvent::SnapshotPart`].
    pub fn read_part(&mut self, index: LogIndex, at: u64) {
        let Some((file, _)) =
            self.snapshot_file(index).filter(|_| self.background.len() < MAX_JOBS)
        else {
            let event = LogEvent::SnapshotPart { index, at, part: None, next: None };
            self.background.push(JobOwner::None, Vec::new(), Purpose::Report(Some(event)));
            return self.start_background();
        };
        let header = if at == 0 { MAX_SNAPSHOT_HEADER } else { 0 };
        let length = header + PART_HEADER_LEN + MAX_PART + END_LEN;
        let read = vec![Operation::Read { file, offset: at, length }];
        self.background.push(JobOwner::None, read, Purpose::Part { index, at });
        self.start_background();
    }

    pub(super) fn part_read(&mut self, index: LogIndex, at: u64, bytes: Option<Bytes>) {
        let found = bytes.and_then(|bytes| self.part_at(index, at, &bytes));
        let (part, next) = match found {
            Some((part, next)) => (Some(part), next),
            None => (None, None),
        };
        self.events.push(LogEvent::SnapshotPart { index, at, part, next });
    }

    /// Returns the part that begins in `bytes`, and the position of the next one, if there is one.
    fn part_at(&self, index: LogIndex, at: u64, bytes: &Bytes) -> Option<(Bytes, Option<u64>)> {
        let (term, total) = *self.snapshots.get(&index)?;
        let cluster = self.identity.cluster;
        let mut begin = 0;
        if at == 0 {
            let (mark, length) = decode_snapshot_header(bytes, cluster).ok()??;
            if (mark.index, mark.term) != (index, term) {
                return None;
            }
            begin = length;
        }
        let salt = SnapshotSalt::new(cluster, index, term);
        let piece = |from: usize| decode_piece(&bytes[from..], at + from as u64, salt).ok()?;
        let (part, end) = match piece(begin)? {
            Piece::Part { length } => {
                (bytes.slice(begin + PART_HEADER_LEN..begin + length), begin + length)
            }
            Piece::End { .. } => (Bytes::new(), begin),
        };
        // Either the end follows directly, or another part.
        let next = at + end as u64;
        if next + END_LEN as u64 != total {
            return (next < total && !part.is_empty()).then_some((part, Some(next)));
        }
        match piece(end)? {
            Piece::End { .. } => Some((part, None)),
            Piece::Part { .. } => Some((part, Some(next))),
        }
    }

    /// Reads and verifies the whole snapshot of `index`, and passes each part to `sink`, which
    /// returns an error for a part that it cannot read. Blocks; meant for start-up, when there is
    /// no other work.
    ///
    /// # Errors
    /// Fails if the snapshot is missing or damaged, or if `sink` returned an error. The parts
    /// passed to `sink` must then not be used.
    pub fn load_snapshot(
        &mut self,
        index: LogIndex,
        sink: &mut dyn FnMut(&[u8]) -> Result<(), String>,
    ) -> Result<SnapshotMetadata, LogError> {
        let Some((file, total)) = self.snapshot_file(index) else {
            return Err(LogError::MissingSnapshot {
                index,
                file: format!("{:020}-*.snap", index.0),
            });
        };
        let damaged = |offset, what: String| LogError::DamagedSnapshot {
            index,
            file: file.clone(),
            offset,
            what,
        };
        let mut decoder = SnapshotDecoder::new(self.identity.cluster);
        let (mut offset, mut found) = (0, None);
        while offset < total {
            let read = Operation::Read { file: file.clone(), offset, length: READ_CHUNK };
            let bytes = self.disk.execute(read)?.into_bytes();
            if bytes.is_empty() {
                break;
            }
            decoder.push(&bytes);
            while let Some(item) = decoder.item().map_err(|d| damaged(d.offset, d.what))? {
                match item {
                    Item::Mark(mark) => found = Some(mark),
                    Item::Part(part) => sink(&part).map_err(|what| damaged(offset, what))?,
                }
            }
            offset += bytes.len() as u64;
        }
        decoder.finish().map_err(|d| damaged(d.offset, d.what))?;
        match found {
            Some(mark)
                if self.snapshots.get(&index).is_some_and(|(t, _)| *t == mark.term)
                    && mark.index == index =>
            {
                Ok(mark)
            }
            _ => Err(damaged(0, "the snapshot is for another entry".to_owned())),
        }
    }
}
