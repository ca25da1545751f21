//! Choice of the consensus core that reads a recording.

use super::files::RecordingFiles;
use super::trace::ReplayTrace;
use super::verdict::{self, ReplayResult};
use crate::failure::Failure;
use kvraft_consensus::raft::Raft;
use kvraft_record::Reader;
use kvraft_simplex::Simplex;

/// Returns true if this program's Simplex has recorded one of the files.
fn is_simplex(files: &RecordingFiles) -> Result<bool, Failure> {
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
pub fn end(files: &RecordingFiles) -> Result<Option<u64>, Failure> {
    if is_simplex(files)? { files.end::<Simplex>() } else { files.end::<Raft>() }
}

/// Replays all files up to the first difference.
pub fn replay_all(
    files: &RecordingFiles,
    trace: &mut ReplayTrace,
) -> Result<ReplayResult, Failure> {
    match is_simplex(files)? {
        true => verdict::replay_all::<Simplex>(files, trace),
        false => verdict::replay_all::<Raft>(files, trace),
    }
}
