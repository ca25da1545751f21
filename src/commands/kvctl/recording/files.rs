//! Files of a recording, which a node may write while they are read.

use std::io;
use std::path::{Path, PathBuf};

use crate::recording::error::ReplayError;
use kvraft_core_api::Consensus;
use kvraft_host::node_files::ring;
use kvraft_host::node_files::spool::{self, Part, UnwrittenParts};
use kvraft_replica::record::{MAX_FILE, Reader, Record, State, Unreadable, block};
use kvraft_text::limited;

/// Files that existed when the directory was read, oldest first.
pub struct RecordingFiles {
    directory: PathBuf,
    pub paths: Vec<PathBuf>,
}

impl RecordingFiles {
    pub fn of(directory: PathBuf) -> Result<RecordingFiles, ReplayError> {
        let files = ring::files(&directory).map_err(|error| cannot_read(&directory, error))?;
        let paths = files.into_iter().map(|(_, path)| path).collect();
        Ok(RecordingFiles { directory, paths })
    }

    /// Returns the time of the last readable step, in nanoseconds of Unix time.
    pub fn end<C: Consensus>(&self) -> Result<Option<u64>, ReplayError> {
        for path in self.paths.iter().rev() {
            let Some(file) = self.read(path)? else { continue };
            let Ok((_, records)) = Reader::<C>::open(&file) else { continue };
            let (mut noted, mut end): (Option<State>, _) = (None, None);
            for record in records.map_while(Result::ok) {
                match record {
                    Record::Checkpoint { state, .. }
                    | Record::State(state)
                    | Record::End(state) => {
                        noted = Some(state);
                    }
                    Record::Step { now, .. } => end = noted.map(|state| state.unix_at(now)),
                    Record::Effects { .. } => {}
                }
            }
            if end.is_some() {
                return Ok(end);
            }
        }
        Ok(None)
    }

    /// Reads a whole file and appends the steps that its node had no time to write. Returns `None`
    /// if the node has deleted the file.
    pub fn read(&self, path: &Path) -> Result<Option<Vec<u8>>, ReplayError> {
        let Some(mut bytes) = read(path)? else { return Ok(None) };
        // Only the last file of a process can be incomplete. That is the newest file, and also the
        // one before it if a process was killed and restarted.
        if !self.paths.iter().rev().take(2).any(|last| last == path) {
            return Ok(Some(bytes));
        }
        // If a running node has meanwhile marked more than was read of the file, use the file as it
        // was read.
        let left = spool::unwritten_parts(&self.directory);
        for UnwrittenParts { mark, parts } in
            left.map_err(|error| cannot_read(&self.directory, error))?
        {
            let length = mark.filter(|mark| Some(mark.file) == ring::number(path));
            let length = length.and_then(|mark| usize::try_from(mark.length).ok());
            let Some(length) = length.filter(|length| *length <= bytes.len()) else { continue };
            bytes.truncate(length);
            for part in &parts {
                // The following parts belong to a file that was never created.
                let Part::Records(records) = part else { break };
                bytes.extend_from_slice(&block(records));
                bytes.extend_from_slice(records);
            }
        }
        Ok(Some(bytes))
    }

    /// Creates the error for a recording without anything to replay. `last` is an unreadable
    /// file, if there is one, and the reason.
    pub fn nothing_to_replay(&self, last: Option<(PathBuf, Unreadable)>) -> ReplayError {
        match last {
            Some((path, why)) => ReplayError::Unreadable { path, why },
            None => ReplayError::NoRecording { directory: self.directory.clone() },
        }
    }
}

/// Reads a whole file, if it exists.
fn read(path: &Path) -> Result<Option<Vec<u8>>, ReplayError> {
    match limited::read_file(path, MAX_FILE) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(cannot_read(path, error)),
    }
}

fn cannot_read(path: &Path, error: io::Error) -> ReplayError {
    ReplayError::Read { path: path.to_owned(), error }
}
