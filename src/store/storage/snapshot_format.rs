//! File format of snapshots.
//!
//! A snapshot replaces the log up to its index, so damage in it is as bad as damage in all of that
//! log. It is also copied byte for byte from one node's disk to another's. So a reader must be able
//! to tell from the bytes alone that they are complete, in order, and belong to this cluster's
//! snapshot of this index.
//!
//! ```text
//! <index>-<term>.snap = header, part*, end            (the name: 20 digits each)
//! header = magic · version · length · cluster · index · term · bytes of configuration
//!          8       u32       u32      u64       u64     u64    u32
//!        · configuration · CRC32C
//!                          u32
//! part   = length · CRC32C · payload                  (1 byte to 1 MiB of payload)
//!          u32      u32
//! end    = ff ff ff ff · CRC32C · parts · bytes of payload · CRC32C of all before the end
//!          u32           u32      u64     u64                u32
//! ```
//!
//! All numbers are little-endian. `length` in the header is the length of the whole header. The CRC
//! of a part or of the end covers all of it except the CRC itself, and is salted with cluster,
//! index, term and its offset in the file. So a part is valid in one place of one snapshot only,
//! which has three effects:
//!
//! - A part can be read and trusted on its own. A state machine can load a snapshot without holding
//!   all of it in memory.
//! - A missing, repeated or misplaced part is detected.
//! - The end distinguishes a complete file from one that was cut short. Nothing may follow the end.
//!
//! The state machine defines the meaning of the payloads. The file deliberately names no node,
//! because every member can use it.
//!
//! The CRCs detect corruption and accidents. They do not protect against a malicious peer: a peer
//! that may send snapshots is trusted. (A Byzantine mode would have to sign them.)

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::codec;
use kvraft_core_api::SnapshotMetadata;
use kvraft_types::{ClusterId, LogIndex, Term};

/// Format version that is written, and the only one that is supported.
pub const SNAPSHOT_VERSION: u32 = 1;
/// Temporary name of a snapshot that is being taken.
pub const TAKING_FILE: &str = "snapshot.tmp";
/// Temporary name of a snapshot that is being received.
pub const RECEIVING_FILE: &str = "received.tmp";
/// Maximum payload of a part in bytes.
pub const MAX_PART: usize = 1 << 20;
/// Length of a part before its payload, in bytes.
pub const PART_HEADER_LEN: usize = 8;
/// Length of the end in bytes.
pub const END_LEN: usize = 28;
/// Maximum length of a header in bytes. Its configuration takes most of the space.
pub const MAX_SNAPSHOT_HEADER: usize = 1 << 20;

const MAGIC: [u8; 8] = *b"KVRAFTSN";
/// Length of the header before the configuration, in bytes.
const FIXED_LEN: usize = 44;
const END_MARK: u32 = u32::MAX;
const SUFFIX: &str = ".snap";

/// Returns the file name of the snapshot that covers the log up to entry `index` of `term`.
pub fn snapshot_name(index: LogIndex, term: Term) -> String {
    format!("{:020}-{:020}{SUFFIX}", index.0, term.0)
}

/// Parses index and term from the file name of a snapshot. Returns `None` if `name` does not have a
/// snapshot's suffix, and an error if the rest is malformed.
pub fn parse_snapshot_name(name: &str) -> Option<Result<(LogIndex, Term), &'static str>> {
    let stem = name.strip_suffix(SUFFIX)?;
    let parsed = super::format::two_numbers(stem).map(|(i, t)| (LogIndex(i), Term(t)));
    Some(parsed.ok_or("a snapshot's name must be two numbers of 20 digits"))
}

/// Salt that makes checksums specific to one snapshot.
#[derive(Clone, Copy, Debug)]
pub struct SnapshotSalt(u32);

impl SnapshotSalt {
    pub fn new(cluster: ClusterId, index: LogIndex, term: Term) -> SnapshotSalt {
        let crc = crc32c::crc32c(&cluster.0.to_le_bytes());
        let crc = crc32c::crc32c_append(crc, &index.0.to_le_bytes());
        SnapshotSalt(crc32c::crc32c_append(crc, &term.0.to_le_bytes()))
    }

    /// Returns the checksum of a part or the end at `offset`. It covers the first word and
    /// everything after the checksum itself.
    fn crc(self, offset: u64, first: u32, rest: &[u8]) -> u32 {
        let crc = crc32c::crc32c_append(self.0, &offset.to_le_bytes());
        let crc = crc32c::crc32c_append(crc, &first.to_le_bytes());
        crc32c::crc32c_append(crc, rest)
    }
}

/// Encoder of a snapshot file, piece by piece.
pub struct SnapshotEncoder {
    salt: SnapshotSalt,
    /// Number of bytes encoded so far.
    offset: u64,
    parts: u64,
    payload: u64,
    /// CRC32C of all bytes so far.
    crc: u32,
}

impl SnapshotEncoder {
    /// Begins a snapshot, and also returns its first bytes.
    pub fn begin(cluster: ClusterId, mark: &SnapshotMetadata) -> (SnapshotEncoder, Bytes) {
        let configuration = codec::encode_configuration(&mark.configuration);
        let length = FIXED_LEN + configuration.len() + 4;
        let mut out = BytesMut::with_capacity(length);
        out.put_slice(&MAGIC);
        out.put_u32_le(SNAPSHOT_VERSION);
        out.put_u32_le(length as u32);
        out.put_u64_le(cluster.0);
        out.put_u64_le(mark.index.0);
        out.put_u64_le(mark.term.0);
        out.put_u32_le(configuration.len() as u32);
        out.put_slice(&configuration);
        let crc = crc32c::crc32c(&out);
        out.put_u32_le(crc);
        let salt = SnapshotSalt::new(cluster, mark.index, mark.term);
        let crc = crc32c::crc32c(&out);
        let offset = out.len() as u64;
        (SnapshotEncoder { salt, offset, parts: 0, payload: 0, crc }, out.freeze())
    }

    /// Returns the number of bytes encoded so far.
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// Encodes the next part.
    ///
    /// # Panics
    /// Panics if the part is empty or longer than [`MAX_PART`].
    pub fn part(&mut self, payload: &[u8]) -> Bytes {
        let length = payload.len();
        assert!(length > 0 && length <= MAX_PART, "invalid part length: {length} bytes");
        let mut out = BytesMut::with_capacity(PART_HEADER_LEN + length);
        out.put_u32_le(length as u32);
        out.put_u32_le(self.salt.crc(self.offset, length as u32, payload));
        out.put_slice(payload);
        self.parts += 1;
        self.payload += length as u64;
        self.crc = crc32c::crc32c_append(self.crc, &out);
        self.offset += out.len() as u64;
        out.freeze()
    }

    /// Encodes the end of the file.
    pub fn end(&mut self) -> Bytes {
        let mut rest = BytesMut::with_capacity(END_LEN);
        rest.put_u64_le(self.parts);
        rest.put_u64_le(self.payload);
        rest.put_u32_le(self.crc);
        let mut out = BytesMut::with_capacity(END_LEN);
        out.put_u32_le(END_MARK);
        out.put_u32_le(self.salt.crc(self.offset, END_MARK, &rest));
        out.put_slice(&rest);
        self.offset += out.len() as u64;
        out.freeze()
    }
}

/// Damage in a snapshot file, and its position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotDamage {
    pub offset: u64,
    pub what: String,
}

impl std::fmt::Display for SnapshotDamage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} at offset {}", self.what, self.offset)
    }
}

fn damage<T>(offset: u64, what: impl Into<String>) -> Result<T, SnapshotDamage> {
    Err(SnapshotDamage { offset, what: what.into() })
}

/// Decodes the header at the beginning of `bytes` and returns it with its length. Returns `None` if
/// more bytes are needed.
pub fn decode_snapshot_header(
    bytes: &[u8],
    cluster: ClusterId,
) -> Result<Option<(SnapshotMetadata, usize)>, SnapshotDamage> {
    if bytes.len() < FIXED_LEN {
        return Ok(None);
    }
    let mut fixed = &bytes[8..FIXED_LEN];
    if bytes[..8] != MAGIC {
        return damage(0, "the snapshot's magic number is wrong");
    }
    let (version, length) = (fixed.get_u32_le(), fixed.get_u32_le() as usize);
    if !(FIXED_LEN + 4..=MAX_SNAPSHOT_HEADER).contains(&length) {
        return damage(0, "the header's length is impossible");
    }
    if bytes.len() < length {
        return Ok(None);
    }
    let mut crc = &bytes[length - 4..length];
    if crc32c::crc32c(&bytes[..length - 4]) != crc.get_u32_le() {
        return damage(0, "the header's checksum is wrong");
    }
    if version != SNAPSHOT_VERSION {
        let known = format!("unsupported format version {version} (expected {SNAPSHOT_VERSION})");
        return damage(0, known);
    }
    let found = ClusterId(fixed.get_u64_le());
    if found != cluster {
        return damage(0, format!("it belongs to cluster {:x}", found.0));
    }
    let (index, term) = (LogIndex(fixed.get_u64_le()), Term(fixed.get_u64_le()));
    let end = FIXED_LEN + fixed.get_u32_le() as usize;
    if end + 4 != length {
        return damage(0, "the header's configuration has an impossible length");
    }
    match codec::decode_configuration(&bytes[FIXED_LEN..end]) {
        Ok(configuration) => Ok(Some((SnapshotMetadata { index, term, configuration }, length))),
        Err(error) => damage(0, format!("the header's configuration cannot be read ({error})")),
    }
}

/// Decoded piece of a snapshot file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Piece {
    /// Part. The next piece begins `length` bytes after the beginning of this one.
    Part {
        length: usize,
    },
    End {
        parts: u64,
        payload: u64,
        crc: u32,
    },
}

/// Decodes the piece at `offset`, where `bytes` begin. Returns `None` if more bytes are needed.
pub fn decode_piece(
    bytes: &[u8],
    offset: u64,
    salt: SnapshotSalt,
) -> Result<Option<Piece>, SnapshotDamage> {
    let Some(mut header) = bytes.get(..PART_HEADER_LEN) else { return Ok(None) };
    let (first, crc) = (header.get_u32_le(), header.get_u32_le());
    let length = match first {
        END_MARK => END_LEN,
        length if (1..=MAX_PART as u32).contains(&length) => PART_HEADER_LEN + length as usize,
        _ => return damage(offset, "there is no part here"),
    };
    let Some(mut rest) = bytes.get(PART_HEADER_LEN..length) else { return Ok(None) };
    if salt.crc(offset, first, rest) != crc {
        return damage(offset, "a part's checksum is wrong");
    }
    Ok(Some(match first {
        END_MARK => Piece::End {
            parts: rest.get_u64_le(),
            payload: rest.get_u64_le(),
            crc: rest.get_u32_le(),
        },
        _ => Piece::Part { length },
    }))
}

/// Decoded item of a snapshot that is read from its beginning.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Item {
    Mark(SnapshotMetadata),
    Part(Bytes),
}

/// Decoder that reads and verifies a whole snapshot from chunks of any size. It holds at most one
/// part and the last chunk in memory.
pub struct SnapshotDecoder {
    cluster: ClusterId,
    salt: Option<SnapshotSalt>,
    buffer: BytesMut,
    offset: u64,
    parts: u64,
    payload: u64,
    crc: u32,
    ended: bool,
}

impl SnapshotDecoder {
    pub fn new(cluster: ClusterId) -> SnapshotDecoder {
        let (buffer, salt) = (BytesMut::new(), None);
        SnapshotDecoder {
            cluster,
            salt,
            buffer,
            offset: 0,
            parts: 0,
            payload: 0,
            crc: 0,
            ended: false,
        }
    }

    /// Adds the next bytes of the file.
    pub fn push(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// Returns the next item, or `None` if more bytes are needed.
    pub fn item(&mut self) -> Result<Option<Item>, SnapshotDamage> {
        if self.ended && !self.buffer.is_empty() {
            return damage(self.offset, "data follows the end marker");
        }
        let Some(salt) = self.salt else {
            let decoded = decode_snapshot_header(&self.buffer, self.cluster)?;
            let Some((mark, length)) = decoded else { return Ok(None) };
            self.salt = Some(SnapshotSalt::new(self.cluster, mark.index, mark.term));
            self.take(length);
            return Ok(Some(Item::Mark(mark)));
        };
        match decode_piece(&self.buffer, self.offset, salt)? {
            None => Ok(None),
            Some(Piece::Part { length }) => {
                self.parts += 1;
                self.payload += (length - PART_HEADER_LEN) as u64;
                Ok(Some(Item::Part(self.take(length).slice(PART_HEADER_LEN..))))
            }
            Some(Piece::End { parts, payload, crc }) => {
                if (parts, payload, crc) != (self.parts, self.payload, self.crc) {
                    return damage(self.offset, "the end marker does not match the data before it");
                }
                self.take(END_LEN);
                self.ended = true;
                self.item()
            }
        }
    }

    fn take(&mut self, length: usize) -> Bytes {
        let bytes = self.buffer.split_to(length).freeze();
        self.crc = crc32c::crc32c_append(self.crc, &bytes);
        self.offset += length as u64;
        bytes
    }

    /// Checks after the last bytes that they were a complete snapshot.
    pub fn finish(&self) -> Result<(), SnapshotDamage> {
        match self.ended && self.buffer.is_empty() {
            true => Ok(()),
            false => damage(self.offset, "the file ends here without an end marker"),
        }
    }
}
