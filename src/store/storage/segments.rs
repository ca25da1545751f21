//! In-memory description of the segments of a running log.

/// File of a segment.
#[derive(Clone, Debug)]
pub struct SegmentFile {
    pub name: String,
    /// Length of the file in bytes.
    pub length: u64,
    /// Offset at which the groups end; zero for the segment that is being written.
    pub end: u64,
}

/// Segment that is being written.
#[derive(Default)]
pub struct ActiveSegment {
    pub sequence: u64,
    pub name: String,
    /// Offset of the next group.
    pub offset: u64,
    /// Offset up to which the groups are synced.
    pub durable_to: u64,
    /// Length of the file in bytes.
    pub capacity: u64,
    /// Offset up to which zeros have been written.
    pub zeroed_to: u64,
}
