//! Temporary `KVRAFT_HOME`.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Deref;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

use super::caller::Caller;
use super::test_directory::{TestDirectory, plain_directory};
use super::{programs, timings};

/// Directory of the programs that a test puts first on `PATH`.
const TOOLS: &str = ".tools";

/// Home directory for clusters, in which its [`Caller`] runs kvctl. Dropping it stops them all.
pub struct Home {
    directory: TestDirectory,
    pub(super) caller: Caller,
}

impl Home {
    pub fn new() -> Home {
        Home::within(plain_directory())
    }

    /// Creates a home that a slow disk cannot affect, if the system has a place for that.
    pub fn in_memory() -> Home {
        Home::within(TempDir::new_in("/dev/shm").unwrap_or_else(|_| plain_directory()))
    }

    pub fn within(directory: TempDir) -> Home {
        let caller = Caller::default()
            .with_variable("KVRAFT_HOME", directory.path())
            .with_variable("KVRAFT_DEFAULTS", timings::as_defaults())
            .with_variable("KVRAFT_CLIENT_THREADS", client_threads())
            .with_variable("PATH", programs::search_path(&directory.path().join(TOOLS)))
            .with_variable("no_proxy", "*");
        Home { directory: directory.into(), caller }
    }

    pub fn path(&self) -> &Path {
        self.directory.path()
    }

    /// Returns a path below the home, as an argument of a command.
    pub fn file(&self, name: &str) -> String {
        self.path().join(name).display().to_string()
    }

    /// Puts a shell script first on the `PATH` of all commands.
    pub fn add_tool(&self, name: &str, code: &str) {
        let path = self.path().join(TOOLS).join(name);
        programs::write_executable(&path, &format!("#!/bin/sh\n{code}\n"));
    }

    /// Returns a command that runs shell code in a network of its own. All its processes end with
    /// it.
    pub fn in_namespace(&self, code: &str) -> Command {
        let options = "--map-root-user --net --pid --fork --kill-child --mount-proc";
        let mut command = self.tool("unshare", options);
        command.args(["sh", "-ec", &format!("ip link set lo up\n{code}"), "sh"]);
        command
    }
}

/// Returns `CLIENT_THREADS`, or else none, one or several, depending on the test's name.
fn client_threads() -> String {
    std::env::var("CLIENT_THREADS").unwrap_or_else(|_| {
        let mut hasher = DefaultHasher::new();
        // cargo-nextest passes the name as an argument, and `cargo test` gives it to the thread.
        std::env::args().skip(1).for_each(|argument| argument.hash(&mut hasher));
        std::thread::current().name().hash(&mut hasher);
        ["0", "1", "3"][hasher.finish() as usize % 3].to_owned()
    })
}

impl Deref for Home {
    type Target = Caller;

    fn deref(&self) -> &Caller {
        &self.caller
    }
}

impl Drop for Home {
    fn drop(&mut self) {
        let owner = Caller::default().with_variable("KVRAFT_HOME", self.path());
        for name in owner.run("cluster list -o name").out.lines() {
            owner.run(&format!("--name {name} cluster down --purge --yes --grace 10ms"));
        }
    }
}
