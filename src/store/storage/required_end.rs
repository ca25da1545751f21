//! Marker files that say how far a log went.
//!
//! # The problem
//!
//! A log that has lost its end looks like a log whose last write was torn by a crash. An older copy
//! of a segment even looks intact. The node would vote without entries that it has acknowledged.
//!
//! # The rule
//!
//! Another file says where the durable log ends, and recovery treats a log that ends earlier as
//! [damaged](crate::lost_end). A marker is written only after the data that it describes is
//! durable. So a marker that is old, damaged or missing proves less, but is never wrong, and the
//! path of a write needs no sync for it. There are two forms:
//!
//! - [`END_FILE`] is overwritten every 100 ms while the log grows, and synced at a clean stop.
//! - Before a [rewrite](crate::rewrite), the node creates an empty file whose name holds the end.
//!   It needs no block of a full disk. If the rewrite fails, this marker exposes an older copy that
//!   another program has put in the log's place. The next intact start deletes it.
//!
//! ```text
//! durable-end = sequence · offset · length of the segment's file · CRC32C
//!               u64        u64      u64                            u32
//! ```

use bytes::{BufMut, Bytes};

use super::disk::{Disk, FileName, Operation};
use super::error::LogError;
use super::format::{
    Identity, RECORD_HEADER_LEN, SegmentHeader, VOID_BEFORE, parse_segment_name, two_numbers,
    u32_at, u64_at,
};
use super::segment_discovery::FoundSegment;
use super::startup::list;
use super::torn_tail::SegmentEnd;

/// Name of the file with the [`EndMarker`].
pub const END_FILE: &str = "durable-end";

const FIELDS_LEN: usize = 24;
const MARKER_LEN: usize = FIELDS_LEN + 4;

const SUFFIX: &str = ".required-end";

/// Position up to which a log was durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogEnd {
    pub sequence: u64,
    pub offset: u64,
}

impl LogEnd {
    pub fn marker_name(self) -> FileName {
        format!("{:020}-{:020}{SUFFIX}", self.sequence, self.offset)
    }

    /// Returns the ends that the names of `files` require.
    pub fn required_by(files: &[(FileName, u64)]) -> Vec<LogEnd> {
        let numbers = files.iter().filter_map(|(name, _)| two_numbers(name.strip_suffix(SUFFIX)?));
        numbers.map(|(sequence, offset)| LogEnd { sequence, offset }).collect()
    }
}

/// Contents of [`END_FILE`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EndMarker {
    pub end: LogEnd,
    /// Length of that segment's file in bytes.
    pub length: u64,
}

impl EndMarker {
    pub fn encode(self, identity: Identity) -> Bytes {
        let mut bytes = Vec::with_capacity(MARKER_LEN);
        bytes.put_u64_le(self.end.sequence);
        bytes.put_u64_le(self.end.offset);
        bytes.put_u64_le(self.length);
        bytes.put_u32_le(checksum(identity, &bytes));
        bytes.into()
    }

    /// Returns `None` if the file is missing, is damaged, or belongs to another log.
    pub fn read(disk: &mut impl Disk, identity: Identity) -> Option<EndMarker> {
        let read = Operation::Read { file: END_FILE.to_owned(), offset: 0, length: MARKER_LEN };
        let bytes = disk.execute(read).ok()?.into_bytes();
        let is_valid = bytes.len() == MARKER_LEN
            && u32_at(&bytes, FIELDS_LEN) == checksum(identity, &bytes[..FIELDS_LEN]);
        if !is_valid {
            return None;
        }
        let end = LogEnd { sequence: u64_at(&bytes, 0), offset: u64_at(&bytes, 8) };
        Some(EndMarker { end, length: u64_at(&bytes, 16) })
    }
}

/// Returns the highest sequence of a segment that exists or that a marker names. A healed log must
/// come after it.
pub(crate) fn newest_sequence(disk: &mut impl Disk, identity: Identity) -> Result<u64, LogError> {
    let files = list(disk)?;
    let marker = EndMarker::read(disk, identity).map(|marker| marker.end);
    let marked = LogEnd::required_by(&files).into_iter().chain(marker).map(|end| end.sequence);
    let named = files.iter().filter_map(|(name, _)| Some(parse_segment_name(name)?.ok()?.0));
    Ok(marked.chain(named).max().unwrap_or(0))
}

fn checksum(identity: Identity, fields: &[u8]) -> u32 {
    let owner = [identity.cluster.0, identity.node.0].map(u64::to_le_bytes);
    crc32c::crc32c_append(crc32c::crc32c(owner.as_flattened()), fields)
}

/// Returns the evidence that the log went beyond the `end` of its `last` segment, if there is any.
/// The markers give the farthest `recorded` end, and tell whether the file `was_longer`.
pub(crate) fn lost_end_evidence(
    last: &FoundSegment,
    end: &SegmentEnd,
    recorded: Option<LogEnd>,
    was_longer: bool,
) -> Option<String> {
    let SegmentHeader { sequence, previous_end, .. } = last.header;
    // The writer leaves room for a seal, and makes the file's length durable before it uses that
    // room. So no crash leaves data at the end of the file.
    // Only a new or a healed log may lack that room, until its first start extends it.
    let is_written_whole = sequence == 1 || previous_end == VOID_BEFORE;
    let may_be_unextended = is_written_whole && !was_longer && end.reach == end.offset;
    if end.reach.saturating_add(RECORD_HEADER_LEN as u64) > last.length && !may_be_unextended {
        return Some(format!("the file was shortened to {} bytes", last.length));
    }
    let missed = recorded.filter(|known| *known > LogEnd { sequence, offset: end.offset })?;
    Some(format!(
        "the log ends here, but it had reached offset {} of segment {}",
        missed.offset, missed.sequence
    ))
}
