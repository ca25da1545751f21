//! Errors that prevent the log from opening or from continuing.

use kvraft_types::{ClusterId, LogIndex, NodeId};

use super::disk::DiskError;

/// Error of the log. All errors are final: the node stops, and an operator must intervene. A full
/// disk is not an error: the log waits for space and reports that in its status.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LogError {
    /// The directory has no log. A node that once had one has lost its data, and must not vote
    /// again under its old id.
    #[error(
        "there is no log here: a new node must be initialised first; a node that had a log has \
         lost it, and must rejoin under a new id"
    )]
    NotInitialised,

    /// A log already exists and is never overwritten.
    #[error("there is already a log here ({file}): it is never overwritten")]
    Exists { file: String },

    /// Data that had been durable is damaged. Nothing was changed.
    #[error("{file} is corrupt at offset {offset}, at or after entry {index}: {what}")]
    Corrupt {
        file: String,
        offset: u64,
        /// First entry that may be affected. All earlier ones were read in full.
        index: LogIndex,
        what: String,
    },

    /// A segment is missing.
    #[error(
        "segment {sequence} of the log is missing ({evidence}): entries from about {index} on are \
         lost"
    )]
    MissingSegment { sequence: u64, index: LogIndex, evidence: String },

    /// The segment belongs to another cluster or node.
    #[error(
        "{file} belongs to node {found_node} of cluster {found_cluster:x}, not to node \
         {expected_node} of cluster {expected_cluster:x}: is this the wrong directory?",
        found_cluster = found_cluster.0,
        expected_cluster = expected_cluster.0
    )]
    Foreign {
        file: String,
        found_cluster: ClusterId,
        found_node: NodeId,
        expected_cluster: ClusterId,
        expected_node: NodeId,
    },

    /// The file was written by another version of kvraft.
    #[error(
        "{file} has format version {found}, but this program reads only version {supported}: \
         use the program that wrote it"
    )]
    UnknownFormat { file: String, found: u32, supported: u32 },

    /// The file has the suffix of a segment or snapshot, but is not part of the log.
    #[error("{file} is not part of this log: {what}; move it away")]
    UnexpectedFile { file: String, what: String },

    /// The log continues from a snapshot that is missing or cannot be read.
    #[error(
        "the log continues from the snapshot of entry {index}, but {file} is missing or \
         unreadable; a node replaces it from its log or from another member, and if neither has \
         the data, you must restore this file or a backup"
    )]
    MissingSnapshot { index: LogIndex, file: String },

    /// The log continues from a snapshot that is damaged.
    #[error(
        "{file} is damaged at offset {offset}: {what}; a node replaces this snapshot of entry \
         {index} from its memory, its log or another member, and if none has the data, you must \
         restore this file or a backup"
    )]
    DamagedSnapshot { index: LogIndex, file: String, offset: u64, what: String },

    /// The log is intact, but the consensus algorithm in use cannot decode its hard state.
    #[error(
        "the hard state in the log ({bytes} bytes) does not belong to the consensus algorithm that \
         this node was started with"
    )]
    ForeignHardState { bytes: usize },

    /// The disk failed permanently, for example in a sync.
    #[error("the disk failed: {0}")]
    Disk(#[from] DiskError),
}
