//! Header and file name of a segment. [`format`](mod@crate::format) explains their purpose.

use bytes::BufMut;

use super::{HEADER_LEN, Identity, VERSION, u32_at, u64_at};
use kvraft_types::{ClusterId, LogIndex, NodeId};

const MAGIC: [u8; 8] = *b"KVRAFTLG";
const SUFFIX: &str = ".seg";

/// Header of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentHeader {
    pub identity: Identity,
    pub sequence: u64,
    /// Index of the next entry at the time the segment was opened.
    pub first_index: LogIndex,
    /// Offset at which the previous segment ends; zero for the first segment, `VOID_BEFORE` for a
    /// healed log.
    pub previous_end: u64,
}

/// Error in a segment's header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HeaderError {
    Damaged(&'static str),
    UnknownVersion(u32),
}

impl SegmentHeader {
    /// Encodes the header. Magic, version, length and the position of the checksum (the last 4 of
    /// `length` bytes) stay the same in all future versions.
    pub fn encode(&self) -> [u8; HEADER_LEN] {
        let mut bytes = [0; HEADER_LEN];
        let mut out = &mut bytes[..];
        out.put_slice(&MAGIC);
        out.put_u32_le(VERSION);
        out.put_u32_le(HEADER_LEN as u32);
        out.put_u64_le(self.identity.cluster.0);
        out.put_u64_le(self.identity.node.0);
        out.put_u64_le(self.sequence);
        out.put_u64_le(self.first_index.0);
        out.put_u64_le(self.previous_end);
        let crc = crc32c::crc32c(&bytes[..HEADER_LEN - 4]);
        bytes[HEADER_LEN - 4..].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// Decodes the header at the beginning of `bytes`.
    pub fn decode(bytes: &[u8]) -> Result<SegmentHeader, HeaderError> {
        if bytes.len() < HEADER_LEN {
            return Err(HeaderError::Damaged("the file is shorter than a segment's header"));
        }
        if bytes[..8] != MAGIC {
            return Err(HeaderError::Damaged("the segment's magic number is wrong"));
        }
        let length = u32_at(bytes, 12) as usize;
        if length < HEADER_LEN || length > bytes.len() {
            return Err(HeaderError::Damaged("the header's length is impossible"));
        }
        if crc32c::crc32c(&bytes[..length - 4]) != u32_at(bytes, length - 4) {
            return Err(HeaderError::Damaged("the header's checksum is wrong"));
        }
        let version = u32_at(bytes, 8);
        if version != VERSION {
            return Err(HeaderError::UnknownVersion(version));
        }
        Ok(SegmentHeader {
            identity: Identity {
                cluster: ClusterId(u64_at(bytes, 16)),
                node: NodeId(u64_at(bytes, 24)),
            },
            sequence: u64_at(bytes, 32),
            first_index: LogIndex(u64_at(bytes, 40)),
            previous_end: u64_at(bytes, 48),
        })
    }
}

/// Returns the file name of a segment.
pub fn segment_name(sequence: u64, first_index: LogIndex) -> String {
    format!("{sequence:020}-{:020}{SUFFIX}", first_index.0)
}

/// Parses sequence and first index from the file name of a segment. Returns `None` if `name` does
/// not have a segment's suffix, and an error if the rest is malformed.
pub fn parse_segment_name(name: &str) -> Option<Result<(u64, LogIndex), &'static str>> {
    let stem = name.strip_suffix(SUFFIX)?;
    let parsed = two_numbers(stem).map(|(sequence, first)| (sequence, LogIndex(first)));
    Some(parsed.ok_or("a segment's name must be two numbers of 20 digits"))
}

/// Parses the two numbers of a file name: `<20 digits>-<20 digits>`.
pub fn two_numbers(stem: &str) -> Option<(u64, u64)> {
    let (first, second) = stem.split_once('-')?;
    let number = |digits: &str| {
        let well_formed = digits.len() == 20 && digits.bytes().all(|b| b.is_ascii_digit());
        well_formed.then(|| digits.parse().ok()).flatten()
    };
    Some((number(first)?, number(second)?))
}
