//! Lines of an import file.
//!
//! Each line is a JSON object with `key` and `value`, or `key_b64` and `value_b64` for bytes that
//! are not UTF-8. A record attached to a lease also has `lease` and `ttl_seconds`. Unknown fields
//! are errors, because most of them are misspelled. Empty lines are skipped. The length of a line
//! is limited, so that a file without newlines cannot exhaust memory.

use std::io::{self, BufRead, Read};

use bytes::Bytes;

use super::record::{ImportRecord, Item, MAX_RECORD_BYTES, Place, Sink};
use crate::keys::key_encoding::{RawJsonPair, from_base64, parse_lease};
use kvraft_text::why_not_text;

/// Names of the fields that a record may have.
pub const FIELDS: [&str; 6] = ["key", "key_b64", "value", "value_b64", "lease", "ttl_seconds"];

/// Passes one item for each line of `text` to `sink`.
pub fn read(mut text: impl BufRead, sink: Sink<'_>) -> io::Result<()> {
    let mut line = Vec::new();
    for place in (1..).map(Place::Line) {
        line.clear();
        if (&mut text).take(MAX_RECORD_BYTES + 1).read_until(b'\n', &mut line)? == 0 {
            break;
        }
        let line = line.strip_suffix(b"\n").unwrap_or(&line);
        if line.len() as u64 > MAX_RECORD_BYTES {
            // The line may never end, so the import hears of it first.
            sink(Item::Bad(place, format!("the line is longer than {MAX_RECORD_BYTES} bytes")))?;
            text.skip_until(b'\n')?;
            continue;
        }
        sink(match parse(line) {
            Ok(Some(record)) => Item::Record(place, record),
            Ok(None) => Item::Blank(place),
            Err(why) => Item::Bad(place, why),
        })?;
    }
    Ok(())
}

/// Parses a line. Returns `None` if it is blank.
fn parse(line: &[u8]) -> Result<Option<ImportRecord>, String> {
    if line.trim_ascii().is_empty() {
        return Ok(None);
    }
    parse_record(line).map(Some)
}

pub fn parse_record(line: &[u8]) -> Result<ImportRecord, String> {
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
    let record = ImportRecord::without_lease(key, value)?;
    let lease = match (read.lease, read.ttl_seconds) {
        (Some(id), Some(seconds)) => Some((parse_lease(&id)?, seconds)),
        (None, None) => None,
        _ => return Err("`lease` and `ttl_seconds` must be given together".to_owned()),
    };
    Ok(ImportRecord { lease, ..record })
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

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_types::LeaseId;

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
}
