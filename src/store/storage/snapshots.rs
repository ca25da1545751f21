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
//! both have the same meaning. The exception is a file that was found to be
//! [unusable](super::snapshot_repair).

mod reads;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::api::LogEvent;
use super::background::{BackgroundQueue, FinishedJob, JobOwner};
use super::disk::{Operation, Outcome};
use super::io_chain::{Purpose, Verification};
use super::snapshot_file::{BlockChecksums, SnapshotFile};
use super::snapshot_format::{
    END_LEN, MAX_PART, MAX_SNAPSHOT_HEADER, PART_HEADER_LEN, Piece, RECEIVING_FILE,
    SnapshotEncoder, SnapshotSalt, TAKING_FILE, decode_piece, decode_snapshot_header,
};
use super::snapshot_receiver::SnapshotReceiver;
use kvraft_core_api::SnapshotMetadata;
use kvraft_types::known_bugs::EnabledBug;
use kvraft_types::{ClusterId, LogIndex};
use reads::CheckCursor;

/// Maximum number of background jobs at which a read is still accepted.
const MAX_JOBS: usize = 1024;

/// Maximum number of bytes of a snapshot read at a time.
pub const READ_CHUNK: usize = 1 << 20;

/// Snapshot that is being taken.
struct SnapshotInProgress {
    owner: JobOwner,
    mark: SnapshotMetadata,
    encoder: SnapshotEncoder,
    checksums: BlockChecksums,
}

/// Snapshots on the disk, and the background work for them.
pub struct SnapshotFiles {
    pub cluster: ClusterId,
    pub files: BTreeMap<LogIndex, SnapshotFile>,
    pub check: CheckCursor,
    pub background: BackgroundQueue,
    pub receiver: SnapshotReceiver,
    taking: Option<SnapshotInProgress>,
    /// Number of snapshots that this node has begun to take since the start.
    takes: u64,
    bugs: EnabledBug,
}

impl SnapshotFiles {
    pub fn new(
        cluster: ClusterId,
        files: BTreeMap<LogIndex, SnapshotFile>,
        bugs: EnabledBug,
    ) -> SnapshotFiles {
        let (check, background, receiver) = Default::default();
        SnapshotFiles { cluster, files, check, background, receiver, taking: None, takes: 0, bugs }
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
            Purpose::Name { file, event } => {
                self.files.insert(file.index, *file);
                Some(event)
            }
            Purpose::Verify(verification) => {
                self.verify(owner, verification, bytes);
                None
            }
            Purpose::Send { to, wanted, read } => {
                let offset = wanted.start;
                let chunk = self.chunk_read(&read, wanted, bytes);
                Some(LogEvent::SnapshotBytes { to, index: read.index, offset, chunk })
            }
            Purpose::Check(read) => {
                self.piece_checked(&read, bytes);
                None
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
                let file = verification.checksums.into_file(snapshot.index, snapshot.term);
                let event = LogEvent::SnapshotReceived { snapshot };
                self.name_snapshot(owner, None, RECEIVING_FILE, file, event);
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
        let mut checksums = BlockChecksums::default();
        checksums.push(&header);
        let file = TAKING_FILE.to_owned();
        let operations = vec![
            Operation::Delete { file: file.clone() },
            Operation::Create { file: file.clone(), size: 0 },
            Operation::Write { file, offset: 0, bytes: header, sync: false },
        ];
        self.background.push(owner, operations, Purpose::Report(None));
        self.taking = Some(SnapshotInProgress { owner, mark, encoder, checksums });
    }

    pub fn write(&mut self, part: &Bytes) {
        let Some(taking) = self.taking() else { return };
        let (owner, file) = (taking.owner, TAKING_FILE.to_owned());
        let offset = taking.encoder.offset();
        let bytes = taking.encoder.part(part);
        taking.checksums.push(&bytes);
        let operations = vec![Operation::Write { file, offset, bytes, sync: true }];
        let done = Purpose::Report(Some(LogEvent::SnapshotPartWritten));
        self.background.push(owner, operations, done);
    }

    pub fn finish(&mut self) {
        let Some(mut taking) = self.taking().take() else { return };
        let offset = taking.encoder.offset();
        let bytes = taking.encoder.end();
        taking.checksums.push(&bytes);
        let write = Operation::Write { file: TAKING_FILE.to_owned(), offset, bytes, sync: true };
        let event = LogEvent::SnapshotSaved { index: taking.mark.index };
        let file = taking.checksums.into_file(taking.mark.index, taking.mark.term);
        self.name_snapshot(taking.owner, Some(write), TAKING_FILE, file, event);
    }

    pub fn abort(&mut self) {
        let Some(taking) = self.taking().take() else { return };
        self.background.abort(taking.owner, "it was aborted".to_owned());
    }

    /// Gives the file `from` the name of the snapshot `file`, once it is durable.
    fn name_snapshot(
        &mut self,
        owner: JobOwner,
        first: Option<Operation>,
        from: &str,
        file: SnapshotFile,
        event: LogEvent,
    ) {
        let from = from.to_owned();
        let mut operations = Vec::from_iter(first);
        let existing = self.files.get(&file.index);
        let purpose = if existing.is_some_and(|it| it.term == file.term && it.is_usable()) {
            operations.push(Operation::Delete { file: from });
            Purpose::Report(Some(event))
        } else {
            // Recovery takes a newer snapshot beside a missing one for proof that the log has lost
            // a mark. An empty file in place of the missing one prevents that.
            for lost in self.files.values().filter(|it| !it.is_usable() && it.index < file.index) {
                let create = Operation::Create { file: lost.name(), size: 0 };
                operations.extend([create, Operation::SyncDirectory]);
            }
            let rename = Operation::Rename { from, to: file.name() };
            operations.extend([rename, Operation::SyncDirectory]);
            Purpose::Name { file: Box::new(file), event }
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

    pub fn retain(&mut self, mark: LogIndex, keep: &BTreeSet<LogIndex>) {
        for (_, file) in self.files.extract_if(..mark, |index, _| !keep.contains(index)) {
            self.background.delete(file.name());
        }
    }

    pub fn read_part(&mut self, index: LogIndex, at: u64) {
        let file = self.files.get(&index).map(SnapshotFile::name);
        let Some(file) = file.filter(|_| self.background.len() < MAX_JOBS) else {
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
        let SnapshotFile { term, bytes: total, .. } = *self.files.get(&index)?;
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
}
