//! Reading and running of a built-in script or a file.

use std::fs::File;
use std::io::Read;
use std::path::PathBuf;
use std::thread;

use kvraft_stepper::limits::SCRIPT_BYTES;
use kvraft_stepper::{Run, Script};

use crate::catalog;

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
            Source::BuiltIn(name) => {
                let text = catalog::text(name).ok_or(format!("there is no lesson `{name}`"))?;
                run_script(name, text.as_bytes())
            }
            Source::File(path) => {
                let mut bytes = Vec::new();
                File::open(path)
                    .and_then(|file| file.take(SCRIPT_BYTES as u64 + 1).read_to_end(&mut bytes))
                    .map_err(|error| format!("cannot read {}: {error}", path.display()))?;
                let name = path.file_stem().unwrap_or_default().to_string_lossy();
                run_script(&name, &bytes).map_err(|why| format!("{}: {why}", path.display()))
            }
        }
    }
}

pub fn too_large() -> String {
    format!("a script has at most {} KiB", SCRIPT_BYTES >> 10)
}

/// Runs the bytes of a script's file.
pub fn run_script(name: &str, bytes: &[u8]) -> Result<Run, String> {
    if bytes.len() > SCRIPT_BYTES {
        return Err(too_large());
    }
    let text = kvraft_text::decode(bytes).map_err(|error| error.to_string())?;
    // Scripts that are copied from slides or web pages often have no-break spaces.
    let text = text.replace("\r\n", "\n").replace('\r', "\n").replace('\u{a0}', " ");
    on_stepper_thread(|| Script::parse(&text).run(name).map_err(|error| error.to_string()))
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
