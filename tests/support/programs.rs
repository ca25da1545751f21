//! The programs that tests run.

use std::env;
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

pub const KVCTL: &str = env!("CARGO_BIN_EXE_kvctl");
pub const KVNODE: &str = env!("CARGO_BIN_EXE_kvnode");

/// Returns another project's program. A variable such as `ETCDCTL` may give its path.
pub fn tool(name: &str) -> String {
    env::var(name.to_uppercase()).unwrap_or_else(|_| name.to_owned())
}

/// Returns the etcd of a series such as `3.6`. That of 3.4 is the system's.
pub fn etcd_of(series: &str) -> String {
    let variable = format!("ETCD_{}", series.replace('.', "_"));
    env::var(variable).unwrap_or_else(|_| tool("etcd"))
}

/// Returns the etcd of the tests that need no particular series.
pub fn etcd() -> String {
    etcd_of(env::var("ETCD_SERIES").as_deref().unwrap_or("3.7"))
}

/// Returns a command of etcd's own client.
pub fn etcdctl(endpoints: &str) -> Command {
    let mut command = Command::new(tool("etcdctl"));
    command.args(["--endpoints", endpoints]).stdin(Stdio::null());
    command
}

/// Returns a `PATH` that begins with `first`, and then has the programs under test.
pub fn search_path(first: &Path) -> OsString {
    let programs = [KVCTL.to_owned(), tool("etcdctl")].map(PathBuf::from);
    let own = programs.iter().filter(|it| it.is_absolute()).filter_map(|it| it.parent());
    // `PATH` cannot hold a directory with a colon, which tests of quoting use.
    let first = Some(first).filter(|path| !path.to_string_lossy().contains(':'));
    let own = first.into_iter().chain(own).map(Path::to_owned);
    env::join_paths(own.chain(env::split_paths(&env::var_os("PATH").unwrap()))).unwrap()
}

/// Writes an executable file. A child does the writing: another thread that forks would inherit a
/// file that this process has open, and running the file would then fail with `ETXTBSY`.
pub fn write_executable(path: &Path, text: &str) {
    let script = r#"mkdir -p "${0%/*}" && printf %s "$1" >"$0" && chmod 755 "$0""#;
    assert!(
        Command::new("sh").args(["-c", script]).arg(path).arg(text).status().unwrap().success()
    );
}

/// Returns a command that runs `program` in a new session, until the test's thread ends.
///
/// Linux divides CPU time among sessions first (`sched_autogroup_enabled`). Each node of a
/// supervisor has a session of its own. The children of all tests share one, and may starve.
pub fn in_own_session(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new("setsid");
    command.args(["setpriv", "--pdeathsig", "KILL"]);
    // A shell makes its background jobs ignore Ctrl-C, and their children inherit that.
    command.args(["env", "--default-signal=INT,QUIT"]).arg(program);
    command
}
