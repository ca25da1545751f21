//! The analysis of nodes' recordings: `kvctl replay`.
//!
//! [`kvraft_replica::record`] defines one file of a recording, and its replay. This module finds
//! and reads the files of a node, replays them with the core that has recorded them, and combines
//! their results. It also describes the steps around the times that the user names.

mod core_choice;
mod error;
mod files;
mod times;
mod trace;
mod verdict;

use std::path::PathBuf;

pub use error::ReplayError;
use files::RecordingFiles;
pub use times::{RecordingTime, TimeSelection};
use times::{ResolvedTimes, TimeWindow};
pub use trace::{ReplayTrace, TraceLine};
pub use verdict::{End, FirstDivergence, Gap, Missing, NotRecorded, Recorded, ReplayResult};

/// Name of the thread of a replay, in which a panic of the core is a finding and not a crash.
pub const THREAD: &str = "replay";

pub struct Analysis {
    pub result: ReplayResult,
    pub trace: ReplayTrace,
    /// Times that the selection names, in nanoseconds of Unix time.
    pub named_times: Vec<u64>,
}

/// Replays the recording in `directory`, up to the first difference. With `is_verbose`, the trace
/// has every step, and covers the whole recording unless `selection` names a time.
pub fn analyse(
    directory: PathBuf,
    selection: TimeSelection,
    is_verbose: bool,
) -> Result<Analysis, ReplayError> {
    let files = RecordingFiles::of(directory)?;
    let work = move || {
        let end = if selection.names_a_time() { core_choice::end(&files)? } else { None };
        let times = end.map_or_else(ResolvedTimes::default, |end| selection.resolve(end));
        let window = times.window()?.or(is_verbose.then_some(TimeWindow::ALL));
        let mut trace = ReplayTrace::new(window, is_verbose);
        let result = core_choice::replay_all(&files, &mut trace)?;
        Ok(Analysis { result, trace, named_times: times.all() })
    };
    let thread = std::thread::Builder::new().name(THREAD.into()).spawn(work);
    thread.map_err(ReplayError::Thread)?.join().map_err(|_| ReplayError::Panicked)?
}
