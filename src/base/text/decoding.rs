//! Conversion of a user's file to text.
//!
//! A file is UTF-8, unless a byte-order mark or the user says otherwise. Code pages cannot be told
//! apart by their bytes, so nothing is guessed, and no invalid byte is replaced.

use std::io::{self, BufRead, BufReader, Read};

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};

const BUFFER_BYTES: usize = 64 << 10;

/// Reason why a file is not text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotText {
    #[error(
        "line {line} has a zero byte, so the file is compressed, binary, or UTF-16 without a \
         byte-order mark"
    )]
    Binary { line: u64 },
    #[error("line {line} is not {} text: save the file as UTF-8", .encoding.name())]
    Malformed {
        line: u64,
        encoding: &'static Encoding,
        /// The word that has the invalid bytes. Empty if another encoding cannot explain them.
        word: Vec<u8>,
    },
}

/// Reader that returns a file as UTF-8 without a byte-order mark. Where the file stops being text,
/// it fails with [`NotText`].
pub struct TextReader<R> {
    file: BufReader<R>,
    decoder: Decoder,
    /// Decoded text, of which the first `consumed` bytes have been returned.
    text: String,
    consumed: usize,
    /// Number of the line in which `text` ends.
    line: u64,
    /// `None` before the first bytes.
    has_mark: Option<bool>,
    /// End of the file, or the error, that directly follows `text`.
    end: Option<Result<(), NotText>>,
}

impl<R: Read> TextReader<R> {
    pub fn new(file: R) -> TextReader<R> {
        TextReader::with_encoding(file, UTF_8)
    }

    /// Reads a file that has `encoding`, unless it begins with a byte-order mark.
    pub fn with_encoding(file: R, encoding: &'static Encoding) -> TextReader<R> {
        TextReader {
            file: BufReader::with_capacity(BUFFER_BYTES, file),
            decoder: encoding.new_decoder(),
            text: String::with_capacity(BUFFER_BYTES),
            consumed: 0,
            line: 1,
            has_mark: None,
            end: None,
        }
    }

    /// Returns the file's encoding, once its first bytes are read.
    pub fn encoding(&self) -> &'static Encoding {
        self.decoder.encoding()
    }

    fn decode_more(&mut self) -> io::Result<()> {
        let bytes = self.file.fill_buf()?;
        self.text.clear();
        self.consumed = 0;
        let has_mark = *self.has_mark.get_or_insert_with(|| Encoding::for_bom(bytes).is_some());
        let is_last = bytes.is_empty();
        let (result, used) =
            self.decoder.decode_to_string_without_replacement(bytes, &mut self.text, is_last);
        let encoding = self.decoder.encoding();
        // The decoder turns a byte that a code page leaves undefined into a control character.
        let forbidden = match encoding.is_single_byte() {
            true => self.text.find(|character| matches!(character, '\0' | '\u{80}'..='\u{9f}')),
            false => self.text.find('\0'),
        };
        let rest = forbidden.map(|position| self.text.split_off(position));
        self.line += self.text.bytes().filter(|byte| *byte == b'\n').count() as u64;
        let line = self.line;
        let malformed = |word| Some(Err(NotText::Malformed { line, encoding, word }));
        self.end = match (rest, result) {
            (Some(rest), _) if rest.starts_with('\0') => Some(Err(NotText::Binary { line })),
            (Some(_), _) => malformed(Vec::new()),
            (None, DecoderResult::Malformed(..)) if encoding == UTF_8 && bytes.contains(&0) => {
                Some(Err(NotText::Binary { line }))
            }
            (None, DecoderResult::Malformed(..)) if has_mark => malformed(Vec::new()),
            (None, DecoderResult::Malformed(..)) => malformed(word_around(bytes, used)),
            (None, DecoderResult::InputEmpty) if is_last => Some(Ok(())),
            (None, _) => None,
        };
        self.file.consume(used);
        Ok(())
    }
}

fn word_around(bytes: &[u8], position: usize) -> Vec<u8> {
    let is_gap = |byte: &u8| byte.is_ascii() && !byte.is_ascii_alphanumeric();
    let start = bytes[..position].iter().rposition(is_gap).map_or(0, |gap| gap + 1);
    let end = bytes[position..].iter().position(is_gap).map_or(bytes.len(), |gap| position + gap);
    bytes[start..end].to_vec()
}

impl<R: Read> Read for TextReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.consumed == self.text.len() {
            match self.end.clone() {
                Some(end) => return end.map(|()| 0).map_err(io::Error::other),
                None => self.decode_more()?,
            }
        }
        let length = (&self.text.as_bytes()[self.consumed..]).read(buffer)?;
        self.consumed += length;
        Ok(length)
    }
}

/// Decodes a whole file.
pub fn decode(file: &[u8]) -> io::Result<String> {
    io::read_to_string(TextReader::new(file))
}

#[cfg(test)]
mod tests;
