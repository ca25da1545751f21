//! `[storage]` of `cluster.toml`: limits of every node's disk and memory use.

use serde::{Deserialize, Serialize};

use crate::quota::Quota;
use crate::retention::Retention;
use kvraft_text::impl_words;
use kvraft_types::limits::Limits;

/// Default of [`Storage::keep_bytes`].
pub(super) const KEEP_BYTES: u64 = 64 << 20;

/// The section `[storage]`. It applies to every node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Storage {
    pub segment_bytes: u64,
    /// Approximate number of log bytes between two snapshots. With Raft, a larger state raises it.
    pub snapshot_log_bytes: u64,
    /// Maximum number of entries kept from before a snapshot, for followers that are behind.
    pub keep_entries: u64,
    /// Maximum size of these entries on disk. A large snapshot raises it. The log shrinks by whole
    /// segments.
    pub keep_bytes: u64,
    /// Amount of key history to keep: a number of revisions, a time, both, or all.
    pub history: Retention,
    /// Maximum amount of stored data: a size, or `off`.
    pub quota: Quota,
}

impl Default for Storage {
    fn default() -> Storage {
        Storage {
            segment_bytes: Limits::DEFAULT.segment_bytes as u64,
            snapshot_log_bytes: Limits::DEFAULT.snapshot_log_bytes as u64,
            keep_entries: 10_000_000,
            keep_bytes: KEEP_BYTES,
            history: Retention::default(),
            quota: Quota::default(),
        }
    }
}

/// Point at which a write counts as durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Durability {
    /// After fdatasync returns. Only this mode keeps kvraft's guarantees.
    #[default]
    Fsync,
    /// Like `fsync`, but unsynced bytes are held back from the kernel. Killing the process loses
    /// them as a power cut would. For durability tests.
    FsyncDropUnsynced,
    /// Never synced: acknowledged writes are lost if the machine loses power. For comparison only.
    None,
}

impl_words!(Durability: Fsync = "fsync", FsyncDropUnsynced = "fsync-drop-unsynced", None = "none");
