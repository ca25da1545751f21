//! Contents of a recording's file; see the [module](super).

use serde::{Deserialize, Serialize};

use kvraft_types::{ClusterId, Instant, NodeId};

/// First bytes of every file.
pub(super) const MAGIC: [u8; 8] = *b"kvrafrec";

/// Version of the format.
pub const FORMAT: u32 = 1;

/// Maximum size of a file in bytes. A file of the ring ends a few megabytes after its checkpoint,
/// whose size is bounded by the core's caches.
pub const MAX_FILE: u64 = 256 << 20;

/// Length of a block's header (length and checksum) in bytes.
pub(super) const BLOCK_HEAD: usize = 8;

/// Header of a file: the node and the run that it belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    pub cluster: ClusterId,
    pub node: NodeId,
    /// Build of the node's program, for people.
    pub build: String,
    /// Digest of the source of the node's core.
    pub core: String,
    /// Start of the node's run in nanoseconds of Unix time, which identifies the run.
    pub life: u64,
    /// Number of steps in this run before this file.
    pub first_step: u64,
}

/// Recorded item. It is written from borrowed parts and read as owned ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Record<Input, Core> {
    /// Whole core, at the beginning of each file.
    Checkpoint { state: State, core: Core },
    /// Input of the core.
    Step { now: Instant, input: Input },
    /// Digest of the effects of that input.
    Effects { digest: u64 },
    /// State of the core, so that a replay can verify a file that is still being written.
    State(State),
    /// Regular end of the file: the next one continues from here, or the node was stopped.
    End(State),
}

/// Digest of the core's state, and its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    pub digest: u64,
    /// Time on the node's own clock.
    pub now: Instant,
    /// Time on the machine's clock, in nanoseconds of Unix time.
    pub unix: u64,
}

impl State {
    /// Converts a later time on the node's clock to nanoseconds of Unix time.
    pub fn unix_at(&self, now: Instant) -> u64 {
        self.unix.saturating_add(now.since(self.now).as_nanos() as u64)
    }
}

/// Returns the first bytes of a file.
pub fn begin_file(header: &Header) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    bytes.extend_from_slice(&FORMAT.to_le_bytes());
    let header = to_bytes(header, Vec::new());
    bytes.extend_from_slice(&block(&header));
    bytes.extend_from_slice(&header);
    bytes
}

/// Returns the header of a block of `bytes`, which must contain whole records.
pub fn block(bytes: &[u8]) -> [u8; BLOCK_HEAD] {
    let length = u32::try_from(bytes.len()).expect("a block ends before it reaches 4 GiB");
    let mut head = [0; BLOCK_HEAD];
    head[..4].copy_from_slice(&length.to_le_bytes());
    head[4..].copy_from_slice(&crc32c::crc32c(bytes).to_le_bytes());
    head
}

/// Appends a record to `to`.
pub fn write_record<I: Serialize, C: Serialize>(record: &Record<I, C>, to: &mut Vec<u8>) {
    *to = to_bytes(record, std::mem::take(to));
}

fn to_bytes<T: Serialize>(value: &T, to: Vec<u8>) -> Vec<u8> {
    postcard::to_extend(value, to).expect("encoding known lengths into memory cannot fail")
}
