//! Encoding of writes as the records of a segment, and the space that they take.

use bytes::{Bytes, BytesMut};

use crate::codec;
use crate::format::{
    EntryKind, GroupEncoder, HEADER_LEN, Identity, MARK_LEN, RecordKind, SEAL_LEN, Salt,
    SegmentHeader, Summary, record_len,
};
use crate::metadata::{LogMetadata, RecordPosition};
use crate::segments::ActiveSegment;
use kvraft_core_api::{Configuration, Entry, Payload, Persist, SnapshotMetadata, ToBytes};
use kvraft_types::{LogIndex, Term, WriteId};

/// One `Persist` that waits for its group.
#[derive(Default)]
pub struct PendingWrite {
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
    pub fn of<H: ToBytes>(persist: &Persist<H>) -> PendingWrite {
        let Persist { seq, discard_log, truncate_from, .. } = *persist;
        let (snapshot, entries) = (persist.snapshot.clone(), persist.entries.clone());
        let hard_state = persist.hard_state.as_ref().map(ToBytes::to_bytes);
        let bytes = MARK_LEN
            + hard_state.as_ref().map_or(0, |it| record_len(it.len()))
            + truncate_from.map_or(0, |_| record_len(0))
            + snapshot.as_ref().map_or(0, |mark| configuration_cost(&mark.configuration))
            + entries.iter().map(|entry| entry_cost(&entry.payload)).sum::<u64>();
        PendingWrite { seq, snapshot, discard_log, hard_state, truncate_from, entries, bytes }
    }
}

/// Returns an upper bound of the bytes that an entry takes. A configuration counts twice, because
/// the next segment repeats it in its opening group.
pub fn entry_cost(payload: &Payload) -> u64 {
    match payload {
        Payload::Noop => record_len(0),
        Payload::Command(bytes) => record_len(bytes.len()),
        Payload::Configuration(configuration) => configuration_cost(configuration),
    }
}

pub fn configuration_cost(configuration: &Configuration) -> u64 {
    2 * record_len(codec::encode_configuration(configuration).len())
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
    let mut group = GroupEncoder::begin(&mut buffer, salt, 0, metadata.summary());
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
pub(super) fn encode_seal(identity: Identity, segment: &ActiveSegment, summary: Summary) -> Bytes {
    let mut buffer = BytesMut::with_capacity(SEAL_LEN as usize);
    let salt = Salt::new(identity, segment.sequence);
    let mut group = GroupEncoder::begin(&mut buffer, salt, segment.offset, summary);
    group.record(RecordKind::Seal, Term(0), LogIndex(segment.sequence + 1), &[]);
    group.finish();
    buffer.freeze()
}
