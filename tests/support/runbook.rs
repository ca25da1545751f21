//! Runs the commands of a runbook as they are printed, so that a wrong page fails a test.

use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

use super::kvctl_home::Home;
use super::wait::{TIMEOUT, wait_at_most};

pub const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/ops/runbooks");

/// Returns the blocks of commands in the section of `page` whose heading begins with `heading`.
pub fn blocks(page: &str, heading: &str) -> Vec<String> {
    let text = fs::read_to_string(format!("{DIRECTORY}/{page}.md")).unwrap();
    let section = text.split("\n## ").find(|section| section.starts_with(heading));
    let section = section.unwrap_or_else(|| panic!("{page} has no section `{heading}`"));
    let blocks = section.split("\n\n").filter(|passage| passage.starts_with("    "));
    blocks.map(|block| format!("{block}\n")).collect()
}

/// Runs `script` once in bash, and fails the test at the first command that fails.
pub fn follow(home: &Home, script: &str) {
    let log = home.path().join(".runbook.log");
    let output = File::create(&log).unwrap();
    let mut bash = Command::new("bash");
    bash.args(["-exo", "pipefail", "-c", script]).current_dir(home.path()).process_group(0);
    bash.stdin(Stdio::null()).stdout(output.try_clone().unwrap()).stderr(output);
    for (name, value) in home.command(&[]).get_envs() {
        match value {
            Some(value) => bash.env(name, value),
            None => bash.env_remove(name),
        };
    }
    let mut child = bash.env("PATH", search_path()).spawn().unwrap();
    let status = wait_at_most(TIMEOUT, || child.try_wait().unwrap().ok_or("it does not end"));
    if !status.is_ok_and(|status| status.success()) {
        // The script may have left an etcd in the background.
        let _ = killpg(Pid::from_raw(child.id() as i32), Signal::SIGKILL);
        child.wait().unwrap();
        panic!("{status:?}:\n{}", fs::read_to_string(log).unwrap());
    }
}

/// Returns a `PATH` that begins with the kvctl and the etcdctl under test.
fn search_path() -> std::ffi::OsString {
    let etcdctl = std::env::var_os("ETCDCTL").map(PathBuf::from);
    let programs = [Path::new(env!("CARGO_BIN_EXE_kvctl"))].into_iter().chain(etcdctl.as_deref());
    let own = programs.filter_map(Path::parent).map(Path::to_owned);
    let inherited = std::env::var_os("PATH").unwrap();
    std::env::join_paths(own.chain(std::env::split_paths(&inherited))).unwrap()
}
