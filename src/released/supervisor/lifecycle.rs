//! The lifecycle of a node, with events and errors as text.

use std::time::Duration;

pub use self::LifecycleAction as Do;
use kvraft_config::Supervision;
use kvraft_control::{Action, State};
use kvraft_process::lifecycle as current;
pub use kvraft_process::lifecycle::{EXIT_REFUSED, StartReason as Reason, StartReason};
pub use kvraft_process::{Exit, Signal};
use kvraft_types::Instant;

/// Action that the supervisor must take.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LifecycleAction {
    /// Start a process, then call [`Lifecycle::spawned`] or [`Lifecycle::spawn_failed`].
    Spawn(StartReason),
    /// Send a signal to the process.
    Send(Signal),
    /// Append an event to the history.
    Tell { kind: &'static str, detail: String },
}

/// Leaves out the events whose kind is newer than the released ones.
fn to_released(actions: Vec<current::LifecycleAction>) -> Vec<LifecycleAction> {
    let convert = |action| match action {
        current::LifecycleAction::Spawn(reason) => Some(LifecycleAction::Spawn(reason)),
        current::LifecycleAction::Send(signal) => Some(LifecycleAction::Send(signal)),
        current::LifecycleAction::Record(event) => {
            let name = event.kind().to_string();
            let kind = super::events::KINDS.into_iter().find(|kind| *kind == name)?;
            Some(LifecycleAction::Tell { kind, detail: event.to_string() })
        }
    };
    actions.into_iter().filter_map(convert).collect()
}

/// Lifecycle of one node.
#[derive(Clone, Debug)]
pub struct Lifecycle(current::Lifecycle);

impl Lifecycle {
    /// Creates the lifecycle of a node that does not run.
    pub fn new(policy: Supervision, restarts: u32, last_exit: Option<String>) -> Lifecycle {
        Lifecycle(current::Lifecycle::new(policy, restarts, last_exit))
    }

    /// Current state of the node.
    pub fn state(&self) -> State {
        self.0.state()
    }

    /// True if a process exists.
    pub fn has_process(&self) -> bool {
        self.0.has_process()
    }

    /// Number of automatic restarts after crashes.
    pub fn restarts(&self) -> u32 {
        self.0.restarts()
    }

    /// Last exit status.
    pub fn last_exit(&self) -> Option<&str> {
        self.0.last_exit()
    }

    /// Reason why the node does not run as requested.
    pub fn problem(&self) -> Option<&str> {
        self.0.problem()
    }

    /// Grace period that expired before SIGKILL, if the node did not stop in time.
    pub fn expired_grace(&self) -> Option<Duration> {
        self.0.expired_grace()
    }

    /// True if an operator wants the node to stay down.
    pub fn stays_down(&self) -> bool {
        self.0.stays_down()
    }

    /// Time at which [`Lifecycle::elapsed`] must be called next.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.0.next_deadline()
    }

    /// Time of the next start, if the node is backing off.
    pub fn next_start(&self) -> Option<Instant> {
        self.0.next_start()
    }

    /// Starts the node because the cluster is starting.
    pub fn up(&mut self) -> Vec<LifecycleAction> {
        to_released(self.0.up())
    }

    /// Restores the state of a node that an earlier supervisor gave up.
    pub fn given_up(&mut self, problem: String) {
        self.0.given_up(problem);
    }

    /// Handles a node that was found running. `paused` is true if it is suspended by SIGSTOP.
    pub fn adopted(&mut self, paused: bool) -> Vec<LifecycleAction> {
        to_released(self.0.adopted(paused))
    }

    /// Handles a requested action. `grace` is the time between SIGTERM and SIGKILL. An error
    /// contains the reason and changes nothing.
    pub fn act(
        &mut self,
        now: Instant,
        action: Action,
        grace: Duration,
    ) -> Result<Vec<LifecycleAction>, String> {
        self.0.act(now, action, grace).map(to_released).map_err(|error| error.to_string())
    }

    /// Kills the node for a fault that keeps it down.
    pub fn kill_and_keep(&mut self) -> Result<Vec<LifecycleAction>, String> {
        self.0.kill_and_keep().map(to_released).map_err(|error| error.to_string())
    }

    /// Handles the start of a process.
    pub fn spawned(&mut self, pid: u32, reason: StartReason) -> Vec<LifecycleAction> {
        to_released(self.0.spawned(pid, reason))
    }

    /// Handles a failed start. `permanent` is true if a retry cannot help.
    pub fn spawn_failed(
        &mut self,
        now: Instant,
        why: &str,
        permanent: bool,
    ) -> Vec<LifecycleAction> {
        to_released(self.0.spawn_failed(now, why, permanent))
    }

    /// Handles the exit of the process. `last_output` is the end of its output.
    pub fn exited(&mut self, now: Instant, exit: Exit, last_output: &str) -> Vec<LifecycleAction> {
        to_released(self.0.exited(now, exit, last_output))
    }

    /// Handles a response of the node.
    pub fn answered(&mut self) -> Vec<LifecycleAction> {
        to_released(self.0.answered())
    }

    /// Handles a process that is alive but has not responded for too long.
    pub fn silent(&mut self, silence: Duration) -> Vec<LifecycleAction> {
        to_released(self.0.silent(silence))
    }

    /// Handles a process that was suspended without a request to the supervisor.
    pub fn seen_paused(&mut self) -> Vec<LifecycleAction> {
        to_released(self.0.seen_paused())
    }

    /// Handles the passing of time. Acts if the deadline has expired.
    pub fn elapsed(&mut self, now: Instant) -> Vec<LifecycleAction> {
        to_released(self.0.elapsed(now))
    }
}

#[doc(hidden)]
impl Lifecycle {
    #[deprecated(note = "renamed to `expired_grace`")]
    pub fn out_of_patience(&self) -> Option<Duration> {
        self.expired_grace()
    }
}
