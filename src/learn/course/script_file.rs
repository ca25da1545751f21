//! Running of a script from the bytes of its file.

use kvraft_stepper::limits::SCRIPT_BYTES;
use kvraft_stepper::{Run, Script};

use crate::catalog;

pub fn too_large() -> String {
    format!("a script has at most {} KiB", SCRIPT_BYTES >> 10)
}

pub fn run_built_in(name: &str) -> Result<Run, String> {
    let text = catalog::text(name).ok_or_else(|| format!("there is no lesson `{name:.40}`"))?;
    run_script(name, text.as_bytes())
}

/// Runs the bytes of a script's file. `name` serves as the title if the script has none.
pub fn run_script(name: &str, bytes: &[u8]) -> Result<Run, String> {
    if bytes.len() > SCRIPT_BYTES {
        return Err(too_large());
    }
    let text = kvraft_text::decode(bytes).map_err(|error| error.to_string())?;
    // Scripts that are copied from slides or web pages often have no-break spaces.
    let text = text.replace("\r\n", "\n").replace('\r', "\n").replace('\u{a0}', " ");
    Script::parse(&text).run(name).map_err(|error| error.to_string())
}
