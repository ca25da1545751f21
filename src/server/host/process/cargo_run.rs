//! The programs beside a kvctl that `cargo run` has started.
//!
//! That command builds only kvctl, so the other programs may be missing or outdated. Beside each
//! program, Cargo lists its sources in a file `NAME.d`, as a rule for make.

use std::path::{Path, PathBuf};
use std::time::SystemTime;
use std::{env, fs};

/// Directory into which Cargo builds kvraft's programs.
pub struct BuildDirectory(PathBuf);

impl BuildDirectory {
    /// Returns `None` unless this process runs under Cargo, from such a directory.
    pub fn of_this_process() -> Option<BuildDirectory> {
        env::var_os("CARGO")?;
        let directory = env::current_exe().ok()?.parent()?.to_owned();
        directory.join("kvctl.d").is_file().then_some(BuildDirectory(directory))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    /// Returns the command that builds all programs into this directory.
    pub fn build_command(&self) -> String {
        match self.0.file_name().and_then(|name| name.to_str()) {
            Some("debug") | None => "cargo build --bins".to_owned(),
            Some("release") => "cargo build --bins --release".to_owned(),
            Some(profile) => format!("cargo build --bins --profile {profile}"),
        }
    }

    /// True if a source of the program changed between its build and that of kvctl.
    pub fn is_older_than_kvctl(&self, name: &str) -> bool {
        let program = self.0.join(name);
        let Some(program_built) = modified(&program) else { return false };
        let Some(kvctl_built) = modified(&self.0.join("kvctl")) else { return false };
        let rule = fs::read_to_string(program.with_extension("d")).unwrap_or_default();
        let mut changes = sources(&rule).into_iter().filter_map(|source| modified(&source));
        changes.any(|changed| program_built < changed && changed <= kvctl_built)
    }
}

fn modified(path: &Path) -> Option<SystemTime> {
    fs::metadata(path).ok()?.modified().ok()
}

/// Returns the paths after the first one in `PROGRAM: SOURCE SOURCE`.
fn sources(rule: &str) -> Vec<PathBuf> {
    // No path contains NUL, so it can stand for an escaped space.
    let rule = rule.trim_end().replace("\\ ", "\0");
    rule.split(' ').skip(1).map(|source| source.replace('\0', " ").into()).collect()
}
