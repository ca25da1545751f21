//! On-disk format of the log: segments, groups and records, and the state that each crash leaves.
//!
//! # Files
//!
//! The log is a sequence of segments: files named `<sequence>-<first index>.seg`, each number with
//! 20 digits. The sequence defines their order, rises by one and is never reused. `first index` is
//! the index of the next entry at the time the segment was opened. It only helps to find a segment:
//! after a truncation, a segment may hold entries below it. `next.tmp` is the next segment during
//! its preparation. It holds no data of the log, and recovery deletes it. `durable-end` is a
//! [marker](crate::required_end).
//!
//! ```text
//! segment  = header, opening group, group*, zeros
//! group    = durable mark, record*
//! record   = length · CRC32C · kind · detail · zero(2) · back · term · index · payload · padding
//!            u32      u32      u8     u8       u16       u32    u64    u64
//! ```
//!
//! All numbers are little-endian. Every record begins at a multiple of 8 bytes and is padded with
//! zeros to one. `length` is the length of the payload. The CRC covers the whole record, padding
//! included, except the CRC itself. It is salted with cluster, node, sequence and offset, so a
//! record is valid in one place only: neither stale blocks of the file system nor a copied segment
//! can pass for valid records. `back` is the distance to the beginning of the record's group, in
//! units of 8 bytes.
//!
//! | kind | | term, index | payload |
//! |---|---|---|---|
//! | 1 | entry; `detail`: 0 no-op, 1 command, 2 configuration | the entry's | the entry's |
//! | 2 | hard state | 0 | opaque; empty if never written |
//! | 3 | truncation: removes the entries from `index` on | 0, index | – |
//! | 4 | snapshot mark; `detail`: 0 plain, 1 replaces the log | its entry's | configuration then |
//! | 5 | durable mark: begins a group | 0 | summary of the log before the group: see below |
//! | 6 | copy of the configuration at `index`, in an opening group | 0, index | a configuration |
//! | 7 | seal: segment `index` follows this one | 0, sequence | – |
//!
//! A snapshot mark states that a snapshot, durable under its name, covers the log up to `index`. A
//! plain mark leaves the log unchanged, and the log has that entry. With `detail` 1, the log does
//! not continue the snapshot: every entry before the mark is discarded, and the next entry follows
//! `index`. Kind 0 does not exist: zeros are the end of the written data.
//!
//! # Versions
//!
//! A segment of another version is refused, and never truncated or repaired: a program would
//! mistake an unknown record for the end of the log, and cut it there.
//!
//! # Groups
//!
//! A group is the unit that one fdatasync makes durable (group commit). It counts as a whole or not
//! at all. Each `Persist` of the core lies within one group and is therefore atomic: a hard state
//! never appears without the truncation written with it. A group is written only after the previous
//! one is durable. Therefore:
//!
//! > **The durable-offset rule.** A valid record whose group begins at offset G proves that
//! > everything before G was durable.
//!
//! The durable mark repeats G, in a payload of 56 bytes:
//!
//! ```text
//! G · length of this group · last index · last term · truncated from · snapshot's index
//! u64 u64                    u64          u64         u64              u64
//!   · truncations in this segment · CRC32C of the hard state
//!     u32                           u32
//! ```
//!
//! All but the first two numbers summarise the log before G. They are a second copy of every
//! entry's index and term: if a group before G is damaged, they identify the entries in it, so that
//! exactly those can be fetched from peers (see `damage`). "Truncated from" refers to the newest
//! truncation in the segment. Term 0 means that the term is unknown. The mark of an opening group
//! summarises the previous segment.
//!
//! Under load, each group soon proves the one before it. When the log goes idle, a group that
//! consists of the mark only follows within 100 ms and proves the last real group.
//!
//! # Opening a segment
//!
//! The header contains cluster, node, sequence, first index and the end of the previous segment.
//! Everything before that end was durable. An end of 2⁶⁴-1 means that *nothing* before this segment
//! counts: the segment holds the whole log, healed from damage, and older segments are obsolete.
//!
//! The opening group repeats the hard state, the snapshot mark and every configuration after it. So
//! a segment needs no older one, and deleting old segments (when snapshots allow it) never deletes
//! the only copy of a vote. It repeats all configurations, because a truncation may remove the
//! newest.
//!
//! A segment is opened in this order:
//!
//! 1. Header and opening group are written to `next.tmp`, which is then synced.
//! 2. The file gets its name, and the directory is synced.
//! 3. A group with a seal is written to the end of the old segment. It reveals a later loss of the
//!    new segment.
//! 4. The first group is written to the new segment.
//!
//! # Every crash, and what recovery does
//!
//! 1. *While a group is written, or before its sync has ended.* Any part of it may be on disk. No
//!    valid record of a later group exists, because a later group is written only after this one is
//!    durable. This is a **torn tail**: nothing in the group was ever acknowledged. Recovery cuts
//!    the whole group and reports it. It overwrites the group with zeros and syncs them before
//!    anything else is written, so that the group cannot reappear.
//! 2. *After the sync has ended, before the log has noticed.* The group is complete and counts.
//!    Recovery may have read it from the page cache although it never reached the disk (the process
//!    died, the machine did not), and acknowledges it from then on. So recovery syncs the segment
//!    and the directory before it relies on them. This also applies to a damaged log, because the
//!    proof of the damage must persist.
//! 3. *While zeros are written ahead.* Zeros overwrite zeros.
//! 4. *While `next.tmp` is prepared, before it has its name.* Recovery deletes it.
//! 5. *After it has its name, before the directory is synced.* The file has either name. If it has
//!    the new one, it is complete, because it was synced before. It holds no group but the opening
//!    one.
//! 6. *Before the old segment is sealed.* The new segment exists and states where the old one ends.
//!    A seal is an ordinary group and may be torn; it lies beyond that end.
//! 7. *While a snapshot is taken or received.* It is in `snapshot.tmp` or `received.tmp`, which
//!    recovery deletes. It is synced before it is renamed, so under its final name it is complete.
//! 8. *After a snapshot has its name, before its mark is durable.* It is an orphan, newer than the
//!    newest mark. Recovery deletes it, because a node that crashes here repeatedly must not fill
//!    its disk. Nothing relies on the orphan: the log still has everything that it covers, or the
//!    leader has, and sends it again. A *mark* without its snapshot is refused.
//! 9. *While old segments are deleted.* The mark that covers them is durable, and so is the opening
//!    group of the segment after each. They are deleted from the oldest on, and the directory is
//!    synced after each. So the remaining segments are always contiguous and adjoin the mark.
//! 10. *While recovery cuts a torn tail.* The rest of the group is still not followed by a later
//!     group: case 1 again.
//!
//! # Damage
//!
//! Damage before an offset that is known to have been durable is **corruption**. Recovery never
//! cuts it, but refuses the log and names file, offset and index. It derives that offset from the
//! data behind the damage: it checks every multiple of 8 for a valid record of a later group. For
//! all segments but the last, the header of the next segment states the offset. Header and opening
//! group of any segment were durable before the segment got its name. Valid records that do not
//! follow from those before them (a gap between indexes, a decreasing term) are corruption as well.
//!
//! Nothing follows the very last group, so two other witnesses distinguish its loss from a torn
//! write. The writer leaves room for a seal, so data that reaches the end of the file shows that
//! the file was shortened. And a [marker](crate::required_end) records how far the log went.
//!
//! Known limitation: a loss stays undetected here if the marker does not cover the lost groups,
//! because it lags after a crash or was lost with them. The file must also keep its unused space,
//! or be a first or healed segment that is cut exactly at the end of a group.

mod segment_header;

use bytes::{BufMut, BytesMut};

use kvraft_types::{ClusterId, LogIndex, NodeId, Term};

pub use segment_header::{
    HeaderError, SegmentHeader, parse_segment_name, segment_name, two_numbers,
};

/// Format version of a segment.
pub const VERSION: u32 = 2;
/// Length of a segment's header in bytes.
pub const HEADER_LEN: usize = 64;
/// Length of a record before its payload, in bytes.
pub const RECORD_HEADER_LEN: usize = 32;
/// Length of a durable mark in bytes.
pub const MARK_LEN: u64 = RECORD_HEADER_LEN as u64 + 56;
/// End of the previous segment in a header if nothing before this segment counts.
pub const VOID_BEFORE: u64 = u64::MAX;
/// Temporary name of a healed log.
pub const HEALED_FILE: &str = "healed.tmp";
/// Length of the group that seals a segment, in bytes.
pub const SEAL_LEN: u64 = MARK_LEN + RECORD_HEADER_LEN as u64;
/// Space reserved at the end of a segment, so that an idle mark and the seal always fit.
pub const RESERVE: u64 = MARK_LEN + SEAL_LEN;
/// Maximum length of a payload in bytes, far above the size limit of requests.
pub const MAX_PAYLOAD: usize = 256 << 20;
/// Temporary name of the next segment.
pub const NEXT_FILE: &str = "next.tmp";

/// Owner of a log, written in the header of every segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    pub cluster: ClusterId,
    pub node: NodeId,
}

/// Kind of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordKind {
    Entry(EntryKind),
    HardState,
    Truncation,
    SnapshotMark,
    /// Snapshot mark that discards every entry before it in the log.
    SnapshotInstead,
    DurableMark,
    Configuration,
    Seal,
}

/// Kind of a log entry's payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryKind {
    Noop,
    Command,
    Configuration,
}

impl RecordKind {
    fn to_bytes(self) -> [u8; 2] {
        match self {
            RecordKind::Entry(EntryKind::Noop) => [1, 0],
            RecordKind::Entry(EntryKind::Command) => [1, 1],
            RecordKind::Entry(EntryKind::Configuration) => [1, 2],
            RecordKind::HardState => [2, 0],
            RecordKind::Truncation => [3, 0],
            RecordKind::SnapshotMark => [4, 0],
            RecordKind::SnapshotInstead => [4, 1],
            RecordKind::DurableMark => [5, 0],
            RecordKind::Configuration => [6, 0],
            RecordKind::Seal => [7, 0],
        }
    }

    fn from_bytes(bytes: [u8; 2]) -> Option<RecordKind> {
        Some(match bytes {
            [1, 0] => RecordKind::Entry(EntryKind::Noop),
            [1, 1] => RecordKind::Entry(EntryKind::Command),
            [1, 2] => RecordKind::Entry(EntryKind::Configuration),
            [2, 0] => RecordKind::HardState,
            [3, 0] => RecordKind::Truncation,
            [4, 0] => RecordKind::SnapshotMark,
            [4, 1] => RecordKind::SnapshotInstead,
            [5, 0] => RecordKind::DurableMark,
            [6, 0] => RecordKind::Configuration,
            [7, 0] => RecordKind::Seal,
            _ => return None,
        })
    }
}

/// Returns the length of a record with `payload` bytes of payload.
pub fn record_len(payload: usize) -> u64 {
    (RECORD_HEADER_LEN + payload.next_multiple_of(8)) as u64
}

/// Decoded header of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordHeader {
    pub kind: RecordKind,
    /// Offset in the segment at which the record's group begins.
    pub group: u64,
    pub term: Term,
    pub index: LogIndex,
    /// Length of the payload in bytes.
    pub length: usize,
    crc: u32,
}

impl RecordHeader {
    /// Decodes the first [`RECORD_HEADER_LEN`] bytes of the record at `offset`. Returns `None` if
    /// they cannot be a record's header. This check is cheap; only [`Salt::verify`] proves that the
    /// record is valid.
    pub fn decode(bytes: &[u8], offset: u64) -> Option<RecordHeader> {
        let bytes: &[u8; RECORD_HEADER_LEN] = bytes.get(..RECORD_HEADER_LEN)?.try_into().ok()?;
        let kind = RecordKind::from_bytes([bytes[8], bytes[9]])?;
        let length = u32_at(bytes, 0) as usize;
        if length > MAX_PAYLOAD || bytes[10] != 0 || bytes[11] != 0 {
            return None;
        }
        let group = offset.checked_sub(u64::from(u32_at(bytes, 12)) * 8)?;
        Some(RecordHeader {
            kind,
            group,
            term: Term(u64_at(bytes, 16)),
            index: LogIndex(u64_at(bytes, 24)),
            length,
            crc: u32_at(bytes, 4),
        })
    }

    /// Returns the length of the whole record in bytes.
    pub fn record_len(&self) -> u64 {
        record_len(self.length)
    }
}

/// Salt that makes checksums specific to one segment.
#[derive(Clone, Copy, Debug)]
pub struct Salt(u32);

impl Salt {
    /// Returns the salt of segment `sequence` of the log of `identity`.
    pub fn new(identity: Identity, sequence: u64) -> Salt {
        let crc = crc32c::crc32c(&identity.cluster.0.to_le_bytes());
        let crc = crc32c::crc32c_append(crc, &identity.node.0.to_le_bytes());
        Salt(crc32c::crc32c_append(crc, &sequence.to_le_bytes()))
    }

    fn crc(self, offset: u64, record: &[u8]) -> u32 {
        let crc = crc32c::crc32c_append(self.0, &offset.to_le_bytes());
        let crc = crc32c::crc32c_append(crc, &record[..4]);
        crc32c::crc32c_append(crc, &record[8..])
    }

    /// Returns true if `record`, which must be complete, is valid at `offset`.
    pub fn verify(self, header: &RecordHeader, offset: u64, record: &[u8]) -> bool {
        record.len() as u64 == header.record_len() && self.crc(offset, record) == header.crc
    }
}

/// Summary of the log before a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    pub last_index: LogIndex,
    /// Zero if unknown.
    pub last_term: Term,
    /// Number of truncations in the segment so far.
    pub truncations: u32,
    /// First index removed by the newest of them.
    pub truncated_from: LogIndex,
    pub snapshot: LogIndex,
    /// CRC32C of the hard state.
    pub hard_state: u32,
}

/// Encoder that appends one group to a buffer.
pub struct GroupEncoder<'a> {
    buffer: &'a mut BytesMut,
    salt: Salt,
    /// Offset in the segment of the buffer's first byte.
    base: u64,
    /// Position in the buffer at which the group begins.
    start: usize,
    summary: Summary,
}

impl<'a> GroupEncoder<'a> {
    /// Begins a group at the end of `buffer`, whose first byte lies at `base` in the segment.
    /// `summary` describes the log before the group.
    pub fn begin(
        buffer: &'a mut BytesMut,
        salt: Salt,
        base: u64,
        summary: Summary,
    ) -> GroupEncoder<'a> {
        let start = buffer.len();
        buffer.resize(start + MARK_LEN as usize, 0);
        GroupEncoder { buffer, salt, base, start, summary }
    }

    /// Returns the offset in the segment of the next record.
    pub fn offset(&self) -> u64 {
        self.base + self.buffer.len() as u64
    }

    /// Appends a record to the group.
    pub fn record(&mut self, kind: RecordKind, term: Term, index: LogIndex, payload: &[u8]) {
        assert!(payload.len() <= MAX_PAYLOAD, "a record of {} bytes is too long", payload.len());
        let at = self.buffer.len();
        self.buffer.put_u32_le(payload.len() as u32);
        self.buffer.put_u32_le(0);
        self.buffer.put_slice(&kind.to_bytes());
        self.buffer.put_u16_le(0);
        self.buffer.put_u32_le(((at - self.start) / 8) as u32);
        self.buffer.put_u64_le(term.0);
        self.buffer.put_u64_le(index.0);
        self.buffer.put_slice(payload);
        self.buffer.put_bytes(0, payload.len().next_multiple_of(8) - payload.len());
        self.seal(at, self.buffer.len());
    }

    /// Ends the group and writes its mark, which contains the length of the group.
    pub fn finish(mut self) {
        let offset = self.base + self.start as u64;
        let length = (self.buffer.len() - self.start) as u64;
        let (start, end) = (self.start, self.start + MARK_LEN as usize);
        let mut mark = &mut self.buffer[start..end];
        mark.put_u32_le((end - start - RECORD_HEADER_LEN) as u32);
        mark.put_u32_le(0);
        mark.put_slice(&RecordKind::DurableMark.to_bytes());
        mark.put_bytes(0, 2 + 4 + 8 + 8);
        mark.put_u64_le(offset);
        mark.put_u64_le(length);
        let summary = self.summary;
        mark.put_u64_le(summary.last_index.0);
        mark.put_u64_le(summary.last_term.0);
        mark.put_u64_le(summary.truncated_from.0);
        mark.put_u64_le(summary.snapshot.0);
        mark.put_u32_le(summary.truncations);
        mark.put_u32_le(summary.hard_state);
        self.seal(start, end);
    }

    fn seal(&mut self, at: usize, end: usize) {
        let crc = self.salt.crc(self.base + at as u64, &self.buffer[at..end]);
        self.buffer[at + 4..at + 8].copy_from_slice(&crc.to_le_bytes());
    }
}

/// Payload of a durable mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    /// Offset up to which the segment was durable: the beginning of the mark's group.
    pub durable: u64,
    /// Length of the group in bytes.
    pub length: u64,
    /// Describes the log before the group.
    pub summary: Summary,
}

/// Decodes the payload of a durable mark.
pub fn decode_mark(payload: &[u8]) -> Option<Mark> {
    if payload.len() != MARK_LEN as usize - RECORD_HEADER_LEN {
        return None;
    }
    let at = |at| u64_at(payload, at);
    let summary = Summary {
        last_index: LogIndex(at(16)),
        last_term: Term(at(24)),
        truncated_from: LogIndex(at(32)),
        snapshot: LogIndex(at(40)),
        truncations: u32_at(payload, 48),
        hard_state: u32_at(payload, 52),
    };
    Some(Mark { durable: at(0), length: at(8), summary })
}

/// Decodes 4 bytes as a little-endian number. The caller must ensure that they exist.
pub(super) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]])
}

/// Decodes 8 bytes as a little-endian number. The caller must ensure that they exist.
pub(super) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from(u32_at(bytes, at)) | u64::from(u32_at(bytes, at + 4)) << 32
}
