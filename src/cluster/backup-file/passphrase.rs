//! The file with the passphrase of an encrypted backup.

use std::io;
use std::path::{Path, PathBuf};

use kvraft_text::limited;

/// Maximum size of a file with a passphrase.
const MAX_PASSPHRASE_BYTES: u64 = 4096;

#[derive(Debug, thiserror::Error)]
#[error("{}: {problem}", path.display())]
pub struct PassphraseError {
    path: PathBuf,
    problem: Problem,
}

#[derive(Debug, thiserror::Error)]
enum Problem {
    #[error(transparent)]
    Unreadable(#[from] io::Error),
    #[error("its first line has no passphrase")]
    Empty,
}

/// Returns the first line of the file at `path`.
pub fn read_passphrase(path: &Path) -> Result<String, PassphraseError> {
    first_line(path).map_err(|problem| PassphraseError { path: path.to_owned(), problem })
}

fn first_line(path: &Path) -> Result<String, Problem> {
    let text = limited::read_text(path, MAX_PASSPHRASE_BYTES)?;
    let line = text.lines().next().filter(|line| !line.trim().is_empty());
    line.map(str::to_owned).ok_or(Problem::Empty)
}
