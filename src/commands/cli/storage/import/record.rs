//! Records, as the readers of all formats produce them, and the words for them in messages.

use std::fmt;

use bytes::Bytes;

use crate::keys::key_encoding::printable;
use kvraft_types::LeaseId;
use kvraft_types::limits::LARGEST_REQUEST_BYTES;

/// Maximum length of a record's text. JSON needs up to six bytes for each byte of the largest
/// request that `max_request_bytes` can allow. The rest is for the layout.
pub const MAX_TEXT_BYTES: u64 = 6 * LARGEST_REQUEST_BYTES as u64 + (4 << 20);

/// Maximum number of bytes that a message quotes from the input.
const MAX_QUOTED: usize = 60;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    pub place: Place,
    pub key: Bytes,
    pub value: Bytes,
    /// ID of the lease in the source, and its time to live in seconds.
    pub lease: Option<(LeaseId, u64)>,
}

impl Record {
    /// Creates a record, which gets its place when it is collected.
    pub fn new(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Record {
        Record { key: key.into(), value: value.into(), ..Record::default() }
    }

    pub fn size(&self) -> usize {
        self.key.len() + self.value.len()
    }
}

/// Position in the input, counted from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    Line(u64),
    /// A JSON document may have all its records in one line.
    Record(u64),
}

impl Default for Place {
    fn default() -> Place {
        Place::Line(0)
    }
}

impl Place {
    pub fn number(self) -> u64 {
        match self {
            Place::Line(number) | Place::Record(number) => number,
        }
    }

    pub fn unit(self) -> &'static str {
        match self {
            Place::Line(_) => "line",
            Place::Record(_) => "record",
        }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.unit(), self.number())
    }
}

/// Returns the beginning of a part of the input, for a message.
pub fn quoted(text: impl AsRef<[u8]>) -> String {
    let text = text.as_ref();
    let omission = if text.len() > MAX_QUOTED { "…" } else { "" };
    format!("`{}{omission}`", printable(&text[..text.len().min(MAX_QUOTED)]))
}

pub fn count(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}
