//! Stop of processes that no [lifecycle](crate::process::lifecycle) manages.

use std::io;
use std::time::Duration;

use tokio::time::timeout;

use crate::process::{Identity, Process, Signal};

/// Maximum wait for a process to exit after SIGKILL.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);

/// Ends the processes with SIGTERM, and with SIGKILL after `grace`, which may be zero. Returns true
/// if that was necessary. The error is of the kind `TimedOut` if one outlives even SIGKILL.
pub async fn stop(identities: &[Identity], grace: Duration) -> io::Result<bool> {
    let processes =
        identities.iter().filter_map(|identity| Process::of_identity(identity).transpose());
    let processes: Vec<Process> = processes.collect::<io::Result<_>>()?;
    if !grace.is_zero() {
        send(&processes, Signal::Terminate);
        // A suspended process handles the SIGTERM only after it resumes.
        send(&processes, Signal::Continue);
        if wait(&processes, grace).await.is_ok() {
            return Ok(false);
        }
    }
    send(&processes, Signal::Kill);
    wait(&processes, KILL_TIMEOUT).await.map(|()| !processes.is_empty())
}

pub(crate) async fn wait(processes: &[Process], limit: Duration) -> io::Result<()> {
    let all_ended = async {
        for process in processes {
            process.ended().await?;
        }
        Ok(())
    };
    timeout(limit, all_ended).await?
}

pub(crate) fn send(processes: &[Process], signal: Signal) {
    for process in processes {
        // A process of another user cannot be signalled. The wait for its end then fails.
        let _ = process.send(signal);
    }
}

#[cfg(test)]
mod tests;
