//! `kvctl sim`: saving a run to a file, and interrupting a search.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Output, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

fn sim(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvctl"));
    command.arg("sim").args(arguments).stdin(Stdio::null());
    command
}

fn run(arguments: &[&str]) -> Output {
    sim(arguments).output().expect("kvctl starts")
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Starts a command, waits for a line that begins with `line`, and sends `signal`. Returns the exit
/// code.
fn interrupted(arguments: &[&str], line: &str, signal: Signal) -> Option<i32> {
    let mut command = sim(arguments);
    let mut child: Child = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let lines = BufReader::new(child.stdout.take().unwrap()).lines();
    // Keep reading after that line, or the command would block on a full pipe.
    let mut lines = lines.map_while(Result::ok);
    assert!(lines.any(|said| said.starts_with(line)), "{arguments:?} never prints `{line}`");
    kill(Pid::from_raw(child.id() as i32), signal).unwrap();
    lines.for_each(drop);
    child.wait().unwrap().code()
}

#[test]
fn a_long_run_can_be_interrupted() {
    for signal in [Signal::SIGINT, Signal::SIGTERM] {
        let long_run = ["--seed", "1", "--duration", "10h", "--trace"];
        assert_eq!(interrupted(&long_run, "What happens", signal), Some(130), "{signal}");
    }
}

/// The signal arrives after the search, while the failure is being shrunk.
#[test]
fn shrinking_can_be_interrupted() {
    let bug = ["--bug", "wiped-node-returns"];
    assert_eq!(interrupted(&bug, "Caught by seed", Signal::SIGINT), Some(130));
}

/// The search prints nothing, so the test waits for its signal handler instead.
#[test]
fn the_search_for_a_bug_can_be_interrupted() {
    let mut command = sim(&["--bug", "figure-8", "--duration", "10h"]);
    let mut child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    while !has_signal_handler(child.id(), Signal::SIGINT) {
        assert_eq!(child.try_wait().unwrap(), None, "it has ended by itself");
        std::thread::yield_now();
    }
    kill(Pid::from_raw(child.id() as i32), Signal::SIGINT).unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(130));
}

/// Returns true if a process has installed a handler for `signal`.
fn has_signal_handler(process: u32, signal: Signal) -> bool {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap_or_default();
    let caught = status.lines().find_map(|line| line.strip_prefix("SigCgt:"));
    let caught = caught.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    caught.is_some_and(|mask| mask & (1 << (signal as i32 - 1)) != 0)
}

#[test]
fn a_run_is_saved_to_a_file_and_replayed() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("life.json");
    let file = file.to_str().unwrap();
    let saved = run(&["--seed", "5", "--duration", "3s", "--save", file]);
    assert!(saved.status.success(), "{}", text(&saved.stderr));
    assert!(text(&saved.stderr).contains("kvctl sim --life"), "{}", text(&saved.stderr));
    let again = run(&["--life", file]);
    assert_eq!((text(&again.stdout), again.status.code()), (text(&saved.stdout), Some(0)));

    std::fs::write(file, "{}").unwrap();
    let refused = run(&["--life", file]);
    let says = text(&refused.stderr);
    assert!(refused.status.code() == Some(2) && says.contains("about"), "{says}");
    let refused = run(&["--save", file]);
    assert_eq!(refused.status.code(), Some(2), "which life?");
}

#[test]
fn shrinking_prints_json_if_requested() {
    let arguments = ["--seed", "1", "--duration", "2s", "--shrink", "-o", "json"];
    let output = sim(&arguments).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let run: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(run["seed"], 1);
}

#[test]
fn a_saved_run_with_liars_repeats_with_its_algorithm() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("run.json");
    let file = file.to_str().unwrap();
    let drawn =
        run(&["--consensus", "bft", "--seed", "1", "--duration", "1s", "--trace", "--save", file]);
    let trace = text(&drawn.stdout);
    assert!(drawn.status.success(), "{}", text(&drawn.stderr));
    assert!(trace.contains("is a liar: ") && trace.contains("→ all: Finalize("), "{trace}");
    assert_eq!(text(&run(&["--life", file, "--trace"]).stdout), trace);
}

#[test]
fn runs_with_liars_refuse_what_they_do_not_support() {
    for (arguments, reason) in [
        (&["--nodes", "3"][..], "tolerate no liar"),
        (&["--users"], "does not support users"),
        (&["--scenario", "any.toml"], "does not support scenarios"),
    ] {
        let output = run(&[&["--consensus", "bft"], arguments].concat());
        assert_eq!(output.status.code(), Some(2), "{arguments:?}");
        assert!(text(&output.stderr).contains(reason), "{}", text(&output.stderr));
    }
}
