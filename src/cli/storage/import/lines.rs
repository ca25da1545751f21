//! Lines of an import file.
//!
//! Each line is a JSON object with `key` and `value`, or `key_b64` and `value_b64` for bytes that
//! are not UTF-8. A record attached to a lease also has `lease` and `ttl_seconds`. Unknown fields
//! are errors, because most of them are misspelled. Empty lines are skipped. The length of a line
//! is limited, so that a file without newlines cannot exhaust memory.

use std::io::{self, BufRead, Read};

use bytes::Bytes;

use super::columns::quoted;
use super::json_text::Json;
use super::record::{ImportRecord, Item, MAX_RECORD_BYTES, Place, Sink};
use crate::keys::key_encoding::{from_base64, parse_lease};
use kvraft_text::why_not_text;

/// Names of the fields that a record may have.
pub const FIELDS: [&str; 6] = ["key", "key_b64", "value", "value_b64", "lease", "ttl_seconds"];

pub const NESTED_KEY: &str = "the key is an object or a list";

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
        sink(match why_not_text(line) {
            Some(why) => Item::NotText(place, why),
            None if line.trim_ascii().is_empty() => Item::Blank(place),
            None => Item::new(place, parse(&String::from_utf8_lossy(line))),
        })?;
    }
    Ok(())
}

fn parse(line: &str) -> Result<ImportRecord, String> {
    record(Json::parse(line).map_err(|error| {
        let text = error.to_string();
        format!(
            "{} (column {})",
            text.split(" at line ").next().unwrap_or_default(),
            error.column()
        )
    })?)
}

/// Reads a record with the standard fields, whether from a line or from a list.
pub fn record(entry: Json<'_>) -> Result<ImportRecord, String> {
    if !entry.is_object() {
        return Err("it is not an object with `key` and `value`".to_owned());
    }
    let mut fields = [None; FIELDS.len()];
    for (name, value) in entry.members() {
        let name = name.to_text()?;
        let Some(index) = FIELDS.iter().position(|field| *field == name) else {
            return Err(format!("unknown field {}, expected `key` and `value`", quoted(&name)));
        };
        if fields[index].replace(value).is_some() {
            return Err(format!("duplicate field `{name}`"));
        }
    }
    let [key, key_b64, value, value_b64, lease, ttl_seconds] = fields;
    if key.is_some_and(Json::is_nested) {
        return Err(NESTED_KEY.to_owned());
    }
    let key = decode_field("key", key, key_b64)?;
    let record = ImportRecord::without_lease(key, decode_field("value", value, value_b64)?)?;
    let lease = match (lease.and_then(Json::non_null), ttl_seconds.and_then(Json::non_null)) {
        (Some(id), Some(seconds)) => {
            let seconds =
                seconds.as_str().parse().map_err(|why| format!("`ttl_seconds`: {why}"))?;
            Some((parse_lease(&id.to_text()?)?, seconds))
        }
        (None, None) => None,
        _ => return Err("`lease` and `ttl_seconds` must be given together".to_owned()),
    };
    Ok(ImportRecord { lease, ..record })
}

fn decode_field(
    name: &str,
    text: Option<Json<'_>>,
    base64: Option<Json<'_>>,
) -> Result<Bytes, String> {
    match (text, base64.and_then(Json::non_null)) {
        (Some(text), None) => Ok(text.to_text()?.into()),
        (None, None) => Err(format!("missing field `{name}` (or `{name}_b64`)")),
        (_, Some(_)) if text.and_then(Json::non_null).is_some() => {
            Err(format!("both `{name}` and `{name}_b64` are given"))
        }
        (_, Some(base64)) => from_base64(&base64.to_text()?)
            .map(Bytes::from)
            .map_err(|error| format!("`{name}_b64` is not valid base64: {error}")),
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
    fn text_and_base64_are_read() {
        assert_eq!(parse(r#"{"key":"a","value":"b"}"#), Ok(pair(b"a", b"b")));
        assert_eq!(parse(r#" {"value":"","key":"a\n"} "#), Ok(pair(b"a\n", b"")));
        let bytes = r#"{"key_b64":"/w==","value_b64":"AAE="}"#;
        assert_eq!(parse(bytes), Ok(pair(b"\xff", b"\0\x01")));
        let leased = r#"{"key":"a","value":"b","lease":"1a","ttl_seconds":7}"#;
        let lease = Some((LeaseId(0x1a), 7));
        assert_eq!(parse(leased), Ok(ImportRecord { lease, ..pair(b"a", b"b") }));
        assert_eq!(parse(r#"{"key":1,"value":[1, 2],"lease":null}"#), Ok(pair(b"1", b"[1,2]")));
    }

    #[test]
    fn a_bad_line_says_what_is_wrong() {
        for (line, says) in [
            (r#"{"key":"a""#, "EOF while parsing"),
            (r#"{"key":"a","valeu":"b"}"#, "unknown field `valeu`"),
            (r#"{"key":"a"}"#, "missing field `value`"),
            (r#"{"value":"a"}"#, "missing field `key`"),
            (r#"{"key":"","value":"b"}"#, "the key is empty"),
            (r#"{"key":"a","key_b64":"YQ==","value":"b"}"#, "both `key` and `key_b64`"),
            (r#"{"key_b64":"?","value":"b"}"#, "not valid base64"),
            (r#"{"key":"a","value":null}"#, "null cannot be stored"),
            (r#"{"key":"a","value":"b","lease":"1a"}"#, "must be given together"),
            (r#"[]"#, "not an object"),
            (r#"{"key":"a","value":"b"} x"#, "trailing characters"),
        ] {
            let error = parse(line).unwrap_err();
            assert!(error.contains(says), "{line}: {error}");
            assert!(!error.contains(" at line "), "{error}");
        }
    }
}
