//! Entries in words.

use kvraft_consensus::{Entry, Payload};
use kvraft_sim::format;

/// Describes the content of an entry.
pub fn content(entry: &Entry) -> String {
    match &entry.payload {
        Payload::Command(write) => String::from_utf8_lossy(write).into_owned(),
        other => format::payload(other),
    }
}

/// Describes an entry with its index and term.
pub fn describe(entry: &Entry) -> String {
    format!("“{}” (entry {} of term {})", content(entry), entry.index, entry.term)
}
