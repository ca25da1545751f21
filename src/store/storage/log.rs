//! Segment log: the interface of the on-disk log for the replica.
//!
//! # Path of a write
//!
//! ```text
//!  append(persist) ──► queue ──flush──► group ──write+sync──► Durable(seq)
//!                        ▲                │  one group under way; all that arrives meanwhile
//!                        └────────────────┘  gathers in the queue and shares the next sync
//! ```
//!
//! [`SegmentLog::append`] only queues a write. [`SegmentLog::flush`], called once in each turn of
//! the event loop, starts a group unless one is in flight. [`SegmentLog::poll`], called when the
//! disk has called its waker or the deadline has passed, handles completions, starts further
//! operations and returns [`LogEvent`]s. So a single write is synced at once. Under load, a group
//! grows to the size that the disk can handle: group commit without a timer.
//!
//! # A full disk
//!
//! The log allocates the next segment when the current one is half full, or earlier if writes are
//! large. So it notices a full disk while there is still room. [`SegmentLog::room`] returns the
//! number of bytes that are certain to fit. The replica refuses client writes well before it
//! reaches zero, so that votes still fit. Writes beyond the room wait; they are neither lost nor
//! acknowledged, and the log retries every second. Any other disk failure is final: this and every
//! later [`SegmentLog::poll`] returns it, and the node stops.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::api::{LogEvent, LogOptions, LogStatus, Recovered};
use super::contents::LogContents;
use super::creation;
use super::disk::{Completion, Disk, FileName, WriteTimings};
use super::entry_reader::{EntryReader, ReadRequest};
use super::error::LogError;
use super::format::Identity;
use super::io_chain::{IoChain, LogIo};
use super::records::PendingWrite;
use super::recovery::{self, RecoveredLog};
use super::snapshots::SnapshotFiles;
use super::tail::Tail;
use super::writer::LogWriter;
use kvraft_core_api::{Configuration, Entry, Persist, SnapshotChunk, SnapshotMetadata, ToBytes};
use kvraft_types::known_bugs::Bug;
use kvraft_types::{Instant, LogIndex, NodeId, Term};

/// Maximum number of write durations kept until they are collected.
const MAX_TIMINGS: usize = 1024;

/// On-disk log; see the [module](self).
pub struct SegmentLog<D: Disk> {
    pub(super) io: LogIo<D>,
    pub(super) writer: LogWriter,
    reader: EntryReader,
    pub(super) snapshots: SnapshotFiles,
    /// True if the log is open only to be healed.
    pub(super) is_damaged: bool,
    /// Entries that peers supplied for damaged ones.
    pub(super) repaired: BTreeMap<LogIndex, Entry>,
    /// True if healing loses anything that the files still have.
    pub(super) gives_up_data: bool,
    /// Names of the files that earlier repairs have given up.
    pub(super) set_aside: Vec<FileName>,
    /// Last entry that a salvage of the files would keep, if that was looked for.
    pub(super) salvaged_end: (Term, LogIndex),
    segment_deletions: u64,
    timings: Vec<WriteTimings>,
    failure: Option<LogError>,
}

impl<D: Disk> SegmentLog<D> {
    /// Creates the log of a founding member, with `initial` and then `commands` as the entries of
    /// term 1. Fails if a log exists. A crash during the creation leaves no log, and the call can
    /// be repeated.
    pub fn create(
        disk: &mut D,
        identity: Identity,
        initial: &Configuration,
        commands: &[Bytes],
    ) -> Result<(), LogError> {
        creation::create(disk, identity, Some((initial, commands)))
    }

    /// Creates a log without entries for a node that joins a running cluster; the leader fills it.
    /// Otherwise like [`create`](Self::create).
    pub fn create_empty(disk: &mut D, identity: Identity) -> Result<(), LogError> {
        creation::create(disk, identity, None)
    }

    /// Recovers the log. Cuts and reports a torn tail, and refuses corruption. Everything in the
    /// result is durable.
    pub fn open(
        disk: D,
        identity: Identity,
        options: LogOptions,
    ) -> Result<(Self, Recovered), LogError> {
        Self::start(disk, identity, options, false)
    }

    /// Recovers the log even if entries are damaged, provided that it can identify them. Returns
    /// `true` if anything is damaged, even if no entry is. In that case nothing on disk was
    /// changed, and the log can only be read until it has [healed](Self::repair). The result omits
    /// the configurations and terms of damaged entries. A marked snapshot that is missing, or
    /// damaged at either end, counts as damage too.
    ///
    /// # Errors
    /// Fails like [`open`](Self::open) if the damaged entries cannot be identified, or if the hard
    /// state or a snapshot mark is damaged.
    pub fn open_damaged(
        disk: D,
        identity: Identity,
        options: LogOptions,
    ) -> Result<(Self, Recovered, bool), LogError> {
        let (log, recovered) = Self::start(disk, identity, options, true)?;
        let is_damaged = log.is_damaged;
        Ok((log, recovered, is_damaged))
    }

    fn start(
        mut disk: D,
        identity: Identity,
        options: LogOptions,
        tolerate: bool,
    ) -> Result<(Self, Recovered), LogError> {
        let found = recovery::open(&mut disk, identity, &options, tolerate)?;
        Ok(Self::from_recovered(disk, identity, options, found))
    }

    pub(super) fn from_recovered(
        disk: D,
        identity: Identity,
        options: LogOptions,
        found: RecoveredLog,
    ) -> (Self, Recovered) {
        let RecoveredLog {
            metadata,
            segments,
            snapshots,
            current,
            torn_tail,
            set_aside,
            is_damaged,
        } = found;
        let (log_start, term_runs) = metadata.terms();
        let recovered = Recovered {
            hard_state: metadata.hard_state.clone(),
            snapshot: metadata.snapshot.clone(),
            log_start,
            configurations: metadata.configurations.clone(),
            term_runs,
            last_index: metadata.last_index,
            tear: torn_tail,
        };
        let durable_mark = metadata.snapshot.index;
        let tail = Tail::new(durable_mark, metadata.last_index);
        let contents = LogContents { identity, metadata, segments, current, tail, durable_mark };
        let log = SegmentLog {
            io: LogIo { disk, now: Instant::default(), events: Vec::new() },
            snapshots: SnapshotFiles::new(identity.cluster, snapshots, options.bugs),
            writer: LogWriter::new(options, contents),
            reader: EntryReader::default(),
            is_damaged,
            repaired: BTreeMap::new(),
            gives_up_data: false,
            set_aside,
            salvaged_end: Default::default(),
            segment_deletions: 0,
            timings: Vec::new(),
            failure: None,
        };
        (log, recovered)
    }

    /// Queues a write. Writes become durable in the order of their sequence numbers, each
    /// completely or not at all.
    ///
    /// # Panics
    /// Panics if the entries do not continue the log, or if the snapshot is missing or has another
    /// term: a broken invariant of the core.
    pub fn append<H: ToBytes>(&mut self, persist: &Persist<H>) {
        assert!(!self.is_damaged, "cannot write to a log before it is repaired");
        if let Some(SnapshotMetadata { index, term, .. }) = persist.snapshot {
            let exists = self.snapshot_term(index) == Some(term);
            assert!(exists, "cannot mark the snapshot {index}/{term}, which is not on the disk");
        }
        if let Some(from) = self.writer.contents.tail.append(persist) {
            self.reader.truncate(from);
        }
        self.writer.push(PendingWrite::of(persist));
    }

    /// Ends a turn of the event loop: starts a group with the queued writes unless one is in
    /// flight.
    pub fn flush(&mut self) {
        if self.failure.is_none() && !self.is_damaged {
            self.writer.start_writing(&mut self.io);
        }
    }

    /// Requests the entries from `from` to `to`, limited to `max_bytes` of payload, but at least
    /// one entry. Requests are answered in order by [`LogEvent::Read`] or [`LogEvent::ReadFailed`],
    /// at the earliest from the next [`poll`](Self::poll). The answer may contain entries
    /// that are not durable yet, but never entries that were truncated in the meantime.
    pub fn read(&mut self, from: LogIndex, to: LogIndex, max_bytes: usize) {
        self.reader.push(&mut self.io, ReadRequest { from, to, max_bytes });
        if self.failure.is_none() {
            self.reader.start(&mut self.io, &self.writer.contents);
        }
    }

    /// Handles completions of the disk and returns the resulting events. Must be called when the
    /// disk has called its waker and when [`next_deadline`](Self::next_deadline) has passed. An
    /// error is final: every later call returns it again.
    pub fn poll(&mut self, now: Instant) -> Result<Vec<LogEvent>, LogError> {
        if let Some(error) = &self.failure {
            return Err(error.clone());
        }
        self.io.now = self.io.now.max(now);
        self.poll_disk().inspect_err(|error| self.failure = Some(error.clone()))?;
        Ok(std::mem::take(&mut self.io.events))
    }

    fn poll_disk(&mut self) -> Result<(), LogError> {
        while let Some(completion) = self.io.disk.complete() {
            self.completed(completion)?;
        }
        self.writer.retry(&mut self.io);
        self.snapshots.background.retry(&mut self.io);
        self.flush();
        self.reader.start(&mut self.io, &self.writer.contents);
        self.start_background();
        Ok(())
    }

    fn completed(&mut self, completion: Completion) -> Result<(), LogError> {
        self.writer.counts.syncs += u64::from(completion.times.sync.is_some());
        if completion.times != WriteTimings::default() && self.timings.len() < MAX_TIMINGS {
            self.timings.push(completion.times);
        }
        if self.reader.waits_for(completion.id) {
            let earlier = self.io.events.len();
            self.reader.completed(&mut self.io, &self.writer.contents, completion.result)?;
            if let Some(LogEvent::Read { entries, .. }) = self.io.events.get(earlier) {
                self.writer.contents.tail.recent.add_read(entries);
            }
            return Ok(());
        }
        if self.snapshots.background.current().is_some_and(|it| it.waits_for(completion.id)) {
            let job = self.snapshots.background.completed(&mut self.io, completion.result)?;
            self.io.events.extend(job.and_then(|job| self.snapshots.job_done(job)));
            return Ok(());
        }
        self.writer.completed(&mut self.io, completion)
    }

    /// Returns the latest time at which [`poll`](Self::poll) must be called. A time in the
    /// past means immediately.
    pub fn next_deadline(&self) -> Option<Instant> {
        if self.failure.is_some() {
            return None;
        }
        let ready = (!self.io.events.is_empty()).then_some(self.io.now);
        let writer = self.writer.next_deadline().filter(|_| !self.is_damaged);
        let background = self.snapshots.background.current().and_then(IoChain::retry_at);
        [ready, writer, background].into_iter().flatten().min()
    }

    pub(super) fn start_background(&mut self) {
        while self.failure.is_none()
            && let Some(job) = self.snapshots.background.start(&mut self.io.disk)
        {
            self.io.events.extend(self.snapshots.job_done(job));
        }
    }

    /// Deletes the segments that hold only entries up to `to`. Entries that no durable snapshot
    /// mark covers always stay.
    pub fn compact(&mut self, to: LogIndex) {
        let LogWriter { contents, options, counts, .. } = &mut self.writer;
        let to = match options.bugs.is(Bug::CompactionGap) {
            true => contents.tail.last_index,
            false => to.min(contents.durable_mark),
        };
        if !self.is_damaged
            && let Some(segments) = contents.remove_segments(to)
        {
            self.reader.forget_before(contents.metadata.first_index());
            for segment in segments.into_values() {
                counts.compacted_bytes += segment.end;
                self.segment_deletions += 1;
                self.snapshots.background.delete(segment.name);
            }
            self.start_background();
        }
    }

    /// Returns true if a repair has [set files aside](crate::set_aside).
    pub fn has_set_aside(&self) -> bool {
        !self.set_aside.is_empty()
    }

    /// Deletes the files that are set aside, in the background.
    pub fn delete_set_aside(&mut self) {
        self.set_aside.drain(..).for_each(|file| self.snapshots.background.delete(file));
        self.start_background();
    }

    /// Returns the numbers of segments begun and deleted since the start.
    pub fn segment_turnover(&self) -> (u64, u64) {
        (self.writer.segment_changes, self.segment_deletions)
    }

    pub fn status(&self) -> LogStatus {
        let snapshot_bytes = self.snapshots.files.values().map(|file| file.bytes).sum();
        LogStatus { snapshot_bytes, ..self.writer.status() }
    }

    /// Returns the number of bytes that are certain to fit beyond everything appended so far:
    /// writes fit if their records and the marks of their groups do not exceed it. It is at least
    /// about half a segment, unless the disk is full ([`LogStatus::full`]) or still busy with an
    /// allocation. Callers must refuse client writes well before it reaches zero.
    pub fn room(&self) -> u64 {
        self.writer.room()
    }

    /// Makes [room](Self::room) for a write of `bytes`, even if it is larger than a segment.
    pub fn expect(&mut self, bytes: u64) {
        self.writer.expected = Some(bytes);
    }

    /// Returns the last entry covered by the newest durable snapshot mark.
    pub fn marked(&self) -> LogIndex {
        self.writer.contents.durable_mark
    }

    /// Returns the last entry of the oldest segments that can be deleted while `keep_bytes` of log
    /// stay before the newest durable snapshot mark. Returns `None` if no segment can be deleted.
    pub fn surplus(&self, keep_bytes: u64) -> Option<LogIndex> {
        self.writer.contents.surplus(keep_bytes)
    }

    /// Returns the durations of the writes since the last call, oldest first. Only about the first
    /// thousand are kept.
    pub fn take_times(&mut self) -> Vec<WriteTimings> {
        std::mem::take(&mut self.timings)
    }

    /// Returns the underlying disk, for inspection and fault injection.
    pub fn disk_mut(&mut self) -> &mut D {
        &mut self.io.disk
    }

    /// Closes the log and returns its disk. Writes that are not durable may be lost.
    pub fn into_disk(self) -> D {
        self.io.disk
    }
}

/// Snapshots.
impl<D: Disk> SegmentLog<D> {
    /// Begins a snapshot of the state machine as of `mark`, and drops an unfinished one.
    pub fn snapshot_begin(&mut self, mark: SnapshotMetadata) {
        self.snapshots.begin(mark);
        self.start_background();
    }

    /// Writes the next part, 1 byte to 1 MiB. Answered by [`LogEvent::SnapshotPartWritten`]. Does
    /// nothing if no snapshot is being taken, which [`LogEvent::SnapshotFailed`] has reported.
    ///
    /// # Panics
    /// Panics if the part is empty or too long.
    pub fn snapshot_write(&mut self, part: &Bytes) {
        self.snapshots.write(part);
        self.start_background();
    }

    /// Completes the snapshot after its last part. Answered by [`LogEvent::SnapshotSaved`] once the
    /// snapshot is durable under its name.
    pub fn snapshot_finish(&mut self) {
        self.snapshots.finish();
        self.start_background();
    }

    /// Drops the snapshot that is being taken. Answered by [`LogEvent::SnapshotFailed`]. Does not
    /// stop a snapshot after [`snapshot_finish`](Self::snapshot_finish).
    pub fn snapshot_abort(&mut self) {
        self.snapshots.abort();
        self.start_background();
    }

    /// Deletes the snapshots older than the newest durable mark, except those in `keep`, which are
    /// still being read or sent.
    pub fn retain_snapshots(&mut self, keep: &BTreeSet<LogIndex>) {
        self.snapshots.retain(self.marked(), keep);
        self.start_background();
    }

    /// Reads up to `max_bytes` of the snapshot file of `index` from `offset` on, to send them to a
    /// peer. Answered by [`LogEvent::SnapshotBytes`], which has no bytes that are damaged.
    pub fn read_snapshot(&mut self, to: NodeId, index: LogIndex, offset: u64, max_bytes: usize) {
        self.snapshots.read_chunk(to, index, offset, max_bytes);
        self.start_background();
    }

    /// Reads one part of the snapshot of `index` for the state machine. `at` is 0 for the first
    /// part, and then the position from the previous answer. Answered by
    /// [`LogEvent::SnapshotPart`].
    pub fn read_part(&mut self, index: LogIndex, at: u64) {
        self.snapshots.read_part(index, at);
        self.start_background();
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
        self.snapshots.load(&mut self.io.disk, index, sink)
    }

    /// Returns the term of the last entry covered by the snapshot of `index`, if it exists.
    pub fn snapshot_term(&self, index: LogIndex) -> Option<Term> {
        self.snapshots.files.get(&index).map(|file| file.term)
    }

    /// Returns index and length of each snapshot that is durable under its name, unless it was
    /// found to be damaged.
    pub fn snapshots(&self) -> Vec<(LogIndex, u64)> {
        let usable = self.snapshots.files.values().filter(|file| file.is_usable());
        usable.map(|file| (file.index, file.bytes)).collect()
    }

    /// Receives a chunk of the snapshot of entry `index`, which has `term`. Offset 0 begins a new
    /// transfer. Answered by [`LogEvent::SnapshotWritten`] with the number of bytes that have
    /// arrived, whether the chunk fitted or not. The last chunk is answered by
    /// [`LogEvent::SnapshotReceived`] or [`LogEvent::SnapshotRejected`].
    pub fn receive_snapshot(
        &mut self,
        index: LogIndex,
        term: Term,
        offset: u64,
        chunk: SnapshotChunk,
    ) {
        let SnapshotFiles { receiver, background, cluster, .. } = &mut self.snapshots;
        receiver.receive(background, (*cluster, index, term), offset, chunk);
        self.start_background();
    }
}
