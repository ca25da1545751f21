//! Entries in words.

use bytes::Bytes;
use kvraft_core_api::printer::Printer;
use kvraft_core_api::{Entry, Payload};

use crate::stepper::signed_write;

/// Describes the content of an entry.
pub fn content(entry: &Entry) -> String {
    match &entry.payload {
        Payload::Command(command) => write_text(command),
        other => Printer::CORE.payload(other),
    }
}

/// Describes a client's write, without its signature.
pub fn write_text(command: &Bytes) -> String {
    let (write, _) = signed_write::open(command);
    Printer::CORE.payload(&Payload::Command(write))
}

/// Describes an entry with its index and term.
pub fn describe(entry: &Entry) -> String {
    format!("“{}” (entry {} of term {})", content(entry), entry.index, entry.term)
}
