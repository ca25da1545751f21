//! On-disk log and snapshots of a node.
//!
//! A Raft node must remember two things across a crash: its term and vote, and every entry that it
//! has acknowledged (paper §5.1, figure 2, "persistent state"). This module stores them on disks
//! that tear writes, fill up, corrupt data and fail.
//!
//! Reading order:
//!
//! 1. [`disk`]: the guarantees that a disk gives, and those that it does not give.
//! 2. [`format`](mod@format): the bytes, every crash case, and the rule that distinguishes a torn
//!    write from corruption.
//! 3. [`log`]: the path of a write. Then `writer`, `recovery` with `segment_reader`, `contents`
//!    and `metadata` (the index), `tail` and `entry_reader`.
//! 4. [`snapshot_format`], `snapshots`, `snapshot_receiver`, and `background`, which explains why
//!    snapshots do not delay writes.
//!
//! [`FileDisk`] is the real disk. [`MemoryDisk`] is the one for tests; it loses unsynced data in a
//! simulated crash.
//!
//! A damaged log is refused. If it is known which entries are damaged, the damage is localised
//! instead (`damage`) and repaired with the help of peers (`repair`). Otherwise the log has
//! [lost its end](lost_end). A damaged snapshot is replaced ([`snapshot_repair`]). What a repair
//! gives up is [set aside](set_aside), and a [`salvage`] can still use it. If another program
//! deletes or changes the files of a running log, the disk [notices](file_disk::watch) it, and the
//! log is [written again](mod@rewrite).
//!
//! Other modules decide *when* to truncate or compact the log (the core), and fetch damaged entries
//! from peers (the replica).

mod api;
mod background;
pub mod codec;
mod contents;
mod creation;
mod damage;
pub mod disk;
mod entry_reader;
mod error;
pub mod file_disk;
pub mod format;
pub mod inspect;
mod io_chain;
pub mod log;
pub mod lost_end;
pub mod memory_disk;
mod metadata;
mod recent_entries;
mod records;
mod recovery;
mod repair;
mod replay;
pub mod required_end;
pub mod rewrite;
pub mod salvage;
mod segment_discovery;
mod segment_reader;
mod segments;
pub mod set_aside;
mod snapshot_discovery;
mod snapshot_file;
pub mod snapshot_format;
mod snapshot_receiver;
pub mod snapshot_repair;
mod snapshots;
mod startup;
mod tail;
mod torn_tail;
mod whole_segment;
mod writer;

#[cfg(test)]
mod tests;

pub use api::{DamagedEntry, LogEvent, LogOptions, LogStatus, Recovered, TornTail};
pub use disk::{
    Completion, Disk, DiskError, DiskErrorKind, FileName, Operation, OperationId, Outcome,
    WriteTimings,
};
pub use error::LogError;
pub use file_disk::{DiskFaultInjector, FileDisk, ReadOnlyDisk};
pub use format::{Identity, record_len};
pub use kvraft_config::{DiskFaultPolicy, InvalidDiskFault};
pub use log::SegmentLog;
pub use memory_disk::{Crash, MemoryDisk};
pub use repair::{cut_after, next_known_term, possible_terms};
