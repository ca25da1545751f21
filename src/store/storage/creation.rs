//! Creation of a log.

use bytes::{Bytes, BytesMut};

use super::disk::{Disk, Operation};
use super::error::LogError;
use super::format::{
    EntryKind, GroupEncoder, Identity, NEXT_FILE, RecordKind, Salt, SegmentHeader,
    parse_segment_name, segment_name,
};
use super::metadata::LogMetadata;
use super::records::encode_opening_records;
use super::required_end::END_FILE;
use super::startup::{delete_temporary, list};
use crate::codec;
use kvraft_core_api::Configuration;
use kvraft_types::{LogIndex, Term};

/// Creates a log; see [`SegmentLog::create`](super::SegmentLog::create). Without `initial`, the log
/// has no entry.
pub fn create<D: Disk>(
    disk: &mut D,
    identity: Identity,
    initial: Option<(&Configuration, &[Bytes])>,
) -> Result<(), LogError> {
    let files = list(disk)?;
    if let Some((file, _)) = files.iter().find(|(name, _)| parse_segment_name(name).is_some()) {
        return Err(LogError::Exists { file: file.clone() });
    }
    delete_temporary(disk, &files)?;
    // The marker of a deleted log would make the new one look too short.
    if files.iter().any(|(name, _)| name == END_FILE) {
        disk.execute(Operation::Delete { file: END_FILE.to_owned() })?;
    }

    let (sequence, first_index) = (1, LogIndex(1));
    let header = SegmentHeader { identity, sequence, first_index, previous_end: 0 };
    let empty = LogMetadata::empty(first_index, 1);
    let mut buffer = BytesMut::from(&header.encode()[..]);
    let mut group =
        GroupEncoder::begin(&mut buffer, Salt::new(identity, sequence), 0, empty.summary());
    encode_opening_records(&mut group, &empty);
    if let Some((configuration, commands)) = initial {
        // Part of the opening group, which is durable before the file has its name. So a log
        // without its first entries never exists.
        let kind = RecordKind::Entry(EntryKind::Configuration);
        group.record(kind, Term(1), first_index, &codec::encode_configuration(configuration));
        for (index, command) in (first_index.next().0..).zip(commands) {
            group.record(RecordKind::Entry(EntryKind::Command), Term(1), LogIndex(index), command);
        }
    }
    group.finish();

    let next = NEXT_FILE.to_owned();
    let name = segment_name(sequence, first_index);
    disk.execute(Operation::Create { file: next.clone(), size: buffer.len() as u64 })?;
    let bytes = buffer.freeze();
    disk.execute(Operation::Write { file: next.clone(), offset: 0, bytes, sync: true })?;
    disk.execute(Operation::Rename { from: next, to: name })?;
    disk.execute(Operation::SyncDirectory)?;
    Ok(())
}
