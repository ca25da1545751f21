//! Marker file that keeps a node from starting with an older copy of its log.
//!
//! # The problem
//!
//! 1. Another program puts an older copy in the place of a running log.
//! 2. The node begins to [rewrite](crate::rewrite) the log, and crashes or finds the disk full.
//! 3. The next start accepts the copy, and the node votes without entries that it has acknowledged.
//!
//! Moving the suspect files away first would prevent that, but they may be the only data left.
//!
//! # The rule
//!
//! Before a rewrite, the node creates a file whose name says where the durable log ends. The file
//! is empty, so it needs no block of a full disk. Recovery refuses a log that ends earlier, and
//! otherwise deletes the marker. The original files pass, and so does the rewritten log, whose
//! segment has a later number.

use super::disk::FileName;
use super::format::two_numbers;

const SUFFIX: &str = ".required-end";

/// Position up to which a log was durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogEnd {
    pub sequence: u64,
    pub offset: u64,
}

impl LogEnd {
    pub fn marker_name(self) -> FileName {
        format!("{:020}-{:020}{SUFFIX}", self.sequence, self.offset)
    }

    /// Returns the ends that the markers among `files` require.
    pub fn required_by(files: &[(FileName, u64)]) -> Vec<LogEnd> {
        let numbers = files.iter().filter_map(|(name, _)| two_numbers(name.strip_suffix(SUFFIX)?));
        numbers.map(|(sequence, offset)| LogEnd { sequence, offset }).collect()
    }
}
