//! Guards: processes that resume a suspended node even if the supervisor is gone.
//!
//! A node that is suspended by SIGSTOP cannot resume itself, and the supervisor may die before the
//! pause is over. So a timed pause has a guard, which runs in its own session. It holds the node's
//! pidfd, which refers to this one process forever, and sends SIGCONT when the time is up. The
//! guard exits with the node, or earlier if the pause is healed.
//!
//! A guard also slows a node down, by suspending and resuming it ten times per second.

use std::io;
use std::process::Command;
use std::rc::Rc;
use std::time::Duration;

use super::daemon::Supervisor;
use super::lifecycle::Signal;
use super::process::{Identity, Process};
use super::spawn::detached;
use kvraft_api::control::unix_millis;
use kvraft_consensus::types::NodeId;

const LOG_TARGET: &str = "kvraft::supervisor::guard";

/// Maximum sleep of a guard, so that it notices a change of the system clock in time.
const MAX_SLEEP: Duration = Duration::from_secs(1);

/// Maximum wait for a guard to exit after SIGKILL.
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);

/// Period in which a slowed node runs once and is suspended once.
const THROTTLE_PERIOD: Duration = Duration::from_millis(100);

/// Main function of a guard. Waits until `until_millis` (Unix time) and resumes the process. With a
/// `share` from 0 to 1, it lets the process run only for that share of the time until then.
pub fn guard(identity: &str, until_millis: Option<u64>, share: Option<f64>) -> io::Result<()> {
    let identity: Identity = serde_json::from_str(identity).map_err(io::Error::other)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let Some(process) = Process::of_identity(&identity)? else { return Ok(()) };
        let (run_time, period) = match share {
            Some(share) => (THROTTLE_PERIOD.mul_f64(share.clamp(0.0, 1.0)), Some(THROTTLE_PERIOD)),
            None => (MAX_SLEEP, None),
        };
        loop {
            let left = until_millis.map_or(u64::MAX, |until| until.saturating_sub(unix_millis()));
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

impl Supervisor {
    /// Starts a guard for `process`, which belongs to node `id`. See [`guard`].
    pub(super) fn start_guard(
        self: &Rc<Self>,
        id: NodeId,
        process: &Identity,
        until_millis: Option<u64>,
        share: Option<f64>,
    ) -> io::Result<Identity> {
        let mut command = Command::new(std::env::current_exe()?);
        let identity = serde_json::to_string(process).map_err(io::Error::other)?;
        command.args(["--guard", &identity]);
        if let Some(until) = until_millis {
            command.args(["--until", &until.to_string()]);
        }
        if let Some(share) = share {
            command.args(["--share", &share.to_string()]);
        }
        let child = detached(command, &self.directory.path().join("guard.stderr"))?;
        let guard = Process::of_child(child)?;
        let identity = guard.identity.clone();
        self.watch_guard(id, guard);
        Ok(identity)
    }

    /// Watches the guards that an earlier supervisor started.
    pub(super) fn watch_guards(self: &Rc<Self>) {
        let guards = self.inner.borrow().state.chaos.guards.clone();
        for guard in guards {
            match Process::of_identity(&guard.process) {
                Ok(Some(process)) => self.watch_guard(guard.node, process),
                Ok(None) => self.resume_if_slowed(guard.node),
                Err(error) => {
                    tracing::error!(
                        target: LOG_TARGET, node = %guard.node, %error,
                        "cannot watch the guard"
                    )
                }
            }
        }
    }

    /// Waits for a guard to exit. This reaps it, so that it does not stay a zombie. If it was
    /// killed while the node that it slows was suspended, the node must be resumed.
    fn watch_guard(self: &Rc<Self>, id: NodeId, guard: Process) {
        let this = self.clone();
        tokio::task::spawn_local(async move {
            if let Err(error) = guard.ended().await {
                tracing::error!(
                    target: LOG_TARGET, node = %id, %error,
                    "cannot wait for the node's guard to exit"
                );
            }
            this.resume_if_slowed(id);
        });
    }

    /// Resumes `id` if it is being slowed down. Pauses are not ended here.
    fn resume_if_slowed(&self, id: NodeId) {
        let inner = self.inner.borrow();
        let process = inner.nodes.get(&id).and_then(|node| node.process.clone());
        drop(inner);
        if self.is_slowed(id)
            && let Some(Err(error)) = process.map(|process| process.send(Signal::Continue))
        {
            tracing::error!(target: LOG_TARGET, node = %id, %error, "cannot resume the node");
        }
    }
}

/// Ends a guard and waits until it is gone, so that its last signal cannot follow later ones.
pub(super) async fn stop_guard(guard: &Identity) {
    let end = async {
        let Some(process) = Process::of_identity(guard)? else { return Ok(()) };
        process.send(Signal::Kill)?;
        exits_within(&process, EXIT_TIMEOUT).await.map(drop)
    };
    let ended: io::Result<()> = end.await;
    if let Err(error) = ended {
        tracing::warn!(target: LOG_TARGET, pid = guard.pid, %error, "cannot stop a node's guard");
    }
}
