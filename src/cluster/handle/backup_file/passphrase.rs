//! The file with the passphrase of an encrypted backup.

use std::path::Path;

use kvraft_supervisor::failure::Failure;
use kvraft_text::limited;

/// Maximum size of a file with a passphrase.
const MAX_PASSPHRASE_BYTES: u64 = 4096;

/// Returns the first line of the file at `path`.
pub fn read_passphrase(path: &Path) -> Result<String, Failure> {
    let unusable = |why: &str| Failure::usage(why).with_context(path.display());
    let text = limited::read_text(path, MAX_PASSPHRASE_BYTES);
    let text = text.map_err(|error| unusable(&error.to_string()))?;
    let line = text.lines().next().filter(|line| !line.trim().is_empty());
    line.map(str::to_owned).ok_or_else(|| unusable("its first line has no passphrase"))
}
