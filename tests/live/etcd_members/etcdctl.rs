//! etcd's own programs.

use std::ffi::OsString;
use std::process::{Command, Output, Stdio};

/// Returns the program that `variable` names, as `make test-system` sets it, or the default.
pub fn program_from_env(variable: &str, otherwise: &str) -> OsString {
    std::env::var_os(variable).unwrap_or_else(|| otherwise.into())
}

pub fn etcdctl_at(endpoint: &str, arguments: &[&str]) -> Output {
    let mut command = Command::new(program_from_env("ETCDCTL", "etcdctl"));
    command.env("ETCDCTL_API", "3").args(["--endpoints", endpoint]).args(arguments);
    command.stdin(Stdio::null()).output().expect("etcdctl (`make test-system` fetches one)")
}
