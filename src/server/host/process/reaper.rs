//! Reaper: a process that runs a command, and leaves none of its descendants behind.
//!
//! A process group is not enough, because a daemon such as PostgreSQL leaves it. The reaper adopts
//! all orphans instead. It ends them when the command exits, on SIGTERM, or when its parent dies.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;

use nix::sys::prctl::{set_child_subreaper, set_pdeathsig};
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep};

use crate::process::inherited::as_given;

/// Time between SIGTERM and SIGKILL.
const GRACE: Duration = Duration::from_secs(2);

const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Returns the command's exit code as a shell would.
pub async fn run(program: &OsString, arguments: &[OsString]) -> io::Result<u8> {
    let (mut exits, mut stop) = (signal(SignalKind::child())?, signal(SignalKind::terminate())?);
    set_child_subreaper(true)?;
    set_pdeathsig(Signal::SIGTERM)?;
    let child = match as_given(&mut Command::new(program)).args(arguments).process_group(0).spawn()
    {
        Ok(child) => Pid::from_raw(child.id() as i32),
        Err(error) => {
            eprintln!("cannot run `{}`: {error}", program.display());
            return Ok(127);
        }
    };
    let mut code = None;
    while reap(child, &mut code) && code.is_none() {
        tokio::select! {
            _ = exits.recv() => {}
            _ = stop.recv() => break,
        }
    }
    signal_descendants(Signal::SIGTERM)?;
    // A paused process handles no signal.
    signal_descendants(Signal::SIGCONT)?;
    let start = Instant::now();
    // A process of another user cannot be killed.
    while reap(child, &mut code) && start.elapsed() < 2 * GRACE {
        if start.elapsed() > GRACE {
            signal_descendants(Signal::SIGKILL)?;
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(code.unwrap_or(1))
}

/// Collects the processes that have exited, and the `code` of `child`. True if others remain.
fn reap(child: Pid, code: &mut Option<u8>) -> bool {
    loop {
        match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
            Ok(WaitStatus::Exited(pid, it)) if pid == child => *code = Some(it as u8),
            Ok(WaitStatus::Signaled(pid, it, _)) if pid == child => *code = Some(128 + it as u8),
            Ok(WaitStatus::StillAlive) => return true,
            Ok(_) => {}
            Err(_) => return false,
        }
    }
}

/// Sends a signal to all processes of the command that `reaper` runs.
pub fn signal_command(
    reaper: &crate::process::Process,
    signal: crate::process::Signal,
) -> io::Result<()> {
    let signal = match signal {
        crate::process::Signal::Terminate => Signal::SIGTERM,
        crate::process::Signal::Kill => Signal::SIGKILL,
        crate::process::Signal::Pause => Signal::SIGSTOP,
        crate::process::Signal::Continue => Signal::SIGCONT,
    };
    // The pid of a reaper that has been collected may belong to another process.
    match reaper.identity.is_alive()? {
        true => signal_below(reaper.pid() as i32, signal),
        false => Ok(()),
    }
}

fn signal_descendants(signal: Signal) -> io::Result<()> {
    signal_below(Pid::this().as_raw(), signal)
}

fn signal_below(ancestor: i32, signal: Signal) -> io::Result<()> {
    for pid in crate::process::descendants::of(ancestor)? {
        // The process may have just exited.
        let _ = kill(Pid::from_raw(pid), signal);
    }
    Ok(())
}
