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
//! Call [`SnapshotFiles::begin`], then [`SnapshotFiles::write`] for each part, always
//! after the previous one was answered, and finally [`SnapshotFiles::finish`]. Each part is
//! synced separately. A snapshot written in one go would leave a gigabyte of dirty pages, and on
//! most file systems the next group's fdatasync would have to wait for all of them. With separate
//! syncs, a group waits for one part only.
//!
//! A snapshot of an index that already has one does not overwrite it: the file may be in use, and
//! both have the same meaning.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::api::LogEvent;
use super::background::{BackgroundQueue, FinishedJob, JobOwner};
use super::disk::{Disk, Operation, Outcome};
use super::error::LogError;
use super::io_chain::{Purpose, Verification};
use super::snapshot_format::{
    END_LEN, Item, MAX_PART, MAX_SNAPSHOT_HEADER, PART_HEADER_LEN, Piece, RECEIVING_FILE,
    SnapshotDecoder, SnapshotEncoder, SnapshotSalt, TAKING_FILE, decode_piece,
    decode_snapshot_header, snapshot_name,
};
use super::snapshot_receiver::SnapshotReceiver;
use kvraft_consensus::types::{ClusterId, LogIndex, NodeId, Term};
use kvraft_consensus::{SnapshotChunk, SnapshotMetadata};

/// Maximum number of background jobs at which a read is still accepted.
const MAX_JOBS: usize = 1024;

/// Maximum number of bytes of a snapshot read at a time.
pub const READ_CHUNK: usize = 1 << 20;

/// Snapshot that is being taken.
struct SnapshotInProgress {
    owner: JobOwner,
    mark: SnapshotMetadata,
    encoder: SnapshotEncoder,
}

/// Snapshots on the disk, and the background work for them.
pub struct SnapshotFiles {
    pub cluster: ClusterId,
    /// Term and length in bytes of every snapshot that is durable under its name.
    pub files: BTreeMap<LogIndex, (Term, u64)>,
    pub background: BackgroundQueue,
    pub receiver: SnapshotReceiver,
    taking: Option<SnapshotInProgress>,
    /// Number of snapshots that this node has begun to take since the start.
    takes: u64,
}

impl SnapshotFiles {
    pub fn new(cluster: ClusterId, files: BTreeMap<LogIndex, (Term, u64)>) -> SnapshotFiles {
        let (background, receiver) = Default::default();
        SnapshotFiles { cluster, files, background, receiver, taking: None, takes: 0 }
    }

    /// Returns the snapshot that is being taken, unless a full disk has ended it.
    fn taking(&mut self) -> &mut Option<SnapshotInProgress> {
        self.taking.take_if(|it| self.background.is_aborted(it.owner));
        &mut self.taking
    }

    /// Handles the end of a job, and returns the event that reports it.
    pub fn job_done(&mut self, (owner, purpose, outcome): FinishedJob) -> Option<LogEvent> {
        let bytes = outcome.map(Outcome::into_bytes);
        match purpose {
            Purpose::Report(event) => event,
            Purpose::Name { snapshot, bytes, event } => {
                self.files.insert(snapshot.index, (snapshot.term, bytes));
                Some(event)
            }
            Purpose::Verify(verification) => {
                self.verify(owner, verification, bytes);
                None
            }
            Purpose::Send { to, index, offset, total } => {
                let chunk = bytes
                    .filter(|data| !data.is_empty())
                    .map(|data| SnapshotChunk { done: offset + data.len() as u64 >= total, data });
                Some(LogEvent::SnapshotBytes { to, index, offset, chunk })
            }
            Purpose::Part { index, at } => {
                let (part, next) = bytes.and_then(|bytes| self.part_at(index, at, &bytes)).unzip();
                Some(LogEvent::SnapshotPart { index, at, part, next: next.flatten() })
            }
            // The writer's I/O chains never run in the background.
            _ => None,
        }
    }

    /// Continues the verification after the last chunk was written or the next piece was read back.
    fn verify(
        &mut self,
        owner: JobOwner,
        mut verification: Box<Verification>,
        bytes: Option<Bytes>,
    ) {
        let verified = match bytes {
            Some(bytes) => verification.take(&bytes),
            None => Err("it cannot be read back".to_owned()),
        };
        match verified {
            Err(why) => self.background.abort(owner, why),
            Ok(None) => {
                let (file, offset) = (RECEIVING_FILE.to_owned(), verification.offset);
                let read = vec![Operation::Read { file, offset, length: READ_CHUNK }];
                self.background.push_front(owner, read, Purpose::Verify(verification));
            }
            Ok(Some(snapshot)) => {
                let event = LogEvent::SnapshotReceived { snapshot: snapshot.clone() };
                let total = verification.total;
                self.name_snapshot(owner, None, RECEIVING_FILE, snapshot, total, event);
            }
        }
    }

    pub fn begin(&mut self, mark: SnapshotMetadata) {
        if let Some(unfinished) = self.taking.take() {
            self.background.drop_jobs(unfinished.owner);
        }
        self.takes += 1;
        let owner = JobOwner::Taking(self.takes, mark.index);
        let (encoder, header) = SnapshotEncoder::begin(self.cluster, &mark);
        let file = TAKING_FILE.to_owned();
        let operations = vec![
            Operation::Delete { file: file.clone() },
            Operation::Create { file: file.clone(), size: 0 },
            Operation::Write { file, offset: 0, bytes: header, sync: false },
        ];
        self.background.push(owner, operations, Purpose::Report(None));
        self.taking = Some(SnapshotInProgress { owner, mark, encoder });
    }

    pub fn write(&mut self, part: &Bytes) {
        let Some(taking) = self.taking() else { return };
        let (owner, file) = (taking.owner, TAKING_FILE.to_owned());
        let offset = taking.encoder.offset();
        let bytes = taking.encoder.part(part);
        let operations = vec![Operation::Write { file, offset, bytes, sync: true }];
        let done = Purpose::Report(Some(LogEvent::SnapshotPartWritten));
        self.background.push(owner, operations, done);
    }

    pub fn finish(&mut self) {
        let Some(mut taking) = self.taking().take() else { return };
        let offset = taking.encoder.offset();
        let bytes = taking.encoder.end();
        let write = Operation::Write { file: TAKING_FILE.to_owned(), offset, bytes, sync: true };
        let event = LogEvent::SnapshotSaved { index: taking.mark.index };
        let total = taking.encoder.offset();
        self.name_snapshot(taking.owner, Some(write), TAKING_FILE, taking.mark, total, event);
    }

    pub fn abort(&mut self) {
        let Some(taking) = self.taking().take() else { return };
        self.background.abort(taking.owner, "it was aborted".to_owned());
    }

    /// Gives the file `from` the name of `snapshot`, once the file is durable.
    fn name_snapshot(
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
        let existing = self.files.get(&snapshot.index);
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
    fn snapshot_file(&self, index: LogIndex) -> Option<(String, u64)> {
        let (term, bytes) = self.files.get(&index)?;
        Some((snapshot_name(index, *term), *bytes))
    }

    pub fn retain(&mut self, mark: LogIndex, keep: &BTreeSet<LogIndex>) {
        for (index, (term, _)) in self.files.extract_if(..mark, |index, _| !keep.contains(index)) {
            self.background.delete(snapshot_name(index, term));
        }
    }

    pub fn read_chunk(&mut self, to: NodeId, index: LogIndex, offset: u64, max_bytes: usize) {
        let found = self.snapshot_file(index).filter(|(_, total)| offset < *total);
        let Some((file, total)) = found.filter(|_| self.background.len() < MAX_JOBS) else {
            let event = LogEvent::SnapshotBytes { to, index, offset, chunk: None };
            return self.background.report(event);
        };
        let length = max_bytes.clamp(1, READ_CHUNK);
        let read = vec![Operation::Read { file, offset, length }];
        self.background.push(JobOwner::None, read, Purpose::Send { to, index, offset, total });
    }

    pub fn read_part(&mut self, index: LogIndex, at: u64) {
        let Some((file, _)) =
            self.snapshot_file(index).filter(|_| self.background.len() < MAX_JOBS)
        else {
            let event = LogEvent::SnapshotPart { index, at, part: None, next: None };
            return self.background.report(event);
        };
        let header = if at == 0 { MAX_SNAPSHOT_HEADER } else { 0 };
        let length = header + PART_HEADER_LEN + MAX_PART + END_LEN;
        let read = vec![Operation::Read { file, offset: at, length }];
        self.background.push(JobOwner::None, read, Purpose::Part { index, at });
    }

    /// Returns the part that begins in `bytes`, and the position of the next one, if there is one.
    fn part_at(&self, index: LogIndex, at: u64, bytes: &Bytes) -> Option<(Bytes, Option<u64>)> {
        let (term, total) = *self.files.get(&index)?;
        let cluster = self.cluster;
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

    pub fn load(
        &self,
        disk: &mut impl Disk,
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
        let mut decoder = SnapshotDecoder::new(self.cluster);
        let (mut offset, mut found) = (0, None);
        while offset < total {
            let read = Operation::Read { file: file.clone(), offset, length: READ_CHUNK };
            let bytes = disk.execute(read)?.into_bytes();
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
                if self.files.get(&index).is_some_and(|(t, _)| *t == mark.term)
                    && mark.index == index =>
            {
                Ok(mark)
            }
            _ => Err(damaged(0, "the snapshot is for another entry".to_owned())),
        }
    }
}
