//! Interface between the log and a disk: submit an operation, later collect its completion.
//!
//! # Why not plain file calls
//!
//! A log that blocks in `fdatasync` also blocks the thread that sends heartbeats. And a test that
//! cuts the power *between* a write and its sync must be able to intervene there. So no other code
//! in [`storage`](super) touches a file. The log submits an [`Operation`] to a [`Disk`], continues
//! with other work, and collects a [`Completion`] when the disk has called its waker. The real disk
//! ([`FileDisk`](super::FileDisk)) performs the operations on a thread of its own. The in-memory
//! disk ([`MemoryDisk`](super::MemoryDisk)) performs them when a test requests it, and loses
//! unsynced data in a simulated crash.
//!
//! # The rules
//!
//! 1. **One queue.** Operations are performed and completed in the order of submission. A sync
//!    therefore covers every write submitted before it.
//! 2. **Nothing is durable until it is synced.** A sync of a file makes its bytes durable, and its
//!    length as far as a write has reached: ZFS may forget space that was only allocated.
//!    [`Operation::SyncDirectory`] makes *names* durable (created, renamed, deleted). A file whose
//!    bytes were synced but whose name was not may be missing after a crash.
//! 3. **An unsynced write may be torn**: any part of it may survive a crash.
//! 4. **A failed sync is final** ([`DiskErrorKind::SyncFailed`]). The kernel reports the loss of
//!    dirty pages once and then forgets them, so a later sync that succeeds proves nothing
//!    ("fsyncgate"). The log stops after a failed sync.
//! 5. **Lack of space** ([`DiskErrorKind::NoSpace`]) has its own error kind, because it is
//!    temporary: the same operation may be submitted again.
//!
//! The queue is bounded. The log keeps only a few operations in flight, far below the bound. A
//! caller that exceeds the bound blocks in [`Disk::submit`].

use std::fmt;
use std::time::Duration;

use bytes::Bytes;

/// Name of a file in the disk's single flat directory.
pub type FileName = String;

/// Operation on a disk. All its files are in one flat directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Lists every file with its length, ordered by name; returns [`Outcome::Files`].
    List,
    /// Creates a file that must not exist, with space for `size` bytes that read as zero. If there
    /// is not enough space, no file is left behind.
    Create { file: FileName, size: u64 },
    /// Extends the file to at least `size` bytes and reserves the space. New bytes read as zero.
    Allocate { file: FileName, size: u64 },
    /// Writes `bytes` at `offset`. With `sync`, makes the whole file durable afterwards.
    Write { file: FileName, offset: u64, bytes: Bytes, sync: bool },
    /// Makes the file's bytes durable (fdatasync).
    Sync { file: FileName },
    /// Makes all earlier creations, renames and deletions durable.
    SyncDirectory,
    /// Renames a file and replaces any file that has the new name.
    Rename { from: FileName, to: FileName },
    /// Deletes a file.
    Delete { file: FileName },
    /// Reads up to `length` bytes at `offset`, fewer only at the end of the file; returns
    /// [`Outcome::Bytes`].
    Read { file: FileName, offset: u64, length: usize },
    /// Finds the first offset from `offset` on that may hold anything but zeros, or the file's
    /// length; returns [`Outcome::Offset`]. Recovery uses it to skip space that was allocated and
    /// never written. A disk that cannot tell returns `offset`.
    FindData { file: FileName, offset: u64 },
}

/// Result of a successful operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// No data.
    Done,
    /// Names and lengths of the files.
    Files(Vec<(FileName, u64)>),
    /// Bytes that were read.
    Bytes(Bytes),
    /// Offset at which data may begin.
    Offset(u64),
}

/// Id of a submitted operation. Later operations have greater ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OperationId(pub u64);

/// Result of a finished operation.
#[derive(Clone, Debug)]
pub struct Completion {
    pub id: OperationId,
    pub result: Result<Outcome, DiskError>,
    pub times: WriteTimings,
}

/// Durations of the two parts of a synced write, if the disk has a clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WriteTimings {
    /// Time until the operating system had the bytes.
    pub write: Option<Duration>,
    /// Time from then until they were durable.
    pub sync: Option<Duration>,
}

/// Disk for the log; see the [module](self) for its rules.
pub trait Disk {
    /// Queues an operation.
    fn submit(&mut self, operation: Operation) -> OperationId;

    /// Returns the next completion, if there is one. Never blocks.
    fn complete(&mut self) -> Option<Completion>;

    /// Performs an operation and blocks until it is done. Meant for start-up, when there is no
    /// other work. Completions of earlier operations can still be collected.
    fn execute(&mut self, operation: Operation) -> Result<Outcome, DiskError>;

    /// Overwrites the marker that says how far the log went, without a sync or a completion. A
    /// disk may skip that, and must do so if its syncs make nothing durable.
    fn record_end(&mut self, _marker: Bytes) {}
}

/// Kind of a disk error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskErrorKind {
    /// The disk or the quota is full. Nothing is lost, and the operation can be retried.
    NoSpace,
    /// A sync failed. Earlier writes may be lost, even if a later sync succeeds. Final.
    SyncFailed,
    /// No file has this name.
    NotFound,
    /// A file with this name already exists.
    Exists,
    /// Any other error. Final.
    Other,
}

/// Failed operation, its file and the reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskError {
    pub kind: DiskErrorKind,
    /// Attempted action, such as `write 4096 bytes at offset 64 of`.
    pub action: String,
    /// File, with its directory if there is one.
    pub file: String,
    /// Message of the operating system.
    pub reason: String,
}

impl fmt::Display for DiskError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "could not {} {}: {}", self.action, self.file, self.reason)
    }
}

impl std::error::Error for DiskError {}

impl Operation {
    /// Returns a write of the last, unused byte of `file`, so that a sync saves its `length`.
    pub(crate) fn reach(file: &str, length: u64, sync: bool) -> Operation {
        let bytes = Bytes::from_static(&[0]);
        Operation::Write { file: file.to_owned(), offset: length - 1, bytes, sync }
    }

    /// Describes the operation in words that the file's name can follow.
    pub fn action(&self) -> String {
        match self {
            Operation::List => "list".into(),
            Operation::Create { size, .. } => format!("create the {size}-byte file"),
            Operation::Allocate { size, .. } => format!("allocate {size} bytes for"),
            Operation::Write { offset, bytes, .. } => {
                format!("write {} bytes at offset {offset} of", bytes.len())
            }
            Operation::Sync { .. } => "sync".into(),
            Operation::SyncDirectory => "sync the directory".into(),
            Operation::Rename { to, .. } => format!("give the name {to} to"),
            Operation::Delete { .. } => "delete".into(),
            Operation::Read { offset, length, .. } => {
                format!("read {length} bytes at offset {offset} of")
            }
            Operation::FindData { offset, .. } => {
                format!("search for data from offset {offset} of")
            }
        }
    }

    /// Returns the file of the operation, or `None` for the directory itself.
    pub fn file(&self) -> Option<&str> {
        match self {
            Operation::List | Operation::SyncDirectory => None,
            Operation::Create { file, .. }
            | Operation::Allocate { file, .. }
            | Operation::Write { file, .. }
            | Operation::Sync { file }
            | Operation::Rename { from: file, .. }
            | Operation::Delete { file }
            | Operation::Read { file, .. }
            | Operation::FindData { file, .. } => Some(file),
        }
    }
}

impl Outcome {
    /// Returns the bytes of a read, and no bytes for any other outcome.
    pub fn into_bytes(self) -> Bytes {
        match self {
            Outcome::Bytes(bytes) => bytes,
            _ => Bytes::new(),
        }
    }
}
