//! Verified reads of snapshot files: for a peer, for a check, and at a start.

use std::ops::Range;

use bytes::Bytes;

use super::{MAX_JOBS, READ_CHUNK, SnapshotFiles};
use crate::api::LogEvent;
use crate::background::JobOwner;
use crate::disk::{Disk, Operation};
use crate::error::LogError;
use crate::io_chain::{BlockRead, Purpose};
use crate::snapshot_file::{BlockChecksums, SnapshotFile};
use crate::snapshot_format::{Item, SnapshotDamage, SnapshotDecoder};
use kvraft_core_api::{SnapshotChunk, SnapshotMetadata};
use kvraft_types::known_bugs::RepairBug;
use kvraft_types::{ClusterId, LogIndex, NodeId};

/// Position of the background check. At most one of its reads is in flight.
#[derive(Default)]
pub struct CheckCursor {
    index: LogIndex,
    offset: u64,
    /// True if the check continues to the end of the file without further requests.
    is_whole: bool,
    pub is_reading: bool,
}

/// Reason why a snapshot was not loaded.
enum LoadFailure {
    Unreadable,
    Damaged(SnapshotDamage),
    /// The file is intact, but the state machine refuses it, for example as too new.
    Refused(SnapshotDamage),
}

impl SnapshotFiles {
    /// Queues a read of the blocks around a range. Returns false if there is nothing to read.
    fn read_blocks(
        &mut self,
        index: LogIndex,
        (offset, length): (u64, usize),
        purpose: impl FnOnce(BlockRead) -> Purpose,
    ) -> bool {
        let file = self.files.get(&index).filter(|file| file.is_usable() && offset < file.bytes);
        let Some(file) = file.filter(|_| self.background.len() < MAX_JOBS) else { return false };
        let blocks = file.blocks_around(offset, length);
        let length = (blocks.end - blocks.start) as usize;
        let read = Operation::Read { file: file.name(), offset: blocks.start, length };
        let purpose = purpose(BlockRead { index, blocks, total: file.bytes });
        self.background.push(JobOwner::None, vec![read], purpose);
        true
    }

    /// Returns the bytes of a read if they are intact.
    fn verified(&mut self, read: &BlockRead, bytes: Option<Bytes>) -> Option<Bytes> {
        // The file may have been replaced while the read waited.
        let file = self.files.get_mut(&read.index).filter(|file| file.bytes == read.total)?;
        file.verify(&read.blocks, bytes.as_deref()).then_some(bytes)?
    }

    pub fn read_chunk(&mut self, to: NodeId, index: LogIndex, offset: u64, max_bytes: usize) {
        let length = max_bytes.clamp(1, READ_CHUNK);
        let wanted = offset..offset.saturating_add(length as u64);
        if !self.read_blocks(index, (offset, length), |read| Purpose::Send { to, wanted, read }) {
            self.background.report(LogEvent::SnapshotBytes { to, index, offset, chunk: None });
        }
    }

    /// Returns the `wanted` range of the blocks that were read for a peer.
    pub(super) fn chunk_read(
        &mut self,
        read: &BlockRead,
        wanted: Range<u64>,
        bytes: Option<Bytes>,
    ) -> Option<SnapshotChunk> {
        let bytes = match self.bugs.is(RepairBug::DamagedSnapshotSent) {
            true => bytes?,
            false => self.verified(read, bytes)?,
        };
        let end = wanted.end.min(read.total);
        let [from, to] = [wanted.start, end].map(|offset| (offset - read.blocks.start) as usize);
        let data = bytes.slice_ref(bytes.get(from..to)?);
        Some(SnapshotChunk { data, done: end == read.total })
    }

    pub fn check_next_piece(&mut self, index: LogIndex) {
        if self.check.is_reading {
            return;
        }
        if self.check.index != index {
            self.check = CheckCursor { index, ..CheckCursor::default() };
        }
        self.read_for_check();
    }

    pub fn check_whole(&mut self, index: LogIndex) {
        let CheckCursor { is_whole, is_reading, .. } = self.check;
        if !is_whole || self.check.index != index {
            self.check = CheckCursor { index, offset: 0, is_whole: true, is_reading };
            self.check_next_piece(index);
        }
    }

    fn read_for_check(&mut self) {
        let CheckCursor { index, offset, .. } = self.check;
        match self.read_blocks(index, (offset, READ_CHUNK), Purpose::Check) {
            true => self.check.is_reading = true,
            false => self.check = CheckCursor::default(),
        }
    }

    pub(super) fn piece_checked(&mut self, read: &BlockRead, bytes: Option<Bytes>) {
        self.verified(read, bytes);
        let check = &mut self.check;
        check.is_reading = false;
        if (check.index, check.offset) == (read.index, read.blocks.start) {
            check.offset = read.blocks.end;
            if check.offset >= read.total {
                *check = CheckCursor::default();
            }
        }
        if check.is_whole {
            self.read_for_check();
        }
    }

    pub fn load(
        &mut self,
        disk: &mut impl Disk,
        index: LogIndex,
        sink: &mut dyn FnMut(&[u8]) -> Result<(), String>,
    ) -> Result<SnapshotMetadata, LogError> {
        let Some(file) = self.files.get_mut(&index) else {
            let file = format!("{:020}-*.snap", index.0);
            return Err(LogError::MissingSnapshot { index, file });
        };
        match read_whole(disk, self.cluster, file, sink) {
            Ok(mark) => Ok(mark),
            Err(LoadFailure::Unreadable) => Err(file.give_up(None).clone().into()),
            Err(LoadFailure::Damaged(damage)) => Err(file.give_up(Some(damage)).clone().into()),
            Err(LoadFailure::Refused(SnapshotDamage { offset, what })) => {
                Err(LogError::DamagedSnapshot { index, file: file.name(), offset, what })
            }
        }
    }
}

/// Decodes a file, passes its parts to `sink`, and records its checksums.
fn read_whole(
    disk: &mut impl Disk,
    cluster: ClusterId,
    file: &mut SnapshotFile,
    sink: &mut dyn FnMut(&[u8]) -> Result<(), String>,
) -> Result<SnapshotMetadata, LoadFailure> {
    let mut decoder = SnapshotDecoder::new(cluster);
    let mut checksums = BlockChecksums::default();
    let (mut offset, mut found) = (0, SnapshotMetadata::default());
    while offset < file.bytes {
        let read = Operation::Read { file: file.name(), offset, length: READ_CHUNK };
        let bytes = disk.execute(read).map_err(|_| LoadFailure::Unreadable)?.into_bytes();
        if bytes.is_empty() {
            break;
        }
        decoder.push(&bytes);
        checksums.push(&bytes);
        while let Some(item) = decoder.item().map_err(LoadFailure::Damaged)? {
            match item {
                Item::Mark(mark) if (mark.index, mark.term) == (file.index, file.term) => {
                    found = mark;
                }
                Item::Mark(_) => {
                    let what = "the snapshot is for another entry".to_owned();
                    return Err(LoadFailure::Damaged(SnapshotDamage { offset: 0, what }));
                }
                Item::Part(part) => sink(&part)
                    .map_err(|what| LoadFailure::Refused(SnapshotDamage { offset, what }))?,
            }
        }
        offset += bytes.len() as u64;
    }
    decoder.finish().map_err(LoadFailure::Damaged)?;
    file.checksums = Some(checksums);
    Ok(found)
}
