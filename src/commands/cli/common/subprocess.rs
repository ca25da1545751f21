//! Child process of a command that wraps another: start, wait and termination.
//!
//! # Edge cases
//!
//! - *Ctrl-C.* The terminal also sends it to the child, which may handle it. kvctl waits for the
//!   child to exit.
//! - *SIGTERM* reaches only kvctl, which forwards it.
//! - *A signal has ended the child,* or has told it to end. Its other processes are ended too, so
//!   that none works on without the lock or the cluster.
//! - *kvctl is killed.* A [guard](kvraft_host::process::command_guard) ends all these processes.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};

use crate::failure::{Exit, Failure};
use crate::output;
use kvraft_host::process::{Identity, command_guard, inherited};

/// Creates the command with its arguments, ready for further settings.
pub fn command(words: &[OsString]) -> Result<Command, Failure> {
    let (program, arguments) =
        words.split_first().ok_or_else(|| Failure::usage("there is no command to run"))?;
    let mut command = Command::new(program);
    inherited::as_given(command.as_std_mut());
    command_guard::mark(command.as_std_mut())
        .map_err(|error| Failure::failed(format!("cannot prepare the command: {error}")))?;
    command.args(arguments).kill_on_drop(true);
    Ok(command)
}

/// Starts the command.
pub fn spawn(mut command: Command) -> Result<Child, Failure> {
    let child = command.spawn().map_err(|error| {
        let program = command.as_std().get_program().display();
        Failure::new(Exit::Usage, format!("cannot run `{program}`: {error}"))
    })?;
    if let Some(Err(error)) = child.id().map(command_guard::start) {
        output::warn(format!("the command will continue if kvctl is killed: {error}"));
    }
    Ok(child)
}

/// Waits for the child and returns its exit code.
pub async fn wait(child: &mut Child) -> Result<u8, Failure> {
    let result = wait_forwarding_signals(child).await;
    Ok(exit_code(
        result.map_err(|error| Failure::failed(format!("cannot wait for the command: {error}")))?,
    ))
}

async fn wait_forwarding_signals(child: &mut Child) -> io::Result<ExitStatus> {
    let mut interrupts = signal(SignalKind::interrupt())?;
    let mut terminations = signal(SignalKind::terminate())?;
    let mut is_signalled = false;
    let status = loop {
        tokio::select! {
            biased;
            _ = interrupts.recv() => {}
            _ = terminations.recv() => send_sigterm(child),
            status = child.wait() => break status?,
        }
        is_signalled = true;
    };
    if is_signalled || status.signal().is_some() {
        terminate(child, command_guard::GRACE).await?;
    }
    Ok(status)
}

/// Terminates the child and all its processes with SIGTERM and, after `grace`, SIGKILL.
pub async fn terminate(child: &Child, grace: Duration) -> io::Result<()> {
    let command = child.id().map(Identity::of).transpose()?.flatten();
    command_guard::end(&Identity::of_self()?, command, grace).await
}

fn send_sigterm(child: &Child) {
    if let Some(pid) = child.id().and_then(|pid| i32::try_from(pid).ok()) {
        // The child may have just exited.
        let _ = kill(Pid::from_raw(pid), Signal::SIGTERM);
    }
}

/// Returns the exit code. A child killed by a signal yields 128 plus the signal number, as in
/// shells.
fn exit_code(status: ExitStatus) -> u8 {
    let code = status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or(0));
    u8::try_from(code).unwrap_or(1)
}
