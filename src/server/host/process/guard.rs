//! Guards: processes that resume a suspended node even if the supervisor is gone.
//!
//! A node that is suspended by SIGSTOP cannot resume itself, and the supervisor may die before the
//! pause is over. So a timed pause has a guard, which runs in its own session. It holds the node's
//! pidfd, which refers to this one process forever, and sends SIGCONT when the time is up. The
//! guard exits with the node, or earlier if the pause is healed.
//!
//! A guard also slows a node down, by suspending and resuming it ten times per second.

use std::io;
use std::path::Path;
use std::time::Duration;

use crate::process::program::own_program;
use crate::process::spawn::detached;
use crate::process::{Identity, Process, Signal};
use kvraft_config::steady_clock::{self, steady_millis};

/// Maximum sleep of a guard, so that it notices a suspension of the machine in time.
const MAX_SLEEP: Duration = Duration::from_secs(1);

/// Period in which a slowed node runs once and is suspended once.
const THROTTLE_PERIOD: Duration = Duration::from_millis(100);

/// Main function of a guard. Waits until `until_millis` (steady time) and resumes the process. With
/// a `share` from 0 to 1, it lets the process run only for that share of the time until then.
pub fn guard(identity: &str, until_millis: Option<u64>, share: Option<f64>) -> io::Result<()> {
    let identity: Identity = serde_json::from_str(identity).map_err(io::Error::other)?;
    steady_clock::follow(Path::new("."));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let Some(process) = Process::of_identity(&identity)? else { return Ok(()) };
        let (run_time, period) = match share {
            Some(share) => (THROTTLE_PERIOD.mul_f64(share.clamp(0.0, 1.0)), Some(THROTTLE_PERIOD)),
            None => (MAX_SLEEP, None),
        };
        loop {
            let left = until_millis.map_or(u64::MAX, |until| until.saturating_sub(steady_millis()));
            if left == 0 {
                return process.send(Signal::Continue);
            }
            let delay = run_time.min(Duration::from_millis(left));
            if exits_within(&process, delay).await? {
                return Ok(());
            }
            if let Some(round) = period {
                process.send(Signal::Pause)?;
                let gone = exits_within(&process, round - run_time).await?;
                process.send(Signal::Continue)?;
                if gone {
                    return Ok(());
                }
            }
        }
    })
}

/// Waits for `time` or for the process to exit. Returns true if it has exited.
async fn exits_within(process: &Process, time: Duration) -> io::Result<bool> {
    tokio::select! {
        () = tokio::time::sleep(time) => Ok(false),
        ended = process.ended() => ended.map(|_| true),
    }
}

/// Starts a [`guard`] for `process`, in the cluster's `directory`.
pub fn start(
    process: &Identity,
    until_millis: Option<u64>,
    share: Option<f64>,
    directory: &Path,
) -> io::Result<Process> {
    let mut command = own_program();
    let identity = serde_json::to_string(process).map_err(io::Error::other)?;
    command.args(["--guard", &identity]).current_dir(directory);
    if let Some(until) = until_millis {
        command.args(["--until", &until.to_string()]);
    }
    if let Some(share) = share {
        command.args(["--share", &share.to_string()]);
    }
    Process::of_child(detached(command, &directory.join("guard.stderr"))?)
}
