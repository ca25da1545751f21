//! Choice of the consensus core that reads a recording.

use crate::recording::error::ReplayError;
use crate::recording::files::RecordingFiles;
use crate::recording::trace::ReplayTrace;
use crate::recording::verdict::{self, ReplayResult};
use kvraft_consensus::raft::Raft;
use kvraft_replica::record::Reader;
use kvraft_simplex::Simplex;

/// Returns true if this program's Simplex has recorded one of the files.
fn is_simplex(files: &RecordingFiles) -> Result<bool, ReplayError> {
    for path in files.paths.iter().rev() {
        let Some(file) = files.read(path)? else { continue };
        if Reader::<Raft>::open(&file).is_ok() {
            break;
        }
        if Reader::<Simplex>::open(&file).is_ok() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the time of the last readable step, in nanoseconds of Unix time.
pub fn end(files: &RecordingFiles) -> Result<Option<u64>, ReplayError> {
    if is_simplex(files)? { files.end::<Simplex>() } else { files.end::<Raft>() }
}

/// Replays all files up to the first difference.
pub fn replay_all(
    files: &RecordingFiles,
    trace: &mut ReplayTrace,
) -> Result<ReplayResult, ReplayError> {
    if is_simplex(files)? {
        verdict::replay_all::<Simplex>(files, trace)
    } else {
        verdict::replay_all::<Raft>(files, trace)
    }
}
