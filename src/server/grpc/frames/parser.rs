//! Parser for the frames of a client, which reads may split anywhere (RFC 9113, 4.1 and 6.2).
//!
//! Most frames pass as they arrive. A header block is held until it is complete, because its
//! length, which comes first, changes when the authority is removed.

use std::io;

use super::authority::AuthorityRemover;

const PREFACE_BYTES: usize = 24;
const HEAD_BYTES: usize = 9;
const PRIORITY_BYTES: usize = 5;

/// Maximum payload of a frame. The server never announces more than this default of the protocol.
const MAX_FRAME_BYTES: usize = 16 << 10;

/// Maximum size of a header block, with the heads of its frames. The library accepts a quarter of
/// this, and answers a larger block with the status 431.
pub const MAX_BLOCK_BYTES: usize = 64 << 10;

pub const HEADERS: u8 = 1;
pub const CONTINUATION: u8 = 9;

pub const END_STREAM: u8 = 0x1;
pub const END_HEADERS: u8 = 0x4;
pub const PADDED: u8 = 0x8;
pub const PRIORITY: u8 = 0x20;

/// Violation of the protocol after which the connection cannot continue.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    #[error("another frame interrupts a header block")]
    Interrupted,
    #[error("a header block or one of its frames is too large")]
    TooLarge,
    #[error("a header block is malformed")]
    Malformed,
}

impl From<FrameError> for io::Error {
    fn from(error: FrameError) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, error)
    }
}

#[derive(Clone, Copy, Default)]
struct FrameHead {
    length: usize,
    kind: u8,
    flags: u8,
    stream: [u8; 4],
}

impl FrameHead {
    fn decode(bytes: [u8; HEAD_BYTES]) -> FrameHead {
        let [high, middle, low, kind, flags, stream @ ..] = bytes;
        let length = u32::from_be_bytes([0, high, middle, low]) as usize;
        FrameHead { length, kind, flags, stream }
    }

    fn encode(self) -> [u8; HEAD_BYTES] {
        let [_, high, middle, low] = (self.length as u32).to_be_bytes();
        let [first, second, third, fourth] = self.stream;
        [high, middle, low, self.kind, self.flags, first, second, third, fourth]
    }
}

/// See the [module](self). Bytes that are not HTTP/2 confuse it, but the library rejects them.
pub struct FrameParser {
    /// Head of the next frame, of which `arrived` bytes are known.
    next_head: [u8; HEAD_BYTES],
    arrived: usize,
    /// Current frame, of whose payload `left` bytes are still to come.
    frame: FrameHead,
    left: usize,
    block: HeaderBlock,
}

impl Default for FrameParser {
    fn default() -> FrameParser {
        FrameParser {
            next_head: [0; HEAD_BYTES],
            arrived: 0,
            frame: FrameHead::default(),
            left: PREFACE_BYTES,
            block: HeaderBlock::default(),
        }
    }
}

impl FrameParser {
    /// Skips the next `count` bytes and returns true if all belong to a payload that passes
    /// unchanged.
    pub fn skip(&mut self, count: usize) -> bool {
        let is_unchanged = count <= self.left && !self.block.is_open();
        if is_unchanged {
            self.left -= count;
        }
        is_unchanged
    }

    /// Appends what the library may read to `output`. Returns the number of frames that began.
    pub fn parse(&mut self, mut bytes: &[u8], output: &mut Vec<u8>) -> Result<usize, FrameError> {
        let mut begun = 0;
        while !bytes.is_empty() {
            if self.left > 0 {
                self.take_payload(&mut bytes, output);
            } else if self.take_head(&mut bytes) {
                self.begin_frame(output)?;
                begun += 1;
            } else {
                break;
            }
            if self.left == 0 && self.block.is_open() {
                self.block.end_frame(self.frame, output)?;
            }
        }
        Ok(begun)
    }

    /// Returns true if the head is complete.
    fn take_head(&mut self, bytes: &mut &[u8]) -> bool {
        let (part, rest) = bytes.split_at(bytes.len().min(HEAD_BYTES - self.arrived));
        self.next_head[self.arrived..][..part.len()].copy_from_slice(part);
        self.arrived += part.len();
        *bytes = rest;
        self.arrived == HEAD_BYTES
    }

    fn begin_frame(&mut self, output: &mut Vec<u8>) -> Result<(), FrameError> {
        self.frame = FrameHead::decode(self.next_head);
        self.arrived = 0;
        self.left = self.frame.length;
        if self.frame.kind == HEADERS || self.block.is_open() {
            return self.block.begin_frame(self.frame);
        }
        output.extend_from_slice(&self.next_head);
        Ok(())
    }

    fn take_payload(&mut self, bytes: &mut &[u8], output: &mut Vec<u8>) {
        let (part, rest) = bytes.split_at(bytes.len().min(self.left));
        let destination = if self.block.is_open() { &mut self.block.fields } else { output };
        destination.extend_from_slice(part);
        self.left -= part.len();
        *bytes = rest;
    }
}

/// Collects a HEADERS frame and its CONTINUATION frames, and writes them without the authority.
#[derive(Default)]
struct HeaderBlock {
    /// First frame of the block that is being collected.
    first: Option<FrameHead>,
    /// Size of the block's frames so far.
    received: usize,
    fields: Vec<u8>,
    rewritten: Vec<u8>,
    remover: AuthorityRemover,
}

impl HeaderBlock {
    fn is_open(&self) -> bool {
        self.first.is_some()
    }

    fn begin_frame(&mut self, frame: FrameHead) -> Result<(), FrameError> {
        match self.first {
            None => self.first = Some(frame),
            Some(first) if frame.kind == CONTINUATION && frame.stream == first.stream => {}
            Some(_) => return Err(FrameError::Interrupted),
        }
        self.received += HEAD_BYTES + frame.length;
        if frame.length > MAX_FRAME_BYTES || self.received > MAX_BLOCK_BYTES {
            return Err(FrameError::TooLarge);
        }
        Ok(())
    }

    fn end_frame(&mut self, frame: FrameHead, output: &mut Vec<u8>) -> Result<(), FrameError> {
        if frame.kind == HEADERS && frame.flags & (PADDED | PRIORITY) != 0 {
            self.remove_padding_and_priority(frame.flags).ok_or(FrameError::Malformed)?;
        }
        let Some(first) = self.first.take_if(|_| frame.flags & END_HEADERS != 0) else {
            return Ok(());
        };
        self.remover.rewrite(&self.fields, &mut self.rewritten).ok_or(FrameError::Malformed)?;
        write_block(first, &self.rewritten, output);
        self.received = 0;
        self.fields.clear();
        self.rewritten.clear();
        Ok(())
    }

    /// The library ignores both. Returns `None` if the frame is too short for them.
    fn remove_padding_and_priority(&mut self, flags: u8) -> Option<()> {
        let mut fields = 0..self.fields.len();
        if flags & PADDED != 0 {
            fields = 1..fields.end.checked_sub(usize::from(*self.fields.first()?))?;
        }
        if flags & PRIORITY != 0 {
            fields.start += PRIORITY_BYTES;
        }
        self.fields = self.fields.get(fields)?.to_vec();
        Some(())
    }
}

/// Writes `fields` in as few frames as possible, for the stream of the frame `first`.
fn write_block(first: FrameHead, mut fields: &[u8], output: &mut Vec<u8>) {
    let mut head = FrameHead { flags: first.flags & END_STREAM, ..first };
    while head.flags & END_HEADERS == 0 {
        let (part, rest) = fields.split_at(fields.len().min(MAX_FRAME_BYTES));
        head.length = part.len();
        let end = if rest.is_empty() { END_HEADERS } else { 0 };
        output.extend_from_slice(&FrameHead { flags: head.flags | end, ..head }.encode());
        output.extend_from_slice(part);
        head = FrameHead { kind: CONTINUATION, flags: end, ..head };
        fields = rest;
    }
}
