//! Write path of the log: groups, segment changes, and the allocation of segments ahead of need.
//!
//! Each of these is an [`IoChain`]: a sequence of operations, each submitted after the previous one
//! has succeeded. Only one chain writes at a time, so a group is durable before the next one is
//! submitted. The durable-offset rule of [`format`](super::format) relies on that. The allocation
//! of the next segment touches no data of the log, and runs in parallel.
//!
//! An I/O chain does not submit all its operations at once, because the disk would still perform
//! those after a failed one. For example, a segment whose first bytes could not be written would
//! still get its name.
//!
//! If the disk is full, an I/O chain retries the same operation later. This is safe because every
//! operation in an I/O chain can be repeated: the same bytes go to the same offset, and a failed
//! creation, rename or allocation leaves nothing behind. A failed *sync* is never repeated: the
//! disk reports it as final.
//!
//! # Order of a segment change
//!
//! 1. `next.tmp` was created and allocated long before (see [`log`](super::log)).
//! 2. Header and opening group are written to it, and synced.
//! 3. It gets its name, and the directory is synced.
//! 4. The old segment gets its seal, and is synced.
//! 5. The first group is written to the new segment.
//!
//! Until step 5, all data of the log is in the old segment. [`format`](super::format) describes a
//! crash at each step.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Bytes, BytesMut};

use super::api::{LogEvent, LogOptions, LogStatus};
use super::contents::LogContents;
use super::disk::{Completion, Disk, DiskErrorKind, Operation};
use super::error::LogError;
use super::format::{
    GroupEncoder, MARK_LEN, NEXT_FILE, RESERVE, SEAL_LEN, Salt, SegmentHeader, segment_name,
};
use super::io_chain::{IoChain, LogIo, Purpose, RETRY_AFTER};
use super::records::{PendingWrite, encode, encode_opening, encode_seal, opening_len};
use super::required_end::{EndMarker, LogEnd};
use super::segments::{ActiveSegment, SegmentFile};
use kvraft_core_api::SnapshotMetadata;
use kvraft_types::known_bugs::Bug;
use kvraft_types::{Instant, WriteId};

/// Minimum number of groups of the current size for which zeros are written ahead. Larger groups
/// get no zeros.
const MIN_GROUPS_IN_ZEROS: usize = 4;

/// Average size of the groups above which they get no zeros. Zeros double the bytes written, and
/// the syncs of such groups spend little of their time on metadata.
const MAX_ZEROED_AVERAGE: usize = 16 << 10;

/// Number of the largest writes for which the current segment must still have room when the next
/// one is allocated. The next segment has room for as many, unless that exceeds twice the usual
/// size.
///
/// Otherwise a follower would have no room for a large entry during an allocation and would drop
/// it, and the leader would send it again only after an election timeout.
const LARGE_WRITES_AHEAD: u64 = 4;

/// Maximum capacity of a group buffer that is kept for reuse, in bytes.
const MAX_KEPT_BUFFER: usize = 1 << 20;

/// Minimum interval between two updates of the marker of the log's end while groups are written.
const RECORD_END_INTERVAL: Duration = Duration::from_millis(100);

/// Writer of a log.
pub struct LogWriter {
    pub options: LogOptions,
    pub contents: LogContents,
    pub counts: LogStatus,
    pub segment_changes: u64,
    /// Size of `next.tmp`, the file of the next segment, if it exists.
    next: Option<u64>,
    /// Size of the largest write since the start, in bytes.
    largest_write: u64,
    /// Size of a write for which a caller has found no room.
    pub expected: Option<u64>,
    /// Length of header and opening group if a segment were opened now, in bytes.
    opening_len: u64,
    /// Appended writes that are not in a group yet.
    queue: VecDeque<PendingWrite>,
    queue_bytes: u64,
    /// Group or segment change in flight.
    active: Option<IoChain>,
    /// Allocation in flight.
    allocation: Option<IoChain>,
    /// Reusable buffer for groups.
    buffer: BytesMut,
    zeros: Bytes,
    /// Moving average of the groups' sizes, in bytes.
    average_group: usize,
    /// Time at which the last group must be proven durable, unless another group follows.
    idle_at: Option<Instant>,
    /// End of the last durable group that is more than a mark. The loss of a mark is harmless.
    data_end: u64,
    record_end_at: Instant,
}

impl LogWriter {
    pub fn new(options: LogOptions, contents: LogContents) -> LogWriter {
        LogWriter {
            zeros: Bytes::from(vec![0; options.zero_ahead_bytes as usize]),
            opening_len: opening_len(&contents.metadata),
            data_end: contents.current.offset,
            record_end_at: Instant::default(),
            options,
            contents,
            counts: LogStatus::default(),
            segment_changes: 0,
            next: None,
            largest_write: 0,
            expected: None,
            queue: VecDeque::new(),
            queue_bytes: 0,
            active: None,
            allocation: None,
            buffer: BytesMut::new(),
            average_group: 0,
            // The last group may not be proven durable yet: write a mark soon.
            idle_at: Some(Instant::default()),
        }
    }

    pub fn push(&mut self, write: PendingWrite) {
        self.queue_bytes += write.bytes;
        self.largest_write = self.largest_write.max(write.bytes);
        self.queue.push_back(write);
    }

    /// Returns the hard state and the snapshot mark after all appended writes.
    pub fn appended_state(&self) -> (Bytes, SnapshotMetadata) {
        let metadata = &self.contents.metadata;
        let hard_state = self.queue.iter().rev().find_map(|write| write.hard_state.clone());
        let mark = self.queue.iter().rev().find_map(|write| write.snapshot.as_ref());
        let hard_state = hard_state.map_or_else(|| metadata.hard_state.clone(), Bytes::from);
        (hard_state, mark.unwrap_or(&metadata.snapshot).clone())
    }

    pub fn room(&self) -> u64 {
        if self.active.as_ref().is_some_and(IoChain::is_blocked) {
            return 0;
        }
        let current = match self.active.as_ref().map(|chain| &chain.purpose) {
            Some(Purpose::ChangeSegment(opened)) => opened,
            _ => &self.contents.current,
        };
        let here = current.capacity.saturating_sub(current.offset + RESERVE);
        let next = self.next.unwrap_or(0).saturating_sub(self.opening_len + RESERVE);
        match here.checked_sub(self.queue_bytes) {
            Some(here) => here.max(next),
            None => next.saturating_sub(self.queue_bytes),
        }
    }

    /// Returns the status of the log, without its snapshots.
    pub fn status(&self) -> LogStatus {
        let LogContents { metadata, segments, tail, durable_mark, .. } = &self.contents;
        let full = self.active.iter().chain(&self.allocation).any(IoChain::is_blocked);
        LogStatus {
            first_index: metadata.first_index().max(tail.first_readable),
            last_index: tail.last_index,
            segments: segments.len() as u64,
            disk_bytes: segments.values().map(|segment| segment.length).chain(self.next).sum(),
            pending_bytes: self.queue_bytes + self.active.as_ref().map_or(0, IoChain::group_bytes),
            full,
            full_reason: self.counts.full_reason.clone().filter(|_| full),
            snapshot_index: *durable_mark,
            bytes_since_snapshot: self.contents.bytes_since(*durable_mark),
            ..self.counts.clone()
        }
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        let idle = self.idle_at.filter(|_| self.active.is_none() && self.queue.is_empty());
        self.active.iter().chain(&self.allocation).filter_map(IoChain::retry_at).chain(idle).min()
    }

    pub fn retry(&mut self, io: &mut LogIo<impl Disk>) {
        self.active.iter_mut().chain(&mut self.allocation).for_each(|chain| chain.retry(io));
    }

    pub fn completed(
        &mut self,
        io: &mut LogIo<impl Disk>,
        Completion { id, result, .. }: Completion,
    ) -> Result<(), LogError> {
        let slot = match &self.active {
            Some(chain) if chain.waits_for(id) => &mut self.active,
            _ => &mut self.allocation,
        };
        let Some(chain) = slot.as_mut().filter(|chain| chain.waits_for(id)) else {
            return Ok(());
        };
        match result {
            Ok(_) => {
                let done = chain.advance(&mut io.disk);
                let finished = if chain.is_finished() { slot.take() } else { None };
                self.recycle(done);
                if let Some(chain) = finished {
                    self.finished(io, chain.purpose);
                }
            }
            Err(error) if error.kind == DiskErrorKind::NoSpace => {
                chain.wait(io.now + RETRY_AFTER);
                self.counts.full_reason = Some(error.to_string());
            }
            // After a failed sync the kernel may have dropped the data, and a second sync would
            // succeed without it ("fsyncgate"). So every other error stops the node.
            Err(error) => {
                let is_sync = error.kind == DiskErrorKind::SyncFailed;
                if !(is_sync && self.options.bugs.is(Bug::SyncRetried)) {
                    return Err(error.into());
                }
                if let Some(file) = chain.operation().and_then(Operation::file) {
                    chain.replace(Operation::Sync { file: file.to_owned() });
                }
                chain.wait(io.now + RETRY_AFTER);
            }
        }
        Ok(())
    }

    /// Starts every write that can be started.
    pub fn start_writing(&mut self, io: &mut LogIo<impl Disk>) {
        self.allocate_ahead(io);
        // Writes that arrive meanwhile collect in the queue, and share the next sync.
        if self.active.is_some() {
            return;
        }
        let needed = match self.queue.front() {
            Some(first) => first.bytes,
            None => {
                if self.idle_at.is_some_and(|at| at <= io.now) {
                    self.start_idle_mark(io);
                }
                return;
            }
        };
        if self.fits_here(needed) {
            self.start_group(io);
        } else if let Some(size) = self.next
            && size >= self.next_size(needed)
            // An allocation in progress still needs the file under its temporary name.
            && self.allocation.is_none()
        {
            self.change_segment(io);
        }
    }

    fn fits_here(&self, bytes: u64) -> bool {
        self.contents.current.offset + bytes + RESERVE <= self.contents.current.capacity
    }

    /// Returns the size that the next segment must have for a first write of `bytes`.
    fn next_size(&self, bytes: u64) -> u64 {
        (self.opening_len + bytes + RESERVE).next_multiple_of(8)
    }

    /// Allocates the next segment before it is needed, and large enough for the writes that need
    /// it.
    fn allocate_ahead(&mut self, io: &mut LogIo<impl Disk>) {
        if self.allocation.is_some() || matches!(self.purpose(), Some(Purpose::ChangeSegment(_))) {
            return;
        }
        let first = self.queue.front().map(|first| first.bytes);
        let waiting = first.max(self.expected.take()).filter(|bytes| !self.fits_here(*bytes));
        let ActiveSegment { capacity, offset, .. } = self.contents.current;
        let left = capacity.saturating_sub(offset + self.queue_bytes);
        let ahead = self.largest_write * LARGE_WRITES_AHEAD;
        let runs_out = left <= ahead.max(capacity / 2);
        let usual = self.options.segment_bytes;
        let needed = self.next_size(waiting.unwrap_or(0));
        let wanted = needed.max(usual).max(self.next_size(ahead).min(2 * usual));
        let operation = match self.next {
            None if runs_out || waiting.is_some() => {
                Operation::Create { file: NEXT_FILE.into(), size: wanted }
            }
            Some(size) if waiting.is_some() && size < needed => {
                Operation::Allocate { file: NEXT_FILE.into(), size: wanted }
            }
            _ => return,
        };
        let purpose = Purpose::Allocation { size: wanted };
        // The sync of the opening group makes the length durable.
        let operations = vec![operation, Operation::reach(NEXT_FILE, wanted, false)];
        self.allocation = Some(IoChain::start(&mut io.disk, operations, purpose));
    }

    fn purpose(&self) -> Option<&Purpose> {
        self.active.as_ref().map(|chain| &chain.purpose)
    }

    /// Writes as much of the queue as fits into one group.
    fn start_group(&mut self, io: &mut LogIo<impl Disk>) {
        let space = self.contents.current.capacity - RESERVE - self.contents.current.offset;
        let mut budget = space.min(self.options.max_group_bytes);
        let sequence = self.contents.current.sequence;
        let mut buffer = std::mem::take(&mut self.buffer);
        buffer.reserve(self.queue_bytes.min(budget) as usize);
        let salt = Salt::new(self.contents.identity, sequence);
        let summary = self.contents.metadata.summary();
        let mut group =
            GroupEncoder::begin(&mut buffer, salt, self.contents.current.offset, summary);
        let mut seq = WriteId(0);
        let mut persists = 0;
        let mut opening_changed = false;
        let mut mark = None;
        // A write is never divided, so the first one goes in whatever its size.
        while self.queue.front().is_some_and(|next| persists == 0 || next.bytes <= budget)
            && let Some(pending) = self.queue.pop_front()
        {
            budget = budget.saturating_sub(pending.bytes);
            self.queue_bytes -= pending.bytes;
            opening_changed |= encode(&pending, &mut group, &mut self.contents.metadata, sequence);
            seq = pending.seq;
            mark = pending.snapshot.map(|snapshot| snapshot.index).or(mark);
            persists += 1;
        }
        group.finish();
        if opening_changed {
            self.opening_len = opening_len(&self.contents.metadata);
        }
        let bytes = buffer.len() as u64;
        self.write_group(io, buffer.freeze(), Purpose::Group { seq, persists, bytes, mark });
        if self.options.bugs.is(Bug::AckBeforeDisk) {
            io.events.push(LogEvent::Durable(seq));
        }
    }

    /// Writes a group that consists of a mark only, which proves that everything before it is
    /// durable.
    fn start_idle_mark(&mut self, io: &mut LogIo<impl Disk>) {
        self.idle_at = None;
        self.record_end(io);
        if self.contents.current.offset + MARK_LEN + SEAL_LEN > self.contents.current.capacity {
            return;
        }
        let mut buffer = std::mem::take(&mut self.buffer);
        let salt = Salt::new(self.contents.identity, self.contents.current.sequence);
        let summary = self.contents.metadata.summary();
        GroupEncoder::begin(&mut buffer, salt, self.contents.current.offset, summary).finish();
        self.write_group(io, buffer.freeze(), Purpose::IdleMark);
    }

    /// Writes and syncs a group at the end of the current segment. When the group reaches the end
    /// of the zeros written earlier, also writes new zeros behind it. A write over zeros changes no
    /// metadata, so most syncs only have to write data.
    fn write_group(&mut self, io: &mut LogIo<impl Disk>, group: Bytes, purpose: Purpose) {
        assert!(self.active.is_none(), "a group is written only after the last one is durable");
        let segment = &mut self.contents.current;
        let mut operations = Vec::with_capacity(2);
        let end = segment.offset + group.len() as u64;
        self.average_group = (15 * self.average_group + group.len()) / 16;
        if end > segment.zeroed_to {
            let is_worthwhile = group.len() * MIN_GROUPS_IN_ZEROS <= self.zeros.len()
                && self.average_group <= MAX_ZEROED_AVERAGE;
            let ahead = if is_worthwhile { self.zeros.len() as u64 } else { 0 };
            let ahead = ahead.min(segment.capacity - end);
            segment.zeroed_to = end + ahead;
            if ahead > 0 {
                operations.push(Operation::Write {
                    file: segment.name.clone(),
                    offset: end,
                    bytes: self.zeros.slice(..ahead as usize),
                    sync: false,
                });
            }
        }
        operations.push(Operation::Write {
            file: segment.name.clone(),
            offset: segment.offset,
            bytes: group,
            sync: true,
        });
        segment.offset = end;
        self.active = Some(IoChain::start(&mut io.disk, operations, purpose));
    }

    /// Opens the next segment and seals the current one.
    fn change_segment(&mut self, io: &mut LogIo<impl Disk>) {
        let Some(size) = self.next.take() else { return };
        let old = &self.contents.current;
        let summary = self.contents.metadata.summary();
        let sequence = old.sequence + 1;
        let header = SegmentHeader {
            identity: self.contents.identity,
            sequence,
            first_index: self.contents.metadata.last_index.next(),
            previous_end: old.offset,
        };
        let name = segment_name(sequence, header.first_index);
        let opening = encode_opening(&header, &self.contents.metadata);
        self.contents.metadata.begin_segment();
        let segment = ActiveSegment {
            sequence,
            name: name.clone(),
            offset: opening.len() as u64,
            durable_to: opening.len() as u64,
            capacity: size,
            zeroed_to: 0,
        };
        let next = NEXT_FILE.to_owned();
        let mut operations = vec![
            Operation::Write { file: next.clone(), offset: 0, bytes: opening.freeze(), sync: true },
            Operation::Rename { from: next, to: name },
            Operation::SyncDirectory,
        ];
        if old.offset + SEAL_LEN <= old.capacity {
            operations.push(Operation::Write {
                file: old.name.clone(),
                offset: old.offset,
                bytes: encode_seal(self.contents.identity, old, summary),
                sync: true,
            });
        }
        let purpose = Purpose::ChangeSegment(segment);
        self.active = Some(IoChain::start(&mut io.disk, operations, purpose));
    }

    /// Handles the end of an I/O chain.
    fn finished(&mut self, io: &mut LogIo<impl Disk>, purpose: Purpose) {
        match purpose {
            Purpose::Group { seq, persists, bytes, mark } => {
                self.contents.current.durable_to = self.contents.current.offset;
                self.contents.tail.forget_durable(seq);
                self.counts.groups += 1;
                self.counts.group_bytes += bytes;
                self.counts.persists += persists;
                self.contents.durable_mark = mark.unwrap_or(self.contents.durable_mark);
                // The sync has returned. Only now may the core count these writes (figure 2).
                if !self.options.bugs.is(Bug::AckBeforeDisk) {
                    io.events.push(LogEvent::Durable(seq));
                }
                self.idle_at = Some(io.now + self.options.idle_mark_after);
                self.data_end = self.contents.current.offset;
                if io.now >= self.record_end_at {
                    self.record_end(io);
                }
            }
            Purpose::IdleMark => self.contents.current.durable_to = self.contents.current.offset,
            Purpose::ChangeSegment(segment) => {
                if let Some(old) = self.contents.segments.get_mut(&self.contents.current.sequence) {
                    old.end = self.contents.current.offset;
                }
                let file =
                    SegmentFile { name: segment.name.clone(), length: segment.capacity, end: 0 };
                self.contents.segments.insert(segment.sequence, file);
                self.data_end = segment.offset;
                self.contents.current = segment;
                self.segment_changes += 1;
                // The new header states where the old segment ends: nothing is left to prove.
                self.idle_at = None;
            }
            Purpose::Allocation { size } => self.next = Some(size),
            // Purposes of background jobs.
            Purpose::Report(_)
            | Purpose::Name { .. }
            | Purpose::Verify(_)
            | Purpose::Send { .. }
            | Purpose::Check(_)
            | Purpose::Part { .. } => {}
        }
    }

    /// Returns the [marker](super::required_end) of the durable end. A segment that ends with its
    /// data has none, because recovery would conclude that it was cut there.
    pub fn end_marker(&self) -> Option<Bytes> {
        let ActiveSegment { sequence, capacity, .. } = self.contents.current;
        let end = LogEnd { sequence, offset: self.data_end };
        let marker = EndMarker { end, length: capacity };
        (end.offset + SEAL_LEN <= capacity).then(|| marker.encode(self.contents.identity))
    }

    fn record_end(&mut self, io: &mut LogIo<impl Disk>) {
        self.record_end_at = io.now + RECORD_END_INTERVAL;
        if let Some(marker) = self.end_marker() {
            io.disk.record_end(marker);
        }
    }

    /// Keeps the buffer of a written group for reuse.
    fn recycle(&mut self, done: Option<Operation>) {
        if let Some(Operation::Write { bytes, sync: true, .. }) = done
            && let Ok(mut buffer) = bytes.try_into_mut()
            && buffer.capacity() <= MAX_KEPT_BUFFER
        {
            buffer.clear();
            self.buffer = buffer;
        }
    }
}
