//! The file with the passphrase of an encrypted backup.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use kvraft_text::NotText;

/// Number of bytes that are read of a file with a passphrase.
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
    #[error("the file is too large for a passphrase")]
    TooLarge,
    #[error("{0}")]
    NotText(NotText),
    #[error("its first line has no passphrase")]
    Empty,
}

/// Returns the first line of the file at `path`.
pub fn read_passphrase(path: &Path) -> Result<String, PassphraseError> {
    first_line(path).map_err(|problem| PassphraseError { path: path.to_owned(), problem })
}

fn first_line(path: &Path) -> Result<String, Problem> {
    let mut bytes = Vec::new();
    let length = File::open(path)?.take(MAX_PASSPHRASE_BYTES).read_to_end(&mut bytes)?;
    if length as u64 == MAX_PASSPHRASE_BYTES {
        return Err(Problem::TooLarge);
    }
    let text = kvraft_text::decode(&bytes).map_err(Problem::NotText)?;
    let line = text.lines().next().filter(|line| !line.trim().is_empty());
    line.map(str::to_owned).ok_or(Problem::Empty)
}
