//! Delta encoding of small messages, below Cap'n Proto RPC.
//!
//! # The problem
//! Numbers and pointers have a fixed width, so a heartbeat and its return take 370 bytes. Each
//! differs from the previous one in a byte or two, and an idle cluster sends a hundred a second.
//!
//! # The rule
//! Both ends remember the last small message of each length. If the next one differs in only a few
//! bytes, a *delta* takes its place:
//!
//! ```text
//!   words (1 byte)   MARK + number of changes (1 byte)   offset (2 bytes), new byte   …
//! ```
//!
//! No message begins like a delta, because it would have more segments than Cap'n Proto allows.
//! The caller [decides](crate::Connection::send_deltas) when to send deltas, and the server sends
//! them once it has read one.
//!
//! # Caveat
//! TLS does not hide the size of a delta, which tells how much two messages differ. So a message
//! with a client's data must be sent whole.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use futures::{AsyncRead, AsyncWrite};

use super::segment_table::{Table, WORD_BYTES, read_table};

/// Size of the largest message that is remembered: a heartbeat with a ping and a report.
const MAX_MESSAGE_BYTES: usize = 384;

/// Maximum number of changes in a delta, which is then shorter than a return.
const MAX_CHANGES: usize = 24;

/// Bit of the second byte that marks a delta.
const MARK: u8 = 0x80;

const HEADER_BYTES: usize = 2;
const CHANGE_BYTES: usize = 3;

/// One direction of a connection, which converts one message at a time.
#[derive(Default)]
struct Converter {
    /// Beginning of the next message or delta.
    input: Vec<u8>,
    /// Converted bytes that have not been passed on.
    output: Vec<u8>,
    /// Number of bytes of a large message that follow the output unchanged.
    unchanged: usize,
    /// Last small message of each length.
    earlier: BTreeMap<usize, Vec<u8>>,
}

impl Converter {
    /// Returns the number of bytes that the input lacks. It is zero if the input is a whole small
    /// message. A large message moves to the output as soon as its size is known.
    fn missing_bytes(&mut self) -> usize {
        let size = match read_table(&self.input) {
            Table::Lacks(bytes) => return bytes,
            Table::Whole { message_bytes } if message_bytes <= MAX_MESSAGE_BYTES => {
                return message_bytes - self.input.len();
            }
            Table::Whole { message_bytes } => message_bytes,
            // The library ends the connection.
            Table::TooLong => usize::MAX,
        };
        self.unchanged = size - self.input.len();
        self.output.append(&mut self.input);
        usize::MAX
    }

    /// Moves the small message in the input to the output, as a delta if that is allowed.
    fn encode(&mut self, may_send_delta: bool) {
        let earlier = self.earlier.entry(self.input.len()).or_default();
        let pairs = (0_u16..).zip(self.input.iter().zip(&*earlier));
        let changes = pairs.filter(|(_, (new, old))| new != old);
        let count = changes.clone().count();
        if may_send_delta && !earlier.is_empty() && count <= MAX_CHANGES {
            self.output.extend([(earlier.len() / WORD_BYTES) as u8, MARK | count as u8]);
            for (offset, (new, _)) in changes {
                self.output.extend(offset.to_le_bytes());
                self.output.push(*new);
            }
        } else {
            self.output.extend(&self.input);
        }
        std::mem::swap(earlier, &mut self.input);
        self.input.clear();
    }

    /// Moves the message that the delta in the input stands for to the output.
    fn decode(&mut self) -> Option<()> {
        let message = self.earlier.get_mut(&(usize::from(self.input[0]) * WORD_BYTES))?;
        for [low, high, new] in self.input[HEADER_BYTES..].as_chunks().0 {
            *message.get_mut(usize::from(u16::from_le_bytes([*low, *high])))? = *new;
        }
        self.output.extend(&*message);
        self.input.clear();
        Some(())
    }
}

pub(super) struct DeltaWriter<W> {
    stream: W,
    converter: Converter,
    sends_deltas: Rc<Cell<bool>>,
}

impl<W: AsyncWrite + Unpin> DeltaWriter<W> {
    pub fn new(stream: W, sends_deltas: Rc<Cell<bool>>) -> Self {
        DeltaWriter { stream, converter: Converter::default(), sends_deltas }
    }

    fn poll_output(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let output = &mut self.converter.output;
        while !output.is_empty() {
            let count = ready!(Pin::new(&mut self.stream).poll_write(cx, output))?;
            output.drain(..count);
        }
        Poll::Ready(Ok(()))
    }
}

impl<W: AsyncWrite + Unpin> AsyncWrite for DeltaWriter<W> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        ready!(this.poll_output(cx))?;
        let converter = &mut this.converter;
        if converter.unchanged > 0 {
            let bytes = &bytes[..bytes.len().min(converter.unchanged)];
            let count = ready!(Pin::new(&mut this.stream).poll_write(cx, bytes))?;
            converter.unchanged -= count;
            return Poll::Ready(Ok(count));
        }
        let count = converter.missing_bytes().min(bytes.len());
        converter.input.extend(&bytes[..count]);
        if converter.missing_bytes() == 0 {
            converter.encode(this.sends_deltas.get());
        }
        Poll::Ready(Ok(count))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_output(cx))?;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_output(cx))?;
        Pin::new(&mut self.stream).poll_close(cx)
    }
}

pub(super) struct DeltaReader<R> {
    stream: R,
    converter: Converter,
    has_read_delta: Rc<Cell<bool>>,
}

impl<R: AsyncRead + Unpin> DeltaReader<R> {
    pub fn new(stream: R, has_read_delta: Rc<Cell<bool>>) -> Self {
        DeltaReader { stream, converter: Converter::default(), has_read_delta }
    }

    /// Converts the input if it is complete. Otherwise returns the number of bytes that it lacks.
    fn convert(&mut self) -> io::Result<usize> {
        let converter = &mut self.converter;
        let Some(&second) = converter.input.get(1) else {
            return Ok(HEADER_BYTES - converter.input.len());
        };
        if second & MARK == 0 {
            let missing = converter.missing_bytes();
            if missing == 0 {
                converter.encode(false);
            }
            return Ok(missing);
        }
        let size = HEADER_BYTES + CHANGE_BYTES * usize::from(second & !MARK);
        let missing = size - converter.input.len();
        if missing == 0 {
            converter
                .decode()
                .ok_or_else(|| io::Error::other("a delta fits no earlier message"))?;
            self.has_read_delta.set(true);
        }
        Ok(missing)
    }
}

impl<R: AsyncRead + Unpin> AsyncRead for DeltaReader<R> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        to: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        while this.converter.output.is_empty() && this.converter.unchanged == 0 {
            let missing = this.convert()?;
            if this.converter.output.is_empty() {
                let part = &mut [0; MAX_MESSAGE_BYTES][..missing.min(MAX_MESSAGE_BYTES)];
                match ready!(Pin::new(&mut this.stream).poll_read(cx, part))? {
                    0 => return Poll::Ready(Ok(0)),
                    count => this.converter.input.extend(&part[..count]),
                }
            }
        }
        let Converter { output, unchanged, .. } = &mut this.converter;
        if !output.is_empty() {
            let count = io::Read::read(&mut &output[..], to)?;
            output.drain(..count);
            return Poll::Ready(Ok(count));
        }
        let wanted = to.len().min(*unchanged);
        let count = ready!(Pin::new(&mut this.stream).poll_read(cx, &mut to[..wanted]))?;
        *unchanged -= count;
        Poll::Ready(Ok(count))
    }
}

#[cfg(test)]
mod tests;
