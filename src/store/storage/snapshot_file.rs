//! Known state of one snapshot file, including its damage.
//!
//! The format has one checksum for each part, but a peer asks for chunks that begin anywhere. So
//! the log keeps a checksum of each block of the file in memory, from the moment at which it wrote
//! or verified the whole file. It can then verify any range by reading the blocks around it.

use std::fmt;
use std::ops::Range;

use super::disk::{Disk, Operation};
use super::error::LogError;
use super::snapshot_format::{Item, MAX_PART, SnapshotDamage, SnapshotDecoder, snapshot_name};
use kvraft_core_api::SnapshotMetadata;
use kvraft_types::{ClusterId, LogIndex, Term};

/// Number of bytes that one checksum covers. A snapshot of 1 GiB needs 256 KiB of checksums.
const BLOCK: u64 = 16 << 10;

/// Snapshot that the log needs, but whose file is damaged or missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnusableSnapshot {
    pub index: LogIndex,
    pub file: String,
    /// `None` if the file is missing or cannot be read.
    pub damage: Option<SnapshotDamage>,
}

impl fmt::Display for UnusableSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.damage {
            Some(damage) => write!(f, "the snapshot {} is damaged ({damage})", self.file),
            None => write!(f, "the snapshot {} is missing or unreadable", self.file),
        }
    }
}

impl From<UnusableSnapshot> for LogError {
    fn from(UnusableSnapshot { index, file, damage }: UnusableSnapshot) -> LogError {
        match damage {
            Some(SnapshotDamage { offset, what }) => {
                LogError::DamagedSnapshot { index, file, offset, what }
            }
            None => LogError::MissingSnapshot { index, file },
        }
    }
}

/// Snapshot that is durable under its name, or was.
pub struct SnapshotFile {
    pub index: LogIndex,
    pub term: Term,
    /// Length in bytes.
    pub bytes: u64,
    /// `None` for a file that was found at the start, until it is loaded.
    pub checksums: Option<BlockChecksums>,
    pub unusable: Option<UnusableSnapshot>,
    /// True once the owner of the log was told that the file is unusable.
    pub is_reported: bool,
}

impl SnapshotFile {
    pub fn new(index: LogIndex, term: Term, bytes: u64) -> SnapshotFile {
        SnapshotFile { index, term, bytes, checksums: None, unusable: None, is_reported: false }
    }

    pub fn name(&self) -> String {
        snapshot_name(self.index, self.term)
    }

    pub fn is_usable(&self) -> bool {
        self.unusable.is_none()
    }

    /// Records the first damage that is found; `None` stands for a file that cannot be read.
    pub fn give_up(&mut self, damage: Option<SnapshotDamage>) -> &UnusableSnapshot {
        let (index, file) = (self.index, self.name());
        self.unusable.get_or_insert(UnusableSnapshot { index, file, damage })
    }

    /// Returns the range to read so that `length` bytes from `offset` on can be verified. It goes
    /// one byte beyond the last block, which reveals a file that has grown.
    pub fn blocks_around(&self, offset: u64, length: usize) -> Range<u64> {
        let end = (offset + length as u64).next_multiple_of(BLOCK);
        offset - offset % BLOCK..if end < self.bytes { end } else { self.bytes + 1 }
    }

    /// Returns true if `read`, the result of reading the range `blocks`, is intact. Otherwise
    /// gives the file up.
    pub fn verify(&mut self, blocks: &Range<u64>, read: Option<&[u8]>) -> bool {
        match read.map(|bytes| self.find_damage(blocks, bytes)) {
            Some(None) => {}
            Some(damage) => _ = self.give_up(damage),
            None => _ = self.give_up(None),
        }
        self.is_usable()
    }

    fn find_damage(&self, blocks: &Range<u64>, bytes: &[u8]) -> Option<SnapshotDamage> {
        let damage = |offset, what: &str| Some(SnapshotDamage { offset, what: what.to_owned() });
        let end = blocks.start + bytes.len() as u64;
        if end < blocks.end.min(self.bytes) {
            return damage(end, "the file ends too early");
        } else if end > self.bytes {
            return damage(self.bytes, "data follows the end marker");
        }
        let expected = self.checksums.as_ref()?.sums.iter().skip((blocks.start / BLOCK) as usize);
        let found = bytes.chunks(BLOCK as usize).map(crc32c::crc32c);
        let wrong = expected.zip(found).position(|(expected, found)| *expected != found)?;
        damage(blocks.start + wrong as u64 * BLOCK, "a block's checksum is wrong")
    }
}

/// Reads a whole snapshot, and returns its mark. Returns `None` at the first flaw.
pub fn read_intact(
    disk: &mut impl Disk,
    cluster: ClusterId,
    file: &str,
) -> Option<SnapshotMetadata> {
    let mut decoder = SnapshotDecoder::new(cluster);
    let mut mark = None;
    let mut offset = 0;
    loop {
        let read = Operation::Read { file: file.to_owned(), offset, length: MAX_PART };
        let chunk = disk.execute(read).ok()?.into_bytes();
        if chunk.is_empty() {
            return decoder.finish().ok().and(mark);
        }
        offset += chunk.len() as u64;
        decoder.push(&chunk);
        while let Some(item) = decoder.item().ok()? {
            if let Item::Mark(found) = item {
                mark = Some(found);
            }
        }
    }
}

/// CRC32C of each block of a file. The last block may be shorter.
#[derive(Default)]
pub struct BlockChecksums {
    sums: Vec<u32>,
    bytes: u64,
}

impl BlockChecksums {
    /// Adds the next bytes of the file.
    pub fn push(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let filled = self.bytes % BLOCK;
            let (now, later) = bytes.split_at(bytes.len().min((BLOCK - filled) as usize));
            match self.sums.last_mut().filter(|_| filled > 0) {
                Some(sum) => *sum = crc32c::crc32c_append(*sum, now),
                None => self.sums.push(crc32c::crc32c(now)),
            }
            self.bytes += now.len() as u64;
            bytes = later;
        }
    }

    /// Returns the file that consists of the bytes so far.
    pub fn into_file(self, index: LogIndex, term: Term) -> SnapshotFile {
        let file = SnapshotFile::new(index, term, self.bytes);
        SnapshotFile { checksums: Some(self), ..file }
    }
}
