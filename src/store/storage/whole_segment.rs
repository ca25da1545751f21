//! Segment that holds a whole log, and replaces all other segments when it gets its name.

use bytes::{Bytes, BytesMut};

use super::disk::{Disk, DiskErrorKind, Operation};
use super::error::LogError;
use super::format::{
    GroupEncoder, HEALED_FILE, Identity, MARK_LEN, Salt, SegmentHeader, VOID_BEFORE, segment_name,
};
use super::metadata::LogMetadata;
use super::records::{PendingWrite, encode, encode_opening};
use kvraft_core_api::{Entry, Payload, SnapshotMetadata};
use kvraft_types::{LogIndex, Term};

/// Size of a group in bytes, unless one entry is larger.
pub const GROUP_BYTES: usize = 1 << 20;

/// Writer of such a segment. Its methods block.
pub struct WholeSegment {
    header: SegmentHeader,
    metadata: LogMetadata,
    offset: u64,
}

impl WholeSegment {
    /// Begins the segment under its temporary name. Its first entry follows `snapshot`.
    pub fn begin(
        disk: &mut impl Disk,
        identity: Identity,
        sequence: u64,
        hard_state: Bytes,
        snapshot: SnapshotMetadata,
    ) -> Result<WholeSegment, LogError> {
        create_afresh(disk, HEALED_FILE)?;
        let first_index = snapshot.index.next();
        let mut metadata = LogMetadata::empty(first_index, u64::MAX);
        metadata.hard_state = hard_state;
        metadata.snapshot = snapshot;
        let previous_end = VOID_BEFORE;
        let header = SegmentHeader { identity, sequence, first_index, previous_end };
        let opening = encode_opening(&header, &metadata);
        let mut segment = WholeSegment { header, metadata, offset: 0 };
        segment.write(disk, opening, false)?;
        Ok(segment)
    }

    pub fn last_index(&self) -> LogIndex {
        self.metadata.last_index
    }

    /// Writes a group of entries.
    pub fn append(&mut self, disk: &mut impl Disk, entries: Vec<Entry>) -> Result<(), LogError> {
        let group = self.encode(entries)?;
        self.write(disk, group, false)
    }

    /// Writes the entries up to `last`, all of `term`, as unreadable records. Recovery finds them
    /// [damaged](super::damage), so the node fetches them from its peers before it votes.
    pub fn append_lost(
        &mut self,
        disk: &mut impl Disk,
        last: LogIndex,
        term: Term,
    ) -> Result<(), LogError> {
        // A mark states only the term of the entry before it. With a mark behind the first entry
        // and one behind the last, every term is certain.
        for end in [self.last_index().next(), last] {
            let indexes = (self.last_index().next().0..=end.0).map(LogIndex);
            let entries = indexes.map(|index| Entry { term, index, payload: Payload::Noop });
            let mut group = self.encode(entries.collect())?;
            group[MARK_LEN as usize..].fill(u8::MAX);
            self.write(disk, group, false)?;
        }
        Ok(())
    }

    /// Makes the segment durable under its name.
    pub fn finish(mut self, disk: &mut impl Disk) -> Result<(), LogError> {
        // A group that consists of a mark only proves the groups before it.
        let mark = self.encode(Vec::new())?;
        self.write(disk, mark, true)?;
        let to = segment_name(self.header.sequence, self.header.first_index);
        disk.execute(Operation::Rename { from: HEALED_FILE.to_owned(), to })?;
        disk.execute(Operation::SyncDirectory)?;
        Ok(())
    }

    fn encode(&mut self, entries: Vec<Entry>) -> Result<BytesMut, LogError> {
        let WholeSegment { header, metadata, offset } = self;
        let mut buffer = BytesMut::new();
        let salt = Salt::new(header.identity, header.sequence);
        let mut group = GroupEncoder::begin(&mut buffer, salt, *offset, metadata.summary());
        for entry in entries {
            let last_term = metadata.term_at(metadata.last_index);
            let goes_back = last_term.is_some_and(|term| entry.term < term);
            if entry.index != metadata.last_index.next() || goes_back {
                return Err(LogError::Corrupt {
                    file: HEALED_FILE.to_owned(),
                    offset: group.offset(),
                    index: entry.index,
                    what: "the repaired entries do not continue the log".to_owned(),
                });
            }
            let pending = PendingWrite { entries: vec![entry], ..PendingWrite::default() };
            encode(&pending, &mut group, metadata, header.sequence);
        }
        group.finish();
        Ok(buffer)
    }

    fn write(&mut self, disk: &mut impl Disk, bytes: BytesMut, sync: bool) -> Result<(), LogError> {
        let offset = self.offset;
        self.offset += bytes.len() as u64;
        let file = HEALED_FILE.to_owned();
        disk.execute(Operation::Write { file, offset, bytes: bytes.freeze(), sync })?;
        Ok(())
    }
}

/// Creates the empty temporary file `name`, in place of one that is left over.
pub fn create_afresh(disk: &mut impl Disk, name: &str) -> Result<(), LogError> {
    match disk.execute(Operation::Delete { file: name.to_owned() }) {
        Err(error) if error.kind != DiskErrorKind::NotFound => return Err(error.into()),
        _ => {}
    }
    disk.execute(Operation::Create { file: name.to_owned(), size: 0 })?;
    Ok(())
}
