//! State that a process inherits from its caller: signals, descriptors and secrets.
//!
//! # The problem
//!
//! A child keeps the signals that its caller ignores or blocks, and every descriptor without
//! `FD_CLOEXEC`. A supervisor would hold the lock of `flock FILE kvctl up` for ever, a node would
//! miss SIGTERM, and with SIGCHLD ignored no process could wait for its children.
//!
//! # The rule
//!
//! Each program calls [`take_over_signals`] first. A process that may outlive its caller starts
//! [`clean`]. A user's own command starts [`as_given`].

#![expect(unsafe_code, reason = "signal dispositions, and code between fork and exec")]

use std::fs;
use std::io;
use std::os::fd::RawFd;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::OnceLock;

use nix::libc;
use nix::sys::signal::{SigSet, Signal};

/// Variable with one word for each `kvctl` around a process.
pub(crate) const MARKS_VARIABLE: &str = "KVRAFT_WRAPPERS";

/// Credentials of kvctl and etcdctl. No server needs them.
const SECRETS: [&str; 5] = [
    "KVRAFT_USER",
    "KVRAFT_PASSWORD",
    "ETCDCTL_USER",
    "ETCDCTL_PASSWORD",
    "ETCDCTL_AUTH_JWT_TOKEN",
];

/// Highest number of a signal on Linux.
const LAST_SIGNAL: i32 = 64;

#[derive(Clone, Copy)]
struct Signals {
    /// Bit `n - 1` stands for signal `n`.
    ignored: u64,
    blocked: SigSet,
}

static GIVEN: OnceLock<Signals> = OnceLock::new();

/// Unblocks all signals, and lets this process wait for its children. Other ignored signals stay
/// ignored, as `nohup` expects. Must be called before the first thread starts.
pub fn take_over_signals() {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = ignored.and_then(|bits| u64::from_str_radix(bits.trim(), 16).ok()).unwrap_or(0);
    // Rust ignores SIGPIPE before `main`, whatever the caller did.
    let ignored = ignored & !(1 << (Signal::SIGPIPE as i32 - 1));
    let blocked = SigSet::thread_get_mask().unwrap_or(SigSet::empty());
    GIVEN.get_or_init(|| Signals { ignored, blocked });
    // SAFETY: the default disposition runs no code of this process.
    unsafe { libc::signal(libc::SIGCHLD, libc::SIG_DFL) };
    // This fails only for an invalid argument.
    let _ = SigSet::empty().thread_set_mask();
}

/// Makes `command` start in its own session, with default signals, no descriptors but the standard
/// ones, and no secrets in its environment.
pub fn clean(command: &mut Command) -> io::Result<&mut Command> {
    for name in SECRETS {
        command.env_remove(name);
    }
    // A cluster outlives a wrapped command that has started it.
    command.env_remove(MARKS_VARIABLE);
    let names = fs::read_dir("/proc/self/fd")?.flatten().map(|entry| entry.file_name());
    let open: Vec<RawFd> = names.filter_map(|name| name.to_str()?.parse().ok()).collect();
    let prepare = move || {
        for descriptor in open.iter().filter(|fd| **fd > libc::STDERR_FILENO) {
            // SAFETY: this changes no memory, and fails for a descriptor that was closed since.
            unsafe { libc::fcntl(*descriptor, libc::F_SETFD, libc::FD_CLOEXEC) };
        }
        nix::unistd::setsid()?;
        Signals { ignored: 0, blocked: SigSet::empty() }.apply()
    };
    // SAFETY: `prepare` makes only async-signal-safe calls, and allocates nothing.
    Ok(unsafe { command.pre_exec(prepare) })
}

/// Makes `command` start with the signals that the caller gave this process.
pub fn as_given(command: &mut Command) -> &mut Command {
    let Some(given) = GIVEN.get() else { return command };
    // SAFETY: `apply` makes only async-signal-safe calls, and allocates nothing.
    unsafe { command.pre_exec(|| given.apply()) }
}

impl Signals {
    fn apply(&self) -> io::Result<()> {
        for signal in 1..=LAST_SIGNAL {
            let is_ignored = self.ignored & 1 << (signal - 1) != 0;
            // SAFETY: neither disposition runs code. The call fails for SIGKILL and its like.
            unsafe { libc::signal(signal, if is_ignored { libc::SIG_IGN } else { libc::SIG_DFL }) };
        }
        Ok(self.blocked.thread_set_mask()?)
    }
}
