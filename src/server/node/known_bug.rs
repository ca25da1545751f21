//! Activates a known bug in a running node, to test whether the checkers detect it.
//!
//! This code is compiled only with `--features museum`, and no release contains it. An environment
//! variable names the bug, and a supervisor passes it on to its nodes: `KVRAFT_BUG=ack-before-disk
//! kvctl cluster up`.

use kvraft_types::known_bugs::{EnabledBug, KnownBug};

/// Environment variable that names the bug.
pub const VARIABLE: &str = "KVRAFT_BUG";

/// Returns the bug that the environment names, or no bugs.
///
/// # Errors
/// Fails if there is no bug of that name.
pub fn from_environment() -> Result<EnabledBug, String> {
    let Some(name) = std::env::var_os(VARIABLE) else { return Ok(EnabledBug::none()) };
    let name = name.to_string_lossy();
    let Some(bug) = KnownBug::named(&name) else {
        return Err(format!("`{name}` is not a known bug; `kvctl sim --help` lists them"));
    };
    tracing::warn!("the known bug `{name}` is deliberately enabled on this node");
    Ok(EnabledBug::with(bug))
}
