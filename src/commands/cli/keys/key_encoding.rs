//! Keys and values on the command line and in JSON.
//!
//! A key is a sequence of bytes. The command line accepts it literally (usually UTF-8, but any
//! bytes are valid), in hexadecimal (`--hex`) or in base64 (`--base64`). In JSON, valid UTF-8 is a
//! string under the field's own name. Other bytes are base64 under that name with the suffix
//! `_b64`.

use std::ffi::OsStr;
use std::io::{self, IsTerminal};
use std::os::unix::ffi::OsStrExt;
use std::sync::LazyLock;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use serde::Serialize;
use serde::ser::{SerializeMap, Serializer};

use crate::failure::Failure;
use crate::output::{self, Format};
use kvraft_kv::KeyValue;
use kvraft_types::LeaseId;

/// Encoding of keys on the command line and in tables.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::Args)]
pub struct Encoding {
    /// Read and show keys in hexadecimal
    #[arg(long, conflicts_with = "base64")]
    pub hex: bool,
    /// Read and show keys in base64
    #[arg(long)]
    pub base64: bool,
}

impl Encoding {
    /// Decodes `text` into bytes.
    pub fn parse(self, what: &str, text: &OsStr) -> Result<Bytes, Failure> {
        let raw = text.as_bytes();
        let decoded = if self.hex {
            hex::decode(raw).map_err(|error| ("hexadecimal", error.to_string()))
        } else if self.base64 {
            BASE64_STANDARD.decode(raw).map_err(|error| ("base64", error.to_string()))
        } else {
            Ok(raw.to_vec())
        };
        decoded.map(Bytes::from).map_err(|(form, error)| {
            Failure::usage(format!("the {what} `{}` is not valid {form}: {error}", text.display()))
        })
    }

    /// Decodes a key, which must not be empty.
    pub fn parse_key(self, text: &OsStr) -> Result<Bytes, Failure> {
        let key = self.parse("key", text)?;
        if key.is_empty() {
            return Err(Failure::usage("a key must not be empty"));
        }
        Ok(key)
    }

    /// Decodes the key of a write. If `format` cannot show that key, the write must not begin,
    /// because the command would fail after it has had its effect.
    pub fn parse_written_key(self, text: &OsStr, format: Format) -> Result<Bytes, Failure> {
        let key = self.parse_key(text)?;
        if format == Format::Name {
            self.name_line(&key)?;
        }
        Ok(key)
    }

    /// Formats `bytes` on one line, without control sequences for the terminal.
    pub fn show(self, bytes: &[u8]) -> String {
        if self.hex {
            hex::encode(bytes)
        } else if self.base64 {
            BASE64_STANDARD.encode(bytes)
        } else {
            printable(bytes)
        }
    }

    /// Returns the line for `key` in the output of `-o name`. A program gets the key unchanged,
    /// because it would not undo an escape.
    pub fn name_line(self, key: &[u8]) -> Result<Vec<u8>, Failure> {
        // A listing asks for each of its keys.
        static IS_TERMINAL: LazyLock<bool> = LazyLock::new(|| io::stdout().is_terminal());
        if self != Encoding::default() || *IS_TERMINAL {
            return Ok(format!("{}\n", self.show(key)).into());
        }
        // `xargs` and the shell end an argument at a zero byte, and would then name another key.
        if key.contains(&b'\n') || key.contains(&0) {
            let key = printable(key);
            let why = format!(
                "the key `{key}` has a line break or a zero byte, which a list cannot show"
            );
            return Err(Failure::failed(why).next("use -o json, or --hex in both commands"));
        }
        Ok([key, b"\n"].concat())
    }

    /// Prints the [line](Self::name_line) for `key`.
    pub fn print_name(self, key: &[u8]) -> Result<(), Failure> {
        output::write(&self.name_line(key)?)
    }
}

/// Returns UTF-8 text unchanged, except that backslashes, control characters and bytes that are not
/// UTF-8 are escaped (`\\`, `\n`, `\x1b`).
pub fn printable(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                '\\' => text.push_str("\\\\"),
                '\n' => text.push_str("\\n"),
                '\t' => text.push_str("\\t"),
                '\r' => text.push_str("\\r"),
                c if kvraft_text::is_terminal_control(c) => {
                    for byte in c.to_string().bytes() {
                        text.push_str(&format!("\\x{byte:02x}"));
                    }
                }
                c => text.push(c),
            }
        }
        for byte in chunk.invalid() {
            text.push_str(&format!("\\x{byte:02x}"));
        }
    }
    text
}

/// Parses a lease ID in hexadecimal, the form in which all tools print it.
pub fn parse_lease(text: &str) -> Result<LeaseId, String> {
    let digits = text.strip_prefix("0x").unwrap_or(text);
    match u64::from_str_radix(digits, 16) {
        Ok(0) => Err("0 is not a valid lease ID".to_owned()),
        Ok(id) if !digits.starts_with('+') => Ok(LeaseId(id)),
        _ => Err("a lease ID must be hexadecimal, such as `694d77aa9e38260f`".to_owned()),
    }
}

/// Formats a lease ID the way etcd's tools do.
pub fn format_lease(id: LeaseId) -> String {
    format!("{:016x}", id.0)
}

/// Decodes base64, the JSON form of bytes that are not UTF-8.
pub fn from_base64(text: &str) -> Result<Vec<u8>, String> {
    BASE64_STANDARD.decode(text).map_err(|error| error.to_string())
}

/// Writes `bytes` into a JSON object under `name` or `name_b64`.
pub fn serialize_bytes_entry<M: SerializeMap>(
    map: &mut M,
    name: &'static str,
    name_b64: &'static str,
    bytes: &[u8],
) -> Result<(), M::Error> {
    match std::str::from_utf8(bytes) {
        Ok(text) => map.serialize_entry(name, text),
        Err(_) => map.serialize_entry(name_b64, &BASE64_STANDARD.encode(bytes)),
    }
}

/// JSON form of a key alone: `key` or `key_b64`.
pub struct JsonKey<'a>(pub &'a [u8]);

impl Serialize for JsonKey<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(1))?;
        serialize_bytes_entry(&mut map, "key", "key_b64", self.0)?;
        map.end()
    }
}

/// JSON form of a key with its value and history: `key`, `value` (or `…_b64`), `create_revision`,
/// `mod_revision`, `version`, and `lease` if the key is attached to one.
pub struct JsonItem<'a> {
    pub item: &'a KeyValue,
    /// True to omit the value.
    pub key_only: bool,
}

impl Serialize for JsonItem<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        serialize_bytes_entry(&mut map, "key", "key_b64", &self.item.key)?;
        if !self.key_only {
            serialize_bytes_entry(&mut map, "value", "value_b64", &self.item.value)?;
        }
        map.serialize_entry("create_revision", &self.item.create_revision)?;
        map.serialize_entry("mod_revision", &self.item.mod_revision)?;
        map.serialize_entry("version", &self.item.version)?;
        if self.item.lease != LeaseId(0) {
            map.serialize_entry("lease", &format_lease(self.item.lease))?;
        }
        map.end()
    }
}

/// JSON form of a key and its value, written by `export` and read by `import`.
pub struct JsonPair<'a> {
    pub key: &'a [u8],
    pub value: &'a [u8],
    /// Lease of the key, and its time to live in seconds.
    pub lease: Option<(LeaseId, u64)>,
    /// In the first record of an export: the number of all its records.
    pub export_records: Option<u64>,
}

impl Serialize for JsonPair<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        serialize_bytes_entry(&mut map, "key", "key_b64", self.key)?;
        serialize_bytes_entry(&mut map, "value", "value_b64", self.value)?;
        if let Some((lease, seconds)) = self.lease {
            map.serialize_entry("lease", &format_lease(lease))?;
            map.serialize_entry("ttl_seconds", &seconds)?;
        }
        if let Some(count) = self.export_records {
            map.serialize_entry("export_records", &count)?;
        }
        map.end()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_types::Revision;

    const HEX: Encoding = Encoding { hex: true, base64: false };
    const BASE64: Encoding = Encoding { hex: false, base64: true };

    fn parse(encoding: Encoding, text: &[u8]) -> Result<Bytes, Failure> {
        encoding.parse_key(OsStr::from_bytes(text))
    }

    #[test]
    fn keys_are_decoded_from_every_encoding() {
        assert_eq!(parse(Encoding::default(), "grüße".as_bytes()).unwrap(), "grüße");
        assert_eq!(parse(Encoding::default(), b"\xff\x00").unwrap()[..], [0xff, 0]);
        assert_eq!(parse(HEX, b"ff00").unwrap()[..], [0xff, 0]);
        assert_eq!(parse(BASE64, b"/wA=").unwrap()[..], [0xff, 0]);
    }

    #[test]
    fn invalid_keys_are_usage_errors() {
        for (encoding, text) in [(Encoding::default(), &b""[..]), (HEX, b"f"), (BASE64, b"a b")] {
            let failure = parse(encoding, text).unwrap_err();
            assert_eq!(failure.exit, crate::failure::Exit::Usage);
        }
        assert!(parse(HEX, b"zz").unwrap_err().message.contains("hexadecimal"));
    }

    #[test]
    fn lease_ids_round_trip() {
        for (text, id) in [("694d77aa9e38260f", 0x694d_77aa_9e38_260f), ("0x1a", 0x1a)] {
            assert_eq!(parse_lease(text), Ok(LeaseId(id)));
            assert_eq!(parse_lease(&format_lease(LeaseId(id))), Ok(LeaseId(id)));
        }
        for wrong in ["", "0", "0x", "+1", "-1", "lease", "1694d77aa9e38260f"] {
            assert!(parse_lease(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn terminal_control_characters_are_escaped() {
        assert_eq!(printable("plain ü".as_bytes()), "plain ü");
        assert_eq!(printable(b"a\nb\x1b[31m\\\xff"), r"a\nb\x1b[31m\\\xff");
        assert_eq!(printable("\u{9b}".as_bytes()), r"\xc2\x9b");
        assert_eq!(HEX.show(b"\x01"), "01");
        assert_eq!(BASE64.show(b"\x01"), "AQ==");
    }

    #[test]
    fn json_carries_text_as_text_and_bytes_as_base64() {
        let item = KeyValue {
            key: Bytes::from_static(b"k"),
            value: Bytes::from_static(b"\xff"),
            create_revision: Revision(2),
            mod_revision: Revision(u64::MAX),
            version: 3,
            lease: Default::default(),
        };
        let json = serde_json::to_string(&JsonItem { item: &item, key_only: false }).unwrap();
        assert_eq!(
            json,
            concat!(
                r#"{"key":"k","value_b64":"/w==","create_revision":2,"#,
                r#""mod_revision":18446744073709551615,"version":3}"#
            )
        );
        let json = serde_json::to_string(&JsonItem { item: &item, key_only: true }).unwrap();
        assert!(!json.contains("value"));
    }
}
