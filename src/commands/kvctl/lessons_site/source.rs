//! Reading and running of a built-in script or a file.

use std::path::PathBuf;
use std::thread;

use kvraft_learn::course::{run_built_in, run_script};
use kvraft_learn::stepper::Run;
use kvraft_learn::stepper::limits::SCRIPT_BYTES;
use kvraft_text::limited;

/// Name of the threads that run scripts. A core without one of its rules may fail an assertion
/// there, which the run reports as a violation.
pub const STEPPER_THREAD: &str = "stepper";

#[derive(Clone)]
pub enum Source {
    BuiltIn(String),
    /// The file is read again for each run, so that a reload of the page shows a teacher's edits.
    File(PathBuf),
}

impl Source {
    pub fn run(&self) -> Result<Run, String> {
        match self {
            Source::BuiltIn(name) => on_stepper_thread(|| run_built_in(name)),
            Source::File(path) => {
                let text = limited::read_text(path, SCRIPT_BYTES as u64)
                    .map_err(|error| format!("cannot read {}: {error}", path.display()))?;
                let name = path.file_stem().unwrap_or_default().to_string_lossy();
                on_stepper_thread(|| run_script(&name, &text))
                    .map_err(|why| format!("{}: {why}", path.display()))
            }
        }
    }
}

pub fn on_stepper_thread<T: Send>(
    work: impl FnOnce() -> Result<T, String> + Send,
) -> Result<T, String> {
    thread::scope(|scope| {
        let thread = thread::Builder::new().name(STEPPER_THREAD.into()).spawn_scoped(scope, work);
        let thread = thread.map_err(|error| format!("cannot start a thread: {error}"))?;
        thread.join().map_err(|_| "the interpreter failed; please report this script")?
    })
}
