//! Running of a script from its text.

use crate::stepper::limits::SCRIPT_BYTES;
use crate::stepper::{Run, Script, ScriptError};

use crate::course::catalog;

pub fn too_large() -> String {
    format!("a script has at most {} KiB", SCRIPT_BYTES >> 10)
}

pub fn run_built_in(name: &str) -> Result<Run, String> {
    let text = catalog::text(name).ok_or_else(|| format!("there is no lesson `{name:.40}`"))?;
    run_script(name, text)
}

/// Runs a script. `name` serves as the title if the script has none.
pub fn run_script(name: &str, text: &str) -> Result<Run, String> {
    if text.len() > SCRIPT_BYTES {
        return Err(too_large());
    }
    run_text(name, text).map_err(|error| error.to_string())
}

/// Runs a script of an allowed size. The error keeps its line, for an editor.
pub(super) fn run_text(name: &str, text: &str) -> Result<Run, ScriptError> {
    let text = text.trim_start_matches('\u{feff}');
    // Scripts that are copied from slides or web pages often have no-break spaces.
    let text = text.replace("\r\n", "\n").replace('\r', "\n").replace('\u{a0}', " ");
    Script::parse(&text).run(name)
}
