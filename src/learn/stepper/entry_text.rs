//! Entries in words.

use kvraft_consensus::Entry;
use kvraft_printer::Printer;

/// Describes the content of an entry.
pub fn content(entry: &Entry) -> String {
    Printer::CORE.payload(&entry.payload)
}

/// Describes an entry with its index and term.
pub fn describe(entry: &Entry) -> String {
    format!("“{}” (entry {} of term {})", content(entry), entry.index, entry.term)
}
