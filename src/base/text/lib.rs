//! Decoding of text files; parsing and formatting of units.
//!
//! Users provide records to import, histories, transactions, scenarios and configuration files. All
//! these formats are defined in UTF-8, but Windows programs save text with a byte-order mark, or as
//! UTF-16. All code that reads a user's text file therefore uses this crate, which converts these
//! forms to UTF-8 without a mark.
//!
//! Two kinds of input are refused, with the reason. Compressed and binary files are reported as
//! such. Legacy code pages cannot be distinguished from each other, so this crate never guesses
//! one: [`why_not_text`] reports the first invalid byte.

pub mod diagnostic;
pub mod limited;
pub mod spanned;
mod terminal;
pub mod units;
mod words;

pub use terminal::is_terminal_control;

use std::io::{self, Read};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::{SystemTime, UNIX_EPOCH};

use tokio::io::{AsyncRead, ReadBuf};

/// Reason why a file is not text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotText {
    #[error("it is {0}, not a text file")]
    Other(&'static str),
    #[error("it is compressed ({0}): unpack it first")]
    Compressed(&'static str),
    #[error("it is damaged UTF-16: save it again as UTF-8")]
    DamagedUtf16,
    #[error("line {line}: {why}")]
    Line { line: usize, why: String },
}

impl From<NotText> for io::Error {
    fn from(why: NotText) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, why)
    }
}

/// Character encoding of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Encoding {
    Utf8,
    Utf16 { big_endian: bool },
    Windows1252,
}

/// Returns the character of a byte in Windows-1252, which differs from Latin-1 in 32 places.
fn from_windows_1252(byte: u8) -> char {
    let from_0x80 = "€\u{81}‚ƒ„…†‡ˆ‰Š‹Œ\u{8d}Ž\u{8f}\u{90}‘’“”•–—˜™š›œ\u{9d}žŸ";
    let index = byte.checked_sub(0x80);
    index.and_then(|index| from_0x80.chars().nth(index.into())).unwrap_or(byte.into())
}

/// Number of bytes that determine the encoding: the length of the longest signature below.
const SIGNATURE_BYTES: usize = 6;

/// Returns the encoding of a file that begins with `head`, and the length of its byte-order mark.
fn detect(head: &[u8]) -> Result<(Encoding, usize), NotText> {
    let (big, little) =
        (Encoding::Utf16 { big_endian: true }, Encoding::Utf16 { big_endian: false });
    match *head {
        [0xef, 0xbb, 0xbf, ..] => Ok((Encoding::Utf8, 3)),
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => Err(NotText::Other("UTF-32")),
        [0xff, 0xfe, ..] => Ok((little, 2)),
        [0xfe, 0xff, ..] => Ok((big, 2)),
        [0x1f, 0x8b, ..] => Err(NotText::Compressed("gzip")),
        [0x28, 0xb5, 0x2f, 0xfd, ..] => Err(NotText::Compressed("zstd")),
        [0xfd, b'7', b'z', b'X', b'Z', 0] => Err(NotText::Compressed("xz")),
        [b'B', b'Z', b'h', b'1'..=b'9', ..] => Err(NotText::Compressed("bzip2")),
        [b'P', b'K', 3, 4, ..] => Err(NotText::Other("a ZIP archive or an office document")),
        // No supported format begins with a character beyond Latin-1, so the zeros identify UTF-16.
        [1..=255, 0, 1..=255, 0, ..] => Ok((little, 0)),
        [0, 1..=255, 0, 1..=255, ..] => Ok((big, 0)),
        _ if head.contains(&0) => Err(NotText::Other("binary")),
        _ => Ok((Encoding::Utf8, 0)),
    }
}

/// Converts a text file to UTF-8 without a byte-order mark, piece by piece. Input that is already
/// UTF-8 is not validated.
#[derive(Debug, Default)]
struct Decoder {
    /// `None` until enough bytes are read to detect it.
    encoding: Option<Encoding>,
    /// Bytes that cannot be decoded without the following ones.
    pending: Vec<u8>,
}

impl Decoder {
    /// Decodes the next piece of the file and appends it to `text`. An empty piece marks the end of
    /// the file.
    fn feed(&mut self, chunk: &[u8], text: &mut Vec<u8>) -> Result<(), NotText> {
        let is_end = chunk.is_empty();
        self.pending.extend_from_slice(chunk);
        let encoding = match self.encoding {
            Some(encoding) => encoding,
            None if self.pending.len() < SIGNATURE_BYTES && !is_end => return Ok(()),
            None => {
                let head = &self.pending[..self.pending.len().min(SIGNATURE_BYTES)];
                let (encoding, mark) = detect(head)?;
                self.pending.drain(..mark);
                *self.encoding.insert(encoding)
            }
        };
        match encoding {
            Encoding::Utf8 => {
                text.append(&mut self.pending);
                Ok(())
            }
            Encoding::Utf16 { big_endian } => self.decode_utf16(big_endian, is_end, text),
            Encoding::Windows1252 => {
                text.extend(
                    String::from_iter(self.pending.drain(..).map(from_windows_1252)).bytes(),
                );
                Ok(())
            }
        }
    }

    fn decode_utf16(
        &mut self,
        big_endian: bool,
        is_end: bool,
        text: &mut Vec<u8>,
    ) -> Result<(), NotText> {
        let unit = |pair: &[u8]| match big_endian {
            true => u16::from_be_bytes([pair[0], pair[1]]),
            false => u16::from_le_bytes([pair[0], pair[1]]),
        };
        let mut whole = self.pending.len() / 2 * 2;
        // The second half of a surrogate pair may be in the next piece.
        let is_first_half = |unit: u16| (0xd800..0xdc00).contains(&unit);
        if !is_end && whole > 0 && is_first_half(unit(&self.pending[whole - 2..whole])) {
            whole -= 2;
        }
        if is_end && whole < self.pending.len() {
            return Err(NotText::DamagedUtf16);
        }
        for character in char::decode_utf16(self.pending[..whole].chunks_exact(2).map(unit)) {
            let character = character.map_err(|_| NotText::DamagedUtf16)?;
            text.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        }
        self.pending.drain(..whole);
        Ok(())
    }
}

/// Decodes a whole file.
pub fn decode(file: &[u8]) -> Result<String, NotText> {
    let (mut decoder, mut text) = (Decoder::default(), Vec::with_capacity(file.len()));
    if !file.is_empty() {
        decoder.feed(file, &mut text)?;
    }
    decoder.feed(&[], &mut text)?;
    let lines = (1..).zip(text.split(|byte| *byte == b'\n'));
    let wrong = |(line, text)| Some(NotText::Line { line, why: why_not_text(text)? });
    match lines.into_iter().find_map(wrong) {
        Some(why) => Err(why),
        None => Ok(String::from_utf8_lossy(&text).into_owned()),
    }
}

/// Returns the reason why a line is not UTF-8 text; `None` if it is.
pub fn why_not_text(line: &[u8]) -> Option<String> {
    if line.contains(&0) {
        return Some("it has a zero byte: this is a binary file".to_owned());
    }
    let valid = std::str::from_utf8(line).err()?.valid_up_to();
    let column = 1 + String::from_utf8_lossy(&line[..valid]).chars().count();
    let byte = line[valid];
    Some(format!("byte 0x{byte:02x} in column {column} is not UTF-8: save the file as UTF-8"))
}

/// Reader that converts a text file to UTF-8 without a byte-order mark.
#[derive(Debug)]
pub struct TextReader<R> {
    file: R,
    decoder: Decoder,
    /// Decoded text. The first `read` bytes have been returned.
    text: Vec<u8>,
    read: usize,
    has_ended: bool,
}

/// Number of bytes that are decoded at a time.
const CHUNK_BYTES: usize = 8 << 10;

impl<R> TextReader<R> {
    pub fn new(file: R) -> TextReader<R> {
        let (decoder, text) = (Decoder::default(), Vec::new());
        TextReader { file, decoder, text, read: 0, has_ended: false }
    }

    pub fn windows_1252(file: R) -> TextReader<R> {
        let decoder = Decoder { encoding: Some(Encoding::Windows1252), pending: Vec::new() };
        TextReader { decoder, ..TextReader::new(file) }
    }

    /// Returns the name of the file's encoding, once its first bytes are read.
    pub fn encoding(&self) -> &'static str {
        match self.decoder.encoding {
            None | Some(Encoding::Utf8) => "UTF-8",
            Some(Encoding::Utf16 { .. }) => "UTF-16",
            Some(Encoding::Windows1252) => "Windows-1252",
        }
    }

    /// Returns up to `room` bytes of decoded text.
    fn decoded(&mut self, room: usize) -> &[u8] {
        let from = self.read;
        self.read = self.text.len().min(from + room);
        &self.text[from..self.read]
    }

    fn has_decoded(&self) -> bool {
        self.read < self.text.len()
    }

    /// Returns true if the rest of the file needs no conversion.
    fn is_utf8(&self) -> bool {
        self.decoder.encoding == Some(Encoding::Utf8)
    }

    fn decode(&mut self, chunk: &[u8]) -> io::Result<()> {
        self.has_ended = chunk.is_empty();
        self.text.clear();
        self.read = 0;
        Ok(self.decoder.feed(chunk, &mut self.text)?)
    }
}

impl<R: Read> Read for TextReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while !self.has_decoded() {
            if self.has_ended || buffer.is_empty() {
                return Ok(0);
            }
            if self.is_utf8() {
                return self.file.read(buffer);
            }
            let mut chunk = [0; CHUNK_BYTES];
            let length = self.file.read(&mut chunk)?;
            self.decode(&chunk[..length])?;
        }
        let text = self.decoded(buffer.len());
        buffer[..text.len()].copy_from_slice(text);
        Ok(text.len())
    }
}

impl<R: AsyncRead + Unpin> AsyncRead for TextReader<R> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        while !this.has_decoded() {
            if this.has_ended || buffer.remaining() == 0 {
                return Poll::Ready(Ok(()));
            }
            if this.is_utf8() {
                return Pin::new(&mut this.file).poll_read(context, buffer);
            }
            let mut bytes = [0; CHUNK_BYTES];
            let mut chunk = ReadBuf::new(&mut bytes);
            ready!(Pin::new(&mut this.file).poll_read(context, &mut chunk))?;
            this.decode(chunk.filled())?;
        }
        buffer.put_slice(this.decoded(buffer.remaining()));
        Poll::Ready(Ok(()))
    }
}

/// Returns the current Unix time in milliseconds.
pub fn unix_millis() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;

    const TEXT: &str = "{\"key\":\"grüße 🦀\"}\r\nlast";

    fn utf16(text: &str, to_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(to_bytes).collect()
    }

    /// Returns the text in all supported encodings.
    fn forms() -> Vec<Vec<u8>> {
        let marked = format!("\u{feff}{TEXT}");
        vec![
            TEXT.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            utf16(&marked, u16::to_le_bytes),
            utf16(&marked, u16::to_be_bytes),
            utf16(TEXT, u16::to_le_bytes),
            utf16(TEXT, u16::to_be_bytes),
        ]
    }

    /// Reader that returns a few bytes at a time, like a pipe.
    struct Slow<'a>(&'a [u8], usize);

    impl Read for Slow<'_> {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            let most = buffer.len().min(self.1);
            Read::read(&mut self.0, &mut buffer[..most])
        }
    }

    #[tokio::test]
    async fn all_encodings_decode_to_the_same_text() {
        for form in forms() {
            assert_eq!(decode(&form).as_deref(), Ok(TEXT), "{form:?}");
            for pace in 1..9 {
                let text = io::read_to_string(TextReader::new(Slow(&form, pace))).unwrap();
                assert_eq!(text, TEXT, "{form:?}");
            }
            let mut text = String::new();
            let mut reader = TextReader::new(&form[..]);
            AsyncReadExt::read_to_string(&mut reader, &mut text).await.unwrap();
            assert_eq!(text, TEXT, "{form:?}");
        }
    }

    #[test]
    fn short_files_are_text_too() {
        for (file, text) in [
            (&b""[..], ""),
            (b"a", "a"),
            (b"\xef\xbb\xbf", ""),
            (b"\xff\xfe", ""),
            (b"\xff\xfea\0", "a"),
            (b"\n\n", "\n\n"),
        ] {
            assert_eq!(decode(file).as_deref(), Ok(text), "{file:?}");
        }
    }

    #[test]
    fn errors_explain_why_a_file_is_not_text() {
        for (file, says) in [
            (&b"\x1f\x8b\x08\0\0\0\0"[..], "compressed (gzip)"),
            (b"PK\x03\x04\x14\0", "a ZIP archive"),
            (b"\x7fELF\x02\x01\x01\0", "line 1: it has a zero byte: this is a binary file"),
            (b"\x01\0\0\0\0\0\0\0", "binary"),
            (b"\xff\xfea\0b", "damaged"),
            (b"\xff\xfe\x3d\xd8a\0", "damaged"),
            (b"one\ntwo \xfcber\n", "line 2: byte 0xfc in column 5 is not UTF-8"),
        ] {
            let why = decode(file).unwrap_err().to_string();
            assert!(why.contains(says), "{why}");
        }
    }
}
