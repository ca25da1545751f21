//! The commit and the profile from which the running program was built.
//!
//! Each program passes them in when it starts. As constants of this crate, they would make every
//! commit recompile it and all crates above it.

use std::sync::{LazyLock, OnceLock};

use super::VERSION;

struct Build {
    profile: &'static str,
    commit: &'static str,
}

static BUILD: OnceLock<Build> = OnceLock::new();

/// Records the build. A program calls this first; later calls have no effect.
pub fn init(profile: &'static str, commit: &'static str) {
    BUILD.get_or_init(|| Build { profile, commit });
}

/// Returns `quick` or `full`, or `unknown` in a program that only uses the library.
pub fn profile() -> &'static str {
    BUILD.get().map_or("unknown", |build| build.profile)
}

/// Returns the commit, or `unknown` unless `make` built the program or `KVRAFT_COMMIT` was set.
pub fn commit() -> &'static str {
    BUILD.get().map_or("unknown", |build| build.commit)
}

/// Returns the version that a node reports. It marks the quick build, so that measurements of such
/// nodes are not mistaken for those of the full build.
pub fn node_version() -> &'static str {
    if profile() == "quick" { concat!(env!("CARGO_PKG_VERSION"), "+quick") } else { VERSION }
}

/// Returns the text of `--version`.
pub fn long_version() -> &'static str {
    static TEXT: LazyLock<String> =
        LazyLock::new(|| format!("{VERSION} ({} build, commit {})", profile(), commit()));
    &TEXT
}
