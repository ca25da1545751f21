//! Runs the commands of a runbook as they are printed, so that a wrong page fails a test.

use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::process::Command;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

use super::home::Home;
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
    let mut bash = home.prepare(Command::new("bash"));
    bash.args(["-exo", "pipefail", "-c", script]).current_dir(home.path()).process_group(0);
    bash.stdout(output.try_clone().unwrap()).stderr(output);
    let mut child = bash.spawn().unwrap();
    let status = wait_at_most(TIMEOUT, || child.try_wait().unwrap().ok_or("it does not end"));
    if !status.is_ok_and(|status| status.success()) {
        // The script may have left an etcd in the background.
        let _ = killpg(Pid::from_raw(child.id() as i32), Signal::SIGKILL);
        child.wait().unwrap();
        panic!("{status:?}:\n{}", fs::read_to_string(log).unwrap());
    }
}
