//! Choice of the consensus core that reads a recording.

use super::files::RecordingFiles;
use super::trace::ReplayTrace;
use super::verdict::{self, ReplayResult};
use crate::failure::Failure;
use kvraft_consensus::raft::Raft;

/// Returns the time of the last readable step, in nanoseconds of Unix time.
pub fn end(files: &RecordingFiles) -> Result<Option<u64>, Failure> {
    files.end::<Raft>()
}

/// Replays all files up to the first difference.
pub fn replay_all(
    files: &RecordingFiles,
    trace: &mut ReplayTrace,
) -> Result<ReplayResult, Failure> {
    verdict::replay_all::<Raft>(files, trace)
}
