//! Search for programs, by the rules of a shell.
//!
//! A file that is not executable is passed over. A link is not resolved: the commands of snap and
//! mise are links to one launcher, which chooses the program by the name of the link.

use std::path::{self, Path, PathBuf};

/// Returns the programs among `candidates`, in their order. A candidate without a slash is a name
/// on PATH. The paths are absolute, because programs start in other working directories.
pub fn find_programs(candidates: impl IntoIterator<Item = impl AsRef<Path>>) -> Vec<PathBuf> {
    let mut programs = Vec::new();
    for candidate in candidates {
        if let Ok(found) = which::which_all(candidate.as_ref()) {
            programs.extend(found.filter_map(|program| path::absolute(program).ok()));
        }
    }
    programs
}

/// Returns the first result of [`find_programs`].
pub fn first_program(candidates: impl IntoIterator<Item = impl AsRef<Path>>) -> Option<PathBuf> {
    find_programs(candidates).into_iter().next()
}
