//! HTTP/2 as etcd's clients speak it, adapted to the HTTP/2 library.
//!
//! # The problem
//! The HTTP/2 library ends a call or a connection over two things that etcd's server accepts:
//!
//! - `etcdctl` 3.4 sends a URL as the authority: `:authority: http://127.0.0.1:2379`. The library
//!   resets the stream, because a URL is not a valid authority.
//! - The library reads everything from the socket before any call runs. If clients gave up on a
//!   paused node, it then finds many streams that were reset before they were accepted. It takes
//!   this for an attack and closes the connection.
//!
//! # The rule
//! This reader parses the frames as they pass. It replaces `://` with letters, which is enough,
//! because nothing reads the authority. The text keeps its length, in Huffman code too: the client
//! later refers to it by its position in a table that must be the same on both sides (RFC 7541,
//! 2.3.2). After [`FRAMES_PER_YIELD`] frames, the reader lets the calls run.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Number of frames after which the calls get a turn. The last read may exceed it.
const FRAMES_PER_YIELD: usize = 1024;

/// Reads frames from a socket. See the [module](self).
pub struct FrameFilter<S> {
    socket: S,
    parser: FrameParser,
    /// Frames read since the calls last had a turn.
    passed: usize,
}

impl<S> FrameFilter<S> {
    /// Creates a reader. `socket` must begin with the client's preface.
    pub fn new(socket: S) -> FrameFilter<S> {
        FrameFilter { socket, parser: FrameParser::default(), passed: 0 }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for FrameFilter<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.passed >= FRAMES_PER_YIELD {
            self.passed = 0;
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let before = into.filled().len();
        let read = Pin::new(&mut self.socket).poll_read(cx, into);
        if read.is_pending() {
            self.passed = 0;
        }
        ready!(read)?;
        self.passed += self.parser.parse(&mut into.filled_mut()[before..]);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for FrameFilter<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

const PREFACE_BYTES: usize = 24;
const HEAD_BYTES: usize = 9;

const HEADERS: u8 = 1;
const CONTINUATION: u8 = 9;
const PADDED: u8 = 0x8;
const PRIORITY: u8 = 0x20;

/// Parser for frames that reads may split anywhere (RFC 9113, 4.1 and 6.2). Bytes that are not
/// HTTP/2 confuse it, but the library rejects them anyway.
struct FrameParser {
    head: [u8; HEAD_BYTES],
    /// Bytes of the frame's head that have arrived.
    arrived: usize,
    /// Bytes of the frame's payload that are still to come.
    left: usize,
    /// True if the next byte is the length of the padding.
    is_padded: bool,
    /// Bytes to skip before the fields.
    skipped: usize,
    /// Bytes of padding at the end of the frame.
    padding: usize,
    has_fields: bool,
    fields: HpackParser,
}

impl Default for FrameParser {
    fn default() -> FrameParser {
        FrameParser {
            head: [0; HEAD_BYTES],
            arrived: 0,
            left: PREFACE_BYTES,
            is_padded: false,
            skipped: 0,
            padding: 0,
            has_fields: false,
            fields: HpackParser::default(),
        }
    }
}

impl FrameParser {
    /// Processes the bytes and returns the number of frames whose head is complete.
    fn parse(&mut self, mut bytes: &mut [u8]) -> usize {
        let mut begun = 0;
        while !bytes.is_empty() {
            let taken = match self.left {
                0 => self.take_head(bytes),
                _ => self.take_payload(bytes),
            };
            if self.arrived == HEAD_BYTES {
                self.begin();
                begun += 1;
            }
            bytes = &mut bytes[taken..];
        }
        begun
    }

    fn take_head(&mut self, bytes: &[u8]) -> usize {
        let taken = bytes.len().min(HEAD_BYTES - self.arrived);
        self.head[self.arrived..self.arrived + taken].copy_from_slice(&bytes[..taken]);
        self.arrived += taken;
        taken
    }

    fn begin(&mut self) {
        let [high, middle, low, kind, flags, ..] = self.head;
        self.arrived = 0;
        self.left = u32::from_be_bytes([0, high, middle, low]) as usize;
        self.has_fields = matches!(kind, HEADERS | CONTINUATION);
        (self.is_padded, self.skipped, self.padding) = (false, 0, 0);
        if kind == HEADERS {
            self.fields = HpackParser::default();
            self.is_padded = flags & PADDED != 0;
            self.skipped = if flags & PRIORITY != 0 { 5 } else { 0 };
        }
    }

    fn take_payload(&mut self, bytes: &mut [u8]) -> usize {
        let mut taken = bytes.len().min(self.left);
        if self.is_padded {
            self.is_padded = false;
            self.padding = usize::from(bytes[0]);
            taken = 1;
        } else if self.skipped > 0 {
            taken = taken.min(self.skipped);
            self.skipped -= taken;
        } else if self.has_fields {
            let end = taken.min(self.left.saturating_sub(self.padding));
            bytes[..end].iter_mut().for_each(|byte| self.fields.parse_byte(byte));
        }
        self.left -= taken;
        taken
    }
}

/// Next element of a header block (RFC 7541, 6).
#[derive(Clone, Copy)]
enum HpackState {
    Field,
    /// Further bytes of the index of a field or of its name.
    Number,
    Length,
    MoreLength {
        shift: u32,
    },
    Text,
}

/// Parser for the fields of a header block, byte by byte.
struct HpackParser {
    next: HpackState,
    /// Strings of this field that are still to come: the name, unless it has an index, and the
    /// value.
    texts: u8,
    is_authority: bool,
    is_huffman: bool,
    /// Length of the string in bytes.
    length: usize,
    /// Bytes of the string seen so far.
    seen: usize,
    /// True if the string looks like a URL so far.
    is_url: bool,
}

impl Default for HpackParser {
    fn default() -> HpackParser {
        HpackParser {
            next: HpackState::Field,
            texts: 0,
            is_authority: false,
            is_huffman: false,
            length: 0,
            seen: 0,
            is_url: false,
        }
    }
}

/// Index of `:authority` in the static table (RFC 7541, appendix A).
const AUTHORITY: u8 = 1;

/// For each byte of `http://`: its value, the mask of the bits to compare, and the bits to set.
/// Setting them turns `://` into letters.
const PLAIN: [(u8, u8, u8); 7] = [
    (b'h', 0xff, 0),
    (b't', 0xff, 0),
    (b't', 0xff, 0),
    (b'p', 0xff, 0),
    (b':', 0xff, 0x40),
    (b'/', 0xff, 0x40),
    (b'/', 0xff, 0x40),
];

/// The same in Huffman code, where the last character ends with the first bit of the sixth byte.
/// Each replacement differs from the original only in its last bit: `httpB33`.
const HUFFMAN: [(u8, u8, u8); 6] = [
    (0x9d, 0xff, 0),
    (0x29, 0xff, 0),
    (0xae, 0xff, 0),
    (0xe3, 0xff, 0x08),
    (0x0c, 0xff, 0x20),
    (0x00, 0x80, 0x80),
];

impl HpackParser {
    fn parse_byte(&mut self, byte: &mut u8) {
        match self.next {
            HpackState::Field => self.begin(*byte),
            HpackState::Number if *byte & 0x80 != 0 => {}
            HpackState::Number => self.proceed(),
            HpackState::Length => {
                self.is_huffman = *byte & 0x80 != 0;
                self.length = usize::from(*byte & 0x7f);
                match self.length {
                    0x7f => self.next = HpackState::MoreLength { shift: 0 },
                    _ => self.begin_text(),
                }
            }
            HpackState::MoreLength { shift } => {
                // The library rejects longer strings.
                let more = usize::from(*byte & 0x7f) << shift.min(21);
                self.length = self.length.saturating_add(more);
                match *byte & 0x80 != 0 {
                    true => self.next = HpackState::MoreLength { shift: shift.saturating_add(7) },
                    false => self.begin_text(),
                }
            }
            HpackState::Text => self.read(byte),
        }
    }

    /// Parses the first byte of a field. It contains the kind of the field and a number: the index
    /// of the field, the index of its name, or a new size of the table.
    fn begin(&mut self, byte: u8) {
        let (most, texts) = match byte {
            0x80.. => (0x7f, 0),
            0x40.. => (0x3f, 1),
            0x20.. => (0x1f, 0),
            _ => (0x0f, 1),
        };
        let number = byte & most;
        self.texts = texts;
        self.is_authority = texts > 0 && number == AUTHORITY;
        if texts > 0 && number == 0 {
            self.texts = 2;
        }
        match number == most {
            true => self.next = HpackState::Number,
            false => self.proceed(),
        }
    }

    fn proceed(&mut self) {
        self.next = match self.texts {
            0 => HpackState::Field,
            _ => HpackState::Length,
        };
    }

    fn begin_text(&mut self) {
        self.texts -= 1;
        (self.seen, self.is_url) = (0, self.is_authority);
        match self.length {
            0 => self.proceed(),
            _ => self.next = HpackState::Text,
        }
    }

    /// Replaces each character as it arrives, before the next ones are known. `http:80` therefore
    /// loses its colon too, which does no harm.
    fn read(&mut self, byte: &mut u8) {
        if self.is_url {
            let url: &[_] = if self.is_huffman { &HUFFMAN } else { &PLAIN };
            match url.get(self.seen) {
                Some((wanted, mask, set)) if *byte & mask == *wanted => *byte |= set,
                _ => self.is_url = false,
            }
        }
        self.seen += 1;
        if self.seen == self.length {
            self.proceed();
        }
    }
}

#[cfg(test)]
mod tests;
