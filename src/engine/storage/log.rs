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

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::{Bytes, BytesMut};

use kvraft_consensus::known_bugs::Bug;
use kvraft_consensus::types::{Instant, LogIndex, Term, WriteId};
use kvraft_consensus::{Configuration, Entry, Persist, SnapshotMetadata, ToBytes};

use super::api::{LogEvent, LogOptions, LogStatus, Recovered};
use super::background::BackgroundQueue;
use super::capacity::{configuration_cost, entry_cost};
use super::disk::{Completion, Disk, DiskErrorKind, Operation, WriteTimings};
use super::entry_reader::{ActiveRead, ReadRequest};
use super::error::LogError;
use super::format::{Identity, MARK_LEN, record_len};
use super::io_chain::IoChain;
use super::metadata::LogMetadata;
use super::recovery;
use super::segments::{ActiveSegment, PreparedSegment, SegmentFile};
use super::snapshot_receiver::IncomingSnapshot;
use super::snapshots::SnapshotInProgress;
use super::writer;

/// Delay before an operation that failed for lack of space is retried.
pub(super) const RETRY_AFTER: Duration = Duration::from_secs(1);
/// Maximum number of write durations kept until they are collected.
const MAX_TIMINGS: usize = 1024;
/// Maximum number of waiting reads. A core has only a few outstanding.
const MAX_READS: usize = 1024;

/// One `Persist` that waits for its group.
pub(super) struct PendingWrite {
    pub seq: WriteId,
    pub snapshot: Option<SnapshotMetadata>,
    pub discard_log: bool,
    pub hard_state: Option<Vec<u8>>,
    pub truncate_from: Option<LogIndex>,
    pub entries: Vec<Entry>,
    /// Upper bound of its size in a group, in bytes.
    pub bytes: u64,
}

impl PendingWrite {
    /// Returns an empty write.
    pub(super) fn empty(seq: WriteId) -> PendingWrite {
        PendingWrite {
            seq,
            snapshot: None,
            discard_log: false,
            hard_state: None,
            truncate_from: None,
            entries: Vec::new(),
            bytes: MARK_LEN,
        }
    }
}

/// On-disk log; see the [module](self).
pub struct SegmentLog<D: Disk> {
    pub(super) disk: D,
    pub(super) identity: Identity,
    pub(super) options: LogOptions,
    /// State after all groups, including the one in flight.
    pub(super) metadata: LogMetadata,
    /// All segments, by sequence.
    pub(super) segments: BTreeMap<u64, SegmentFile>,
    /// Segment that is being written.
    pub(super) current: ActiveSegment,
    pub(super) next: PreparedSegment,
    /// Size of the largest write since the start, in bytes.
    pub(super) largest_write: u64,
    /// Length of header and opening group if a segment were opened now, in bytes.
    pub(super) opening_len: u64,
    /// Appended writes that are not in a group yet.
    pub(super) queue: VecDeque<PendingWrite>,
    pub(super) queue_bytes: u64,
    /// Entries that are neither durable nor truncated, each with the sequence number of its write.
    /// Their indexes are consecutive and end with `last_index`.
    pub(super) tail: VecDeque<(WriteId, Entry)>,
    /// Index of the last entry appended.
    pub(super) last_index: LogIndex,
    /// First entry that can be read. After the log was discarded, `contents` may still list earlier
    /// ones.
    pub(super) first_readable: LogIndex,
    /// Last entry covered by the newest appended snapshot mark.
    pub(super) appended_mark: LogIndex,
    /// Last entry covered by the newest durable snapshot mark.
    pub(super) durable_mark: LogIndex,
    /// Group or segment change in flight.
    pub(super) active: Option<IoChain>,
    /// Allocation in flight.
    pub(super) allocation: Option<IoChain>,
    /// Background work, performed in parallel with the groups.
    pub(super) background: BackgroundQueue,
    /// Term and length in bytes of every snapshot that is durable under its name.
    pub(super) snapshots: BTreeMap<LogIndex, (Term, u64)>,
    /// True if the log is open only to be healed.
    pub(super) is_damaged: bool,
    /// Entries that peers supplied for damaged ones.
    pub(super) repaired: BTreeMap<LogIndex, Entry>,
    pub(super) taking: Option<SnapshotInProgress>,
    pub(super) receiving: Option<IncomingSnapshot>,
    /// Number of snapshots that this node has begun to take since the start.
    pub(super) takes: u64,
    /// Number of snapshots that this node has begun to receive since the start.
    pub(super) receptions: u64,
    /// Reusable buffer for groups.
    pub(super) buffer: BytesMut,
    pub(super) zeros: Bytes,
    /// Time at which the last group must be proven durable, unless another group follows.
    pub(super) idle_at: Option<Instant>,
    pub(super) reads: VecDeque<ReadRequest>,
    pub(super) reading: Option<ActiveRead>,
    pub(super) events: Vec<LogEvent>,
    pub(super) now: Instant,
    pub(super) counts: LogStatus,
    times: Vec<WriteTimings>,
    pub(super) failed: Option<LogError>,
}

impl<D: Disk> SegmentLog<D> {
    /// Creates the log of a founding member, with `initial` as entry 1 of term 1. Fails if a log
    /// exists. A crash during the creation leaves no log, and the call can be repeated.
    pub fn create(
        disk: &mut D,
        identity: Identity,
        initial: &Configuration,
    ) -> Result<(), LogError> {
        recovery::create(disk, identity, Some(initial))
    }

    /// Creates a log without entries for a node that joins a running cluster; the leader fills it.
    /// Otherwise like [`create`](Self::create).
    pub fn create_empty(disk: &mut D, identity: Identity) -> Result<(), LogError> {
        recovery::create(disk, identity, None)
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
    /// the configurations and terms of damaged entries.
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
        let metadata = found.metadata;
        let (log_start, term_runs) = metadata.terms();
        let recovered = Recovered {
            hard_state: metadata.hard_state.clone(),
            snapshot: metadata.snapshot.clone(),
            log_start,
            configurations: metadata.configurations.clone(),
            term_runs,
            last_index: metadata.last_index,
            tear: found.torn_tail,
        };
        let zeros = Bytes::from(vec![0; options.zero_ahead_bytes as usize]);
        let log = SegmentLog {
            disk,
            identity,
            options,
            last_index: metadata.last_index,
            first_readable: LogIndex(1),
            appended_mark: metadata.snapshot.index,
            durable_mark: metadata.snapshot.index,
            opening_len: writer::opening_len(&metadata),
            metadata,
            segments: found.segments,
            current: found.current,
            next: PreparedSegment::None,
            largest_write: 0,
            queue: VecDeque::new(),
            queue_bytes: 0,
            tail: VecDeque::new(),
            active: None,
            allocation: None,
            background: BackgroundQueue::default(),
            snapshots: found.snapshots,
            is_damaged: found.is_damaged,
            repaired: BTreeMap::new(),
            taking: None,
            receiving: None,
            takes: 0,
            receptions: 0,
            buffer: BytesMut::new(),
            zeros,
            // The last group may not be proven durable yet: write a mark soon.
            idle_at: (!found.is_damaged).then(Instant::default),
            reads: VecDeque::new(),
            reading: None,
            events: Vec::new(),
            now: Instant::default(),
            counts: LogStatus::default(),
            times: Vec::new(),
            failed: None,
        };
        Ok((log, recovered))
    }

    /// Queues a write. Writes become durable in the order of their sequence numbers, each
    /// completely or not at all.
    ///
    /// # Panics
    /// Panics if the entries do not continue the log, or if the snapshot is missing or has another
    /// term: a broken invariant of the core.
    pub fn append<H: ToBytes>(&mut self, persist: &Persist<H>) {
        assert!(!self.is_damaged, "cannot write to a log before it is repaired");
        if let Some(mark) = &persist.snapshot {
            self.append_mark(mark, persist.discard_log);
        }
        if let Some(from) = persist.truncate_from {
            self.truncate_tail(from);
        }
        let hard_state = persist.hard_state.as_ref().map(ToBytes::to_bytes);
        let mut bytes = MARK_LEN + hard_state.as_ref().map_or(0, |h| record_len(h.len()));
        bytes += persist.truncate_from.map_or(0, |_| record_len(0));
        bytes += persist.snapshot.as_ref().map_or(0, |m| configuration_cost(&m.configuration));
        for entry in &persist.entries {
            assert_eq!(entry.index, self.last_index.next(), "entries must be consecutive");
            self.last_index = entry.index;
            bytes += entry_cost(&entry.payload);
            self.tail.push_back((persist.seq, entry.clone()));
        }
        self.queue_bytes += bytes;
        self.largest_write = self.largest_write.max(bytes);
        self.queue.push_back(PendingWrite {
            snapshot: persist.snapshot.clone(),
            discard_log: persist.discard_log,
            hard_state,
            truncate_from: persist.truncate_from,
            entries: persist.entries.clone(),
            bytes,
            ..PendingWrite::empty(persist.seq)
        });
    }

    fn append_mark(&mut self, mark: &SnapshotMetadata, discard_log: bool) {
        let index = mark.index;
        assert!(
            self.snapshots.get(&index).is_some_and(|(term, _)| *term == mark.term),
            "cannot mark the snapshot at index {index}, term {}, which is not on the disk",
            mark.term
        );
        assert!(index >= self.appended_mark, "mark {index} follows mark {}", self.appended_mark);
        self.appended_mark = index;
        if !discard_log {
            assert!(
                index <= self.last_index,
                "the snapshot mark has index {index}, but the last entry is {}",
                self.last_index
            );
            return;
        }
        self.tail.clear();
        self.last_index = index;
        self.first_readable = index.next();
        if let Some(reading) = &mut self.reading {
            reading.truncate(LogIndex(0));
        }
    }

    fn truncate_tail(&mut self, from: LogIndex) {
        assert!(
            from > self.appended_mark && from <= self.last_index.next(),
            "cannot truncate from {from}; the last entry is {}",
            self.last_index
        );
        self.last_index = from.previous();
        while self.tail.back().is_some_and(|(_, entry)| entry.index >= from) {
            self.tail.pop_back();
        }
        if let Some(reading) = &mut self.reading {
            reading.truncate(from);
        }
    }

    /// Ends a turn of the event loop: starts a group with the queued writes unless one is in
    /// flight.
    pub fn flush(&mut self) {
        if self.failed.is_none() {
            self.start_writing();
        }
    }

    /// Requests the entries from `from` to `to`, limited to `max_bytes` of payload, but at least
    /// one entry. Requests are answered in order by [`LogEvent::Read`] or [`LogEvent::ReadFailed`],
    /// at the earliest from the next [`status_poll`](Self::poll). The answer may contain entries
    /// that are not durable yet, but never entries that were truncated in the meantime.
    pub fn read(&mut self, from: LogIndex, to: LogIndex, max_bytes: usize) {
        if self.reads.len() >= MAX_READS {
            self.events.push(LogEvent::ReadFailed { from });
            return;
        }
        self.reads.push_back(ReadRequest { from, to, max_bytes });
        if self.failed.is_none() {
            self.start_reading();
        }
    }

    /// Handles completions of the disk and returns the resulting events. Must be called when the
    /// disk has called its waker and when [`next_deadline`](Self::next_deadline) has passed. An
    /// error is final: every later call returns it again.
    pub fn poll(&mut self, now: Instant) -> Result<Vec<LogEvent>, LogError> {
        if let Some(error) = &self.failed {
            return Err(error.clone());
        }
        self.now = self.now.max(now);
        match self.poll_disk() {
            Ok(()) => Ok(std::mem::take(&mut self.events)),
            Err(error) => {
                self.failed = Some(error.clone());
                Err(error)
            }
        }
    }

    fn poll_disk(&mut self) -> Result<(), LogError> {
        while let Some(completion) = self.disk.complete() {
            self.completed(completion)?;
        }
        self.retry();
        self.start_writing();
        self.start_reading();
        self.start_background();
        Ok(())
    }

    fn completed(&mut self, completion: Completion) -> Result<(), LogError> {
        self.counts.syncs += u64::from(completion.times.sync.is_some());
        if completion.times != WriteTimings::default() && self.times.len() < MAX_TIMINGS {
            self.times.push(completion.times);
        }
        let id = completion.id;
        if self.reading.as_ref().is_some_and(|reading| reading.waits_for(id)) {
            return self.read_completed(completion.result);
        }
        if self.background.current.as_ref().is_some_and(|(_, chain)| chain.waits_for(id)) {
            return self.background_completed(completion.result);
        }
        let slot = match &self.active {
            Some(chain) if chain.waits_for(id) => &mut self.active,
            _ => &mut self.allocation,
        };
        let Some(chain) = slot.as_mut().filter(|chain| chain.waits_for(id)) else {
            return Ok(());
        };
        match completion.result {
            Ok(_) => {
                let done = chain.advance(&mut self.disk);
                let finished = if chain.is_finished() { slot.take() } else { None };
                self.recycle(done);
                if let Some(chain) = finished {
                    self.finished(chain.purpose);
                }
            }
            Err(error) if error.kind == DiskErrorKind::NoSpace => {
                chain.wait(self.now + RETRY_AFTER);
                self.counts.full_reason = Some(error.to_string());
            }
            Err(error)
                if error.kind == DiskErrorKind::SyncFailed
                    && self.options.bugs.has(Bug::SyncRetried) =>
            {
                // Reintroduced bug, common before "fsyncgate": the second sync succeeds and syncs
                // nothing.
                if let Some(file) = chain.operation().and_then(Operation::file) {
                    let file = file.to_owned();
                    chain.replace(Operation::Sync { file });
                }
                chain.wait(self.now + RETRY_AFTER);
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    fn retry(&mut self) {
        let background = self.background.current.as_mut().map(|(_, chain)| chain);
        let own = [&mut self.active, &mut self.allocation].into_iter().flatten();
        for chain in own.chain(background) {
            if chain.retry_at().is_some_and(|at| at <= self.now) {
                chain.submit(&mut self.disk);
            }
        }
    }

    /// Returns the latest time at which [`status_poll`](Self::poll) must be called. A time in the
    /// past means immediately.
    pub fn next_deadline(&self) -> Option<Instant> {
        if self.failed.is_some() {
            return None;
        }
        let ready = (!self.events.is_empty()).then_some(self.now);
        let idle = self.idle_at.filter(|_| self.active.is_none() && self.queue.is_empty());
        let background = self.background.current.as_ref().map(|(_, chain)| chain);
        let scripts = [&self.active, &self.allocation].into_iter().flatten().chain(background);
        let retry = scripts.filter_map(IoChain::retry_at).min();
        [ready, idle, retry].into_iter().flatten().min()
    }

    /// Returns the durations of the writes since the last call, oldest first. Only about the first
    /// thousand are kept.
    pub fn take_times(&mut self) -> Vec<WriteTimings> {
        std::mem::take(&mut self.times)
    }

    /// Returns the underlying disk, for inspection and fault injection.
    pub fn disk_mut(&mut self) -> &mut D {
        &mut self.disk
    }

    /// Closes the log and returns its disk. Writes that are not durable may be lost.
    pub fn into_disk(self) -> D {
        self.disk
    }
}
