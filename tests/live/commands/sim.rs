//! Interrupting `kvctl sim`.

use nix::sys::signal::Signal;
use nix::unistd::Pid;

use crate::support::{Caller, wait_until};

/// Sends `signal` when the command has printed `text`.
fn assert_interrupted(command: &str, text: &str, signal: Signal) {
    let sim = Caller::default().spawn(command);
    sim.wait_for_output(text);
    sim.signal(signal);
    assert_eq!(sim.wait_for_exit().code, 130, "{signal}");
}

#[test]
fn a_long_run_can_be_interrupted() {
    for signal in [Signal::SIGINT, Signal::SIGTERM] {
        assert_interrupted("sim --seed 1 --duration 10h --trace", "What happens", signal);
    }
}

/// The signal arrives after the search, while the failure is being shrunk.
#[test]
fn shrinking_can_be_interrupted() {
    assert_interrupted("sim --bug wiped-node-returns", "Caught by seed", Signal::SIGINT);
}

/// The search prints nothing, so the test waits for its signal handler instead.
#[test]
fn the_search_for_a_bug_can_be_interrupted() {
    let sim = Caller::default().spawn("sim --bug figure-8 --duration 10h");
    wait_until("Ctrl-C is not handled", || has_signal_handler(sim.pid(), Signal::SIGINT));
    assert_eq!(sim.interrupt().code, 130);
}

/// Returns true if a process has installed a handler for `signal`.
fn has_signal_handler(process: Pid, signal: Signal) -> bool {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap_or_default();
    let caught = status.lines().find_map(|line| line.strip_prefix("SigCgt:"));
    let caught = caught.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    caught.is_some_and(|mask| mask & (1 << (signal as i32 - 1)) != 0)
}
