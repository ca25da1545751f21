//! Records, as the readers of all formats produce them.

use std::fmt;

use bytes::Bytes;

use kvraft_types::LeaseId;

/// Maximum length of a record's text in bytes. A record may have 1.5 MiB, and JSON may need six
/// bytes for each.
pub const MAX_RECORD_BYTES: u64 = 12 << 20;

/// Record to import.
#[derive(Debug, PartialEq, Eq)]
pub struct ImportRecord {
    pub key: Bytes,
    pub value: Bytes,
    /// Lease of the record and its remaining seconds.
    pub lease: Option<(LeaseId, u64)>,
}

impl ImportRecord {
    pub fn without_lease(key: Bytes, value: Bytes) -> Result<ImportRecord, String> {
        if key.is_empty() {
            return Err("the key is empty".to_owned());
        }
        Ok(ImportRecord { key, value, lease: None })
    }
}

/// Position in the input, counted from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    Line(u64),
    /// A JSON document or another tool's export may have all its records in one line.
    Record(u64),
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

/// One step of a reader.
#[derive(Debug, PartialEq, Eq)]
pub enum Item {
    /// How the input is read, in words. It precedes the first record.
    Reading(String),
    Record(Place, ImportRecord),
    Blank(Place),
    /// The text is no record, for this reason. The reader can continue after it.
    Bad(Place, String),
    /// Like `Bad`, but the cause is probably the encoding of the whole input.
    NotText(Place, String),
    /// Something that the user should know about the whole input.
    Warning(String),
}

impl Item {
    pub fn new(place: Place, record: Result<ImportRecord, String>) -> Item {
        match record {
            Ok(record) => Item::Record(place, record),
            Err(why) => Item::Bad(place, why),
        }
    }
}

/// Receiver of a reader's items. It fails when the import has ended.
pub type Sink<'a> = &'a mut dyn FnMut(Item) -> std::io::Result<()>;
