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
//! 1. `next.tmp` was created and allocated long before (see [`SegmentLog`]).
//! 2. Header and opening group are written to it, and synced.
//! 3. It gets its name, and the directory is synced.
//! 4. The old segment gets its seal, and is synced.
//! 5. The first group is written to the new segment.
//!
//! Until step 5, all data of the log is in the old segment. [`format`](super::format) describes a
//! crash at each step.

use bytes::{Bytes, BytesMut};

use crate::codec;
use kvraft_consensus::Payload;
use kvraft_consensus::known_bugs::Bug;
use kvraft_consensus::types::{LogIndex, Term, WriteId};

use super::api::LogEvent;
use super::disk::{Disk, Operation};
use super::format::{
    EntryKind, GroupEncoder, HEADER_LEN, Identity, MARK_LEN, NEXT_FILE, RESERVE, RecordKind,
    SEAL_LEN, Salt, SegmentHeader, Summary, VERSION, record_len, segment_name,
};
use super::io_chain::{IoChain, Purpose};
use super::log::{PendingWrite, SegmentLog};
use super::metadata::{LogMetadata, RecordPosition};
use super::segments::{ActiveSegment, PreparedSegment, SegmentFile};

/// Minimum number of groups of the current size for which zeros are written ahead. Larger groups
/// get no zeros.
const MIN_GROUPS_IN_ZEROS: usize = 4;

/// Number of the largest writes for which the current segment must still have room when the next
/// one is allocated. The next segment has room for as many, unless that exceeds twice the usual
/// size.
///
/// Otherwise a follower would have no room for a large entry during an allocation and would drop
/// it, and the leader would send it again only after an election timeout.
const LARGE_WRITES_AHEAD: u64 = 4;

/// Maximum capacity of a group buffer that is kept for reuse, in bytes.
const MAX_KEPT_BUFFER: usize = 1 << 20;

impl<D: Disk> SegmentLog<D> {
    /// Starts every write that can be started.
    pub(super) fn start_writing(&mut self) {
        if self.is_damaged {
            return;
        }
        self.allocate_ahead();
        if self.active.is_some() {
            return;
        }
        let needed = match self.queue.front() {
            Some(first) => first.bytes,
            None if self.current.version < VERSION => 0,
            None => {
                if self.idle_at.is_some_and(|at| at <= self.now) {
                    self.start_idle_mark();
                }
                return;
            }
        };
        if self.fits_here(needed) {
            self.start_group();
        } else if let PreparedSegment::Ready { size } = self.next
            && size >= self.next_size(needed)
            // An allocation in progress still needs the file under its temporary name.
            && self.allocation.is_none()
        {
            self.change_segment();
        }
    }

    fn fits_here(&self, bytes: u64) -> bool {
        let fits = self.current.offset + bytes + RESERVE <= self.current.capacity;
        fits && self.current.version == VERSION
    }

    /// Returns the size that the next segment must have for a first write of `bytes`.
    fn next_size(&self, bytes: u64) -> u64 {
        (self.opening_len + bytes + RESERVE).next_multiple_of(8)
    }

    /// Allocates the next segment before it is needed, and large enough for the writes that need
    /// it.
    fn allocate_ahead(&mut self) {
        if self.allocation.is_some() || matches!(self.purpose(), Some(Purpose::ChangeSegment(_))) {
            return;
        }
        let waiting = self.queue.front().map(|first| first.bytes).filter(|b| !self.fits_here(*b));
        let left = self.current.capacity.saturating_sub(self.current.offset + self.queue_bytes);
        let ahead = self.largest_write * LARGE_WRITES_AHEAD;
        let runs_out =
            left <= ahead.max(self.current.capacity / 2) || self.current.version < VERSION;
        let usual = self.options.segment_bytes;
        let needed = self.next_size(waiting.unwrap_or(0));
        let wanted = needed.max(usual).max(self.next_size(ahead).min(2 * usual));
        let operation = match self.next {
            PreparedSegment::None if runs_out || waiting.is_some() => {
                Operation::Create { file: NEXT_FILE.into(), size: wanted }
            }
            PreparedSegment::Ready { size } if waiting.is_some() && size < needed => {
                Operation::Allocate { file: NEXT_FILE.into(), size: wanted }
            }
            _ => return,
        };
        let purpose = Purpose::Allocation { size: wanted };
        self.allocation = Some(IoChain::start(&mut self.disk, vec![operation], purpose));
    }

    fn purpose(&self) -> Option<&Purpose> {
        self.active.as_ref().map(|chain| &chain.purpose)
    }

    /// Writes as much of the queue as fits into one group.
    fn start_group(&mut self) {
        let space = self.current.capacity - RESERVE - self.current.offset;
        let mut budget = space.min(self.options.max_group_bytes);
        let sequence = self.current.sequence;
        let mut buffer = std::mem::take(&mut self.buffer);
        buffer.reserve(self.queue_bytes.min(budget) as usize);
        let salt = Salt::new(self.identity, sequence);
        let summary = Some(self.metadata.summary());
        let mut group = GroupEncoder::begin(&mut buffer, salt, self.current.offset, summary);
        let (mut seq, mut persists, mut opening_changed) = (WriteId(0), 0, false);
        let mut mark = None;
        while self.queue.front().is_some_and(|next| persists == 0 || next.bytes <= budget)
            && let Some(pending) = self.queue.pop_front()
        {
            budget = budget.saturating_sub(pending.bytes);
            self.queue_bytes -= pending.bytes;
            opening_changed |= encode(&pending, &mut group, &mut self.metadata, sequence);
            seq = pending.seq;
            mark = pending.snapshot.map(|snapshot| snapshot.index).or(mark);
            persists += 1;
        }
        group.finish();
        if opening_changed {
            self.opening_len = opening_len(&self.metadata);
        }
        let bytes = buffer.len() as u64;
        self.write_group(buffer.freeze(), Purpose::Group { seq, persists, bytes, mark });
        if self.options.bugs.has(Bug::AckBeforeDisk) {
            self.events.push(LogEvent::Durable(seq));
        }
    }

    /// Writes a group that consists of a mark only, which proves that everything before it is
    /// durable.
    fn start_idle_mark(&mut self) {
        self.idle_at = None;
        if self.current.offset + MARK_LEN + SEAL_LEN > self.current.capacity {
            return;
        }
        let mut buffer = std::mem::take(&mut self.buffer);
        let salt = Salt::new(self.identity, self.current.sequence);
        let summary = Some(self.metadata.summary());
        GroupEncoder::begin(&mut buffer, salt, self.current.offset, summary).finish();
        self.write_group(buffer.freeze(), Purpose::IdleMark);
    }

    /// Writes and syncs a group at the end of the current segment. When the group reaches the end
    /// of the zeros written earlier, also writes new zeros behind it. A write over zeros changes no
    /// metadata, so most syncs only have to write data. (Groups that are nearly as large as the
    /// zeros get none, because everything would be written twice.)
    fn write_group(&mut self, group: Bytes, purpose: Purpose) {
        let segment = &mut self.current;
        let mut operations = Vec::with_capacity(2);
        let end = segment.offset + group.len() as u64;
        if end > segment.zeroed_to {
            let is_worthwhile = group.len() * MIN_GROUPS_IN_ZEROS <= self.zeros.len();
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
        self.active = Some(IoChain::start(&mut self.disk, operations, purpose));
    }

    /// Opens the next segment and seals the current one.
    fn change_segment(&mut self) {
        let PreparedSegment::Ready { size } =
            std::mem::replace(&mut self.next, PreparedSegment::None)
        else {
            return;
        };
        let old = &self.current;
        let summary = (old.version > 1).then(|| self.metadata.summary());
        let sequence = old.sequence + 1;
        let header = SegmentHeader {
            version: VERSION,
            identity: self.identity,
            sequence,
            first_index: self.metadata.last_index.next(),
            previous_end: old.offset,
        };
        let name = segment_name(sequence, header.first_index);
        let opening = encode_opening(&header, &self.metadata);
        self.metadata.begin_segment();
        let segment = ActiveSegment {
            sequence,
            name: name.clone(),
            version: VERSION,
            offset: opening.len() as u64,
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
                bytes: encode_seal(self.identity, old, summary),
                sync: true,
            });
        }
        let purpose = Purpose::ChangeSegment(segment);
        self.active = Some(IoChain::start(&mut self.disk, operations, purpose));
    }

    /// Handles the end of an I/O chain.
    pub(super) fn finished(&mut self, purpose: Purpose) {
        match purpose {
            Purpose::Group { seq, persists, bytes, mark } => {
                while self.tail.front().is_some_and(|(of, _)| *of <= seq) {
                    self.tail.pop_front();
                }
                self.counts.groups += 1;
                self.counts.group_bytes += bytes;
                self.counts.persists += persists;
                self.durable_mark = mark.unwrap_or(self.durable_mark);
                if !self.options.bugs.has(Bug::AckBeforeDisk) {
                    self.events.push(LogEvent::Durable(seq));
                }
                self.idle_at = Some(self.now + self.options.idle_mark_after);
            }
            Purpose::IdleMark => {}
            Purpose::ChangeSegment(segment) => {
                if let Some(old) = self.segments.get_mut(&self.current.sequence) {
                    old.end = self.current.offset;
                }
                let (name, length) = (segment.name.clone(), segment.capacity);
                self.segments.insert(segment.sequence, SegmentFile { name, length, end: 0 });
                self.current = segment;
                // The new header states where the old segment ends: nothing is left to prove.
                self.idle_at = None;
            }
            Purpose::Allocation { size } => self.next = PreparedSegment::Ready { size },
            // Purposes of background jobs.
            Purpose::Report(_)
            | Purpose::Name { .. }
            | Purpose::Verify(_)
            | Purpose::Send { .. }
            | Purpose::Part { .. } => {}
        }
    }

    /// Keeps the buffer of a written group for reuse.
    pub(super) fn recycle(&mut self, done: Option<Operation>) {
        if let Some(Operation::Write { bytes, sync: true, .. }) = done
            && let Ok(mut buffer) = bytes.try_into_mut()
            && buffer.capacity() <= MAX_KEPT_BUFFER
        {
            buffer.clear();
            self.buffer = buffer;
        }
    }
}

/// Adds a write to a group and to the log metadata. Returns true if it changed the records with
/// which a segment opens.
pub fn encode(
    pending: &PendingWrite,
    group: &mut GroupEncoder<'_>,
    metadata: &mut LogMetadata,
    sequence: u64,
) -> bool {
    let mut opening_changed = false;
    if let Some(mark) = &pending.snapshot {
        let (kind, marked) = match pending.discard_log {
            true => (RecordKind::SnapshotInstead, metadata.discard(mark.clone())),
            false => (RecordKind::SnapshotMark, metadata.mark(mark.clone())),
        };
        assert_invariant(marked);
        let configuration = codec::encode_configuration(&mark.configuration);
        group.record(kind, mark.term, mark.index, &configuration);
        opening_changed = true;
    }
    if let Some(from) = pending.truncate_from {
        assert_invariant(metadata.truncate(from));
        group.record(RecordKind::Truncation, Term(0), from, &[]);
        opening_changed = true;
    }
    for entry in &pending.entries {
        let position = RecordPosition { sequence, offset: group.offset() };
        let (term, index) = (entry.term, entry.index);
        let configuration = match &entry.payload {
            Payload::Noop => {
                group.record(RecordKind::Entry(EntryKind::Noop), term, index, &[]);
                None
            }
            Payload::Command(bytes) => {
                group.record(RecordKind::Entry(EntryKind::Command), term, index, bytes);
                None
            }
            Payload::Configuration(configuration) => {
                let kind = RecordKind::Entry(EntryKind::Configuration);
                group.record(kind, term, index, &codec::encode_configuration(configuration));
                opening_changed = true;
                Some(configuration.clone())
            }
        };
        assert_invariant(metadata.push(index, term, configuration, position));
    }
    if let Some(hard_state) = &pending.hard_state {
        group.record(RecordKind::HardState, Term(0), LogIndex(0), hard_state);
        opening_changed |= hard_state.len() != metadata.hard_state.len();
        metadata.hard_state = Bytes::copy_from_slice(hard_state);
    }
    opening_changed
}

/// Panics on a write that could not be read back: one with a gap or with a decreasing term. Such a
/// request is a bug in the core, and the node stops before it reaches the disk.
fn assert_invariant(result: Result<(), String>) {
    if let Err(broken) = result {
        panic!("broken invariant: the core requested an invalid write: {broken}");
    }
}

/// Returns the length of header and opening group if a segment were opened now, in bytes.
pub fn opening_len(metadata: &LogMetadata) -> u64 {
    let configuration = |c| record_len(codec::encode_configuration(c).len());
    HEADER_LEN as u64
        + MARK_LEN
        + record_len(metadata.hard_state.len())
        + configuration(&metadata.snapshot.configuration)
        + metadata.configurations.iter().map(|(_, c)| configuration(c)).sum::<u64>()
}

/// Encodes the header and the opening group of a segment.
pub fn encode_opening(header: &SegmentHeader, metadata: &LogMetadata) -> BytesMut {
    let mut buffer = BytesMut::with_capacity(opening_len(metadata) as usize);
    buffer.extend_from_slice(&header.encode());
    let salt = Salt::new(header.identity, header.sequence);
    let mut group = GroupEncoder::begin(&mut buffer, salt, 0, Some(metadata.summary()));
    encode_opening_records(&mut group, metadata);
    group.finish();
    buffer
}

/// Encodes the records with which every segment opens.
pub fn encode_opening_records(group: &mut GroupEncoder<'_>, metadata: &LogMetadata) {
    group.record(RecordKind::HardState, Term(0), LogIndex(0), &metadata.hard_state);
    let mark = &metadata.snapshot;
    let configuration = codec::encode_configuration(&mark.configuration);
    group.record(RecordKind::SnapshotMark, mark.term, mark.index, &configuration);
    for (index, configuration) in &metadata.configurations {
        let configuration = codec::encode_configuration(configuration);
        group.record(RecordKind::Configuration, Term(0), *index, &configuration);
    }
}

/// Encodes the group that seals a segment: it states that another segment follows.
fn encode_seal(identity: Identity, segment: &ActiveSegment, summary: Option<Summary>) -> Bytes {
    let mut buffer = BytesMut::with_capacity(SEAL_LEN as usize);
    let salt = Salt::new(identity, segment.sequence);
    let mut group = GroupEncoder::begin(&mut buffer, salt, segment.offset, summary);
    group.record(RecordKind::Seal, Term(0), LogIndex(segment.sequence + 1), &[]);
    group.finish();
    buffer.freeze()
}
