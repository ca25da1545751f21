//! Lines of an import file.
//!
//! Each line is a JSON object with `key` and `value`, or `key_b64` and `value_b64` for bytes that
//! are not UTF-8. A record attached to a lease also has `lease` and `ttl_seconds`. Unknown fields
//! are errors, because most of them are misspelled. Empty lines are skipped. The length of a line
//! is limited, so that a file without newlines cannot exhaust memory.

use bytes::Bytes;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt};

use crate::keys::key_encoding::{RawJsonPair, from_base64, parse_lease};
use kvraft_text::why_not_text;
use kvraft_types::LeaseId;

/// Maximum length of a line in bytes. A record may have 1.5 MiB, and JSON may need six bytes for
/// each.
pub const MAX_LINE_BYTES: u64 = 12 << 20;

/// Record to import.
#[derive(Debug, PartialEq, Eq)]
pub struct ImportRecord {
    pub key: Bytes,
    pub value: Bytes,
    /// Lease of the record and its remaining seconds.
    pub lease: Option<(LeaseId, u64)>,
}

/// Parses a line. Returns `None` if it is blank.
pub fn parse(line: &[u8]) -> Result<Option<ImportRecord>, String> {
    if line.trim_ascii().is_empty() {
        return Ok(None);
    }
    let read: RawJsonPair = serde_json::from_slice(line).map_err(|error| {
        if let Some(why) = why_not_text(line) {
            return why;
        }
        let column = error.column();
        let text = error.to_string();
        let text = text.split(" at line ").next().unwrap_or_default();
        format!("{text} (column {column})")
    })?;
    let key = decode_field("key", read.key, read.key_b64)?;
    let value = decode_field("value", read.value, read.value_b64)?;
    if key.is_empty() {
        return Err("the key is empty".to_owned());
    }
    let lease = match (read.lease, read.ttl_seconds) {
        (Some(id), Some(seconds)) => Some((parse_lease(&id)?, seconds)),
        (None, None) => None,
        _ => return Err("`lease` and `ttl_seconds` must be given together".to_owned()),
    };
    Ok(Some(ImportRecord { key, value, lease }))
}

fn decode_field(name: &str, text: Option<String>, base64: Option<String>) -> Result<Bytes, String> {
    match (text, base64) {
        (Some(text), None) => Ok(text.into()),
        (None, Some(text)) => from_base64(&text)
            .map(Bytes::from)
            .map_err(|error| format!("`{name}_b64` is not valid base64: {error}")),
        (None, None) => Err(format!("missing field `{name}` (or `{name}_b64`)")),
        (Some(_), Some(_)) => Err(format!("both `{name}` and `{name}_b64` are given")),
    }
}

/// Lines of a file, numbered from 1.
pub struct LineReader<R> {
    reader: R,
    number: u64,
    /// Number of bytes read.
    position: u64,
}

/// Line with its record, or the reason why it is invalid.
pub struct ImportLine {
    pub number: u64,
    pub pair: Result<Option<ImportRecord>, String>,
}

impl<R: AsyncBufRead + Unpin> LineReader<R> {
    pub fn new(reader: R) -> LineReader<R> {
        LineReader { reader, number: 0, position: 0 }
    }

    pub fn position(&self) -> u64 {
        self.position
    }

    /// Reads the next line, if there is one.
    pub async fn next(&mut self) -> std::io::Result<Option<ImportLine>> {
        let mut line = Vec::new();
        let read = (&mut self.reader).take(MAX_LINE_BYTES + 1).read_until(b'\n', &mut line).await?;
        if read == 0 {
            return Ok(None);
        }
        self.position += read as u64;
        self.number += 1;
        let number = self.number;
        if line.last() == Some(&b'\n') {
            line.pop();
        }
        if line.len() as u64 > MAX_LINE_BYTES {
            self.skip_line().await?;
            let pair = Err(format!("the line is longer than {MAX_LINE_BYTES} bytes"));
            return Ok(Some(ImportLine { number, pair }));
        }
        Ok(Some(ImportLine { number, pair: parse(&line) }))
    }

    /// Discards the rest of a line that is too long.
    async fn skip_line(&mut self) -> std::io::Result<()> {
        loop {
            let buffer = self.reader.fill_buf().await?;
            let end = buffer.iter().position(|byte| *byte == b'\n');
            let count = end.map_or(buffer.len(), |at| at + 1);
            self.reader.consume(count);
            self.position += count as u64;
            if end.is_some() || count == 0 {
                return Ok(());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair(key: &'static [u8], value: &'static [u8]) -> ImportRecord {
        ImportRecord { key: Bytes::from_static(key), value: Bytes::from_static(value), lease: None }
    }

    #[test]
    fn text_and_base64_are_read_and_blank_lines_are_skipped() {
        assert_eq!(parse(br#"{"key":"a","value":"b"}"#), Ok(Some(pair(b"a", b"b"))));
        assert_eq!(parse(br#" {"value":"","key":"a\n"} "#), Ok(Some(pair(b"a\n", b""))));
        let bytes = br#"{"key_b64":"/w==","value_b64":"AAE="}"#;
        assert_eq!(parse(bytes), Ok(Some(pair(b"\xff", b"\0\x01"))));
        let leased = br#"{"key":"a","value":"b","lease":"1a","ttl_seconds":7}"#;
        let lease = Some((LeaseId(0x1a), 7));
        assert_eq!(parse(leased), Ok(Some(ImportRecord { lease, ..pair(b"a", b"b") })));
        assert_eq!(parse(b" \r"), Ok(None));
    }

    #[test]
    fn a_bad_line_says_what_is_wrong() {
        for (line, says) in [
            (&br#"{"key":"a""#[..], "EOF while parsing"),
            (br#"{"key":"a","valeu":"b"}"#, "unknown field `valeu`"),
            (br#"{"key":"a"}"#, "missing field `value`"),
            (br#"{"value":"a"}"#, "missing field `key`"),
            (br#"{"key":"","value":"b"}"#, "the key is empty"),
            (br#"{"key":"a","key_b64":"YQ==","value":"b"}"#, "both `key` and `key_b64`"),
            (br#"{"key_b64":"?","value":"b"}"#, "not valid base64"),
            (br#"{"key":1,"value":"b"}"#, "invalid type"),
            (br#"{"key":"a","value":"b","lease":"1a"}"#, "must be given together"),
            (b"\xff\xfe", "byte 0xff in column 1 is not UTF-8"),
            (b"{\"key\":\"gr\xfc\xdfe\",\"value\":\"b\"}", "byte 0xfc in column 11 is not UTF-8"),
            (br#"[]"#, "invalid length"),
            (br#"{"key":"a","value":"b"} x"#, "trailing characters"),
        ] {
            let error = parse(line).unwrap_err();
            assert!(error.contains(says), "{}: {error}", String::from_utf8_lossy(line));
            assert!(!error.contains(" at line "), "{error}");
        }
    }

    #[tokio::test]
    async fn lines_are_numbered_and_a_long_one_is_skipped_whole() {
        let mut text = b"\n{\"key\":\"a\",\"value\":\"b\"}\n".to_vec();
        text.extend(std::iter::repeat_n(b'x', MAX_LINE_BYTES as usize + 100_000));
        text.extend_from_slice(b"\n{\"key\":\"c\",\"value\":\"d\"}");
        let length = text.len() as u64;
        let mut lines = LineReader::new(tokio::io::BufReader::new(&text[..]));
        let mut seen = Vec::new();
        while let Some(line) = lines.next().await.unwrap() {
            seen.push((line.number, line.pair));
        }
        assert_eq!(lines.position(), length);
        assert_eq!(seen.len(), 4);
        assert_eq!(seen[0], (1, Ok(None)));
        assert_eq!(seen[1], (2, Ok(Some(pair(b"a", b"b")))));
        assert!(seen[2].1.as_ref().unwrap_err().contains("longer than"));
        assert_eq!(seen[3], (4, Ok(Some(pair(b"c", b"d")))));
    }

    #[tokio::test]
    async fn a_line_of_exactly_the_limit_is_not_too_long() {
        let mut text = vec![b' '; MAX_LINE_BYTES as usize];
        text.push(b'\n');
        let mut lines = LineReader::new(&text[..]);
        assert_eq!(lines.next().await.unwrap().unwrap().pair, Ok(None));
        assert!(lines.next().await.unwrap().is_none());
    }
}
