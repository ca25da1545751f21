//! Options, recovery results, events and status of the log.

use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;

use kvraft_core_api::{Configuration, Entry, SnapshotChunk, SnapshotMetadata};
use kvraft_types::known_bugs::EnabledBug;
use kvraft_types::{LogIndex, NodeId, Term, WriteId};

/// Options of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogOptions {
    /// Usual size of a segment in bytes. A segment is larger if writes are large.
    pub segment_bytes: u64,
    /// Size from which on a group accepts no further writes, in bytes.
    pub max_group_bytes: u64,
    /// Number of zeros written ahead of the groups, in bytes.
    pub zero_ahead_bytes: u64,
    /// Number of bytes of log for each entry of the in-memory index.
    pub index_spacing_bytes: u64,
    /// Idle time after which the log proves its last group durable.
    pub idle_mark_after: Duration,
    /// Bugs to reintroduce, for the simulator only. See
    /// [`kvraft_types::known_bugs`].
    pub bugs: EnabledBug,
}

impl Default for LogOptions {
    fn default() -> LogOptions {
        LogOptions {
            segment_bytes: 64 << 20,
            max_group_bytes: 4 << 20,
            zero_ahead_bytes: 1 << 20,
            index_spacing_bytes: 64 << 10,
            idle_mark_after: Duration::from_millis(100),
            bugs: EnabledBug::none(),
        }
    }
}

/// State that recovery has found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovered {
    /// Last hard state written; empty if there is none.
    pub hard_state: Bytes,
    /// Newest snapshot mark, whose file exists; with zeros and no voters if there is no snapshot.
    pub snapshot: SnapshotMetadata,
    /// Index and term of the entry before `term_runs`: the snapshot's last entry or, if the log
    /// still has entries that the snapshot covers, the first of them. Both are zero if the log
    /// begins with entry 1.
    pub log_start: (LogIndex, Term),
    /// Every configuration entry after the snapshot, in order.
    pub configurations: Vec<(LogIndex, Configuration)>,
    /// First index and term of each run of entries with the same term, after `log_start`.
    pub term_runs: Vec<(LogIndex, Term)>,
    /// Index of the last entry, or of the snapshot if the log has no entry.
    pub last_index: LogIndex,
    /// Torn tail that was cut, if there was one.
    pub tear: Option<TornTail>,
}

/// Entry that the log has but that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct DamagedEntry {
    pub index: LogIndex,
    /// Term of the entry, if the records around it determine it.
    pub term: Option<Term>,
    pub file: String,
    /// Offset at which the damage begins.
    pub offset: u64,
}

/// Torn tail of the log after a crash: a group that was never durable, hence never acknowledged,
/// and has been cut.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TornTail {
    pub file: String,
    /// Offset at which the group began.
    pub offset: u64,
    /// Number of bytes from there to the last one that was not zero.
    pub bytes: u64,
    /// First entry that the cut may have affected.
    pub index: LogIndex,
}

impl std::fmt::Display for TornTail {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{} was torn by a crash: {} bytes at offset {} (entry {} or later) were never durable \
             and have been truncated",
            self.file, self.bytes, self.offset, self.index
        )
    }
}

/// Event reported by the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogEvent {
    /// The write with this sequence number and all earlier ones are durable.
    Durable(WriteId),
    /// Answer to a read: consecutive entries from `from` on, at least one.
    Read { from: LogIndex, entries: Vec<Entry> },
    /// The log does not have entry `from`.
    ReadFailed { from: LogIndex },
    /// A part of the snapshot being taken was written, and the next one may follow.
    SnapshotPartWritten,
    /// The snapshot taken here is durable under its name.
    SnapshotSaved { index: LogIndex },
    /// The snapshot being taken failed, and its file was deleted.
    SnapshotFailed { index: LogIndex, why: String },
    /// Number of bytes that have arrived of the snapshot being received.
    SnapshotWritten { index: LogIndex, bytes: u64 },
    /// A received snapshot was verified and is durable under its name.
    SnapshotReceived { snapshot: SnapshotMetadata },
    /// A received snapshot was invalid or there was no space, and its file was deleted.
    SnapshotRejected { index: LogIndex, why: String, lacked_space: bool },
    /// Chunk of a snapshot file for peer `to`, or `None` if the snapshot is missing or cannot be
    /// read.
    SnapshotBytes { to: NodeId, index: LogIndex, offset: u64, chunk: Option<SnapshotChunk> },
    /// Verified part of a snapshot, and the position of the next one, which is `None` after the
    /// last. `part` is `None` if the snapshot is damaged or missing.
    SnapshotPart { index: LogIndex, at: u64, part: Option<Bytes>, next: Option<u64> },
}

/// Status of the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogStatus {
    /// First entry that the log still has.
    pub first_index: LogIndex,
    /// Last entry appended, durable or not.
    pub last_index: LogIndex,
    /// Number of segments, without the one being prepared.
    pub segments: u64,
    /// Size of all segment files in bytes, including the one being prepared.
    pub disk_bytes: u64,
    /// Number of bytes appended but not durable yet.
    pub pending_bytes: u64,
    /// True if the disk had no space at the last attempt; see [`room`](super::SegmentLog::room).
    pub full: bool,
    /// Error message of the disk at that attempt.
    pub full_reason: Option<String>,
    /// Number of groups made durable since the start, without idle marks.
    pub groups: u64,
    /// Size of the groups made durable since the start, in bytes.
    pub group_bytes: u64,
    /// Number of writes (`Persist`s) made durable since the start.
    pub persists: u64,
    /// Number of syncs since the start.
    pub syncs: u64,
    /// Last entry covered by the newest durable snapshot mark.
    pub snapshot_index: LogIndex,
    /// Size of the log after that entry in bytes, to about [`LogOptions::index_spacing_bytes`].
    pub bytes_since_snapshot: u64,
    /// Size of the snapshot files in bytes.
    pub snapshot_bytes: u64,
    /// Size of the segments deleted since the start because a snapshot covers them, in bytes.
    pub compacted_bytes: u64,
}
