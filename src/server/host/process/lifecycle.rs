//! State machine that decides when a node is started, signalled and given up.
//!
//! Many decisions come at awkward moments: a node dies while it is being stopped, or an operator
//! starts it during a backoff. To make such cases testable, a [`Lifecycle`] holds no process and no
//! clock. It is given events and the time, and returns the actions to take ([`LifecycleAction`]).
//!
//! ```text
//!            Spawn            answered             silent
//!  (start) ──────► starting ──────────► running ◄────────► unresponsive
//!                     │  SIGTERM            │  ▲ SIGCONT
//!                     ▼                     ▼  │
//!   stopped ◄──── stopping            SIGSTOP  paused            (any of these)
//!      │   exited     │ after the grace period: SIGKILL                │ crashed
//!      │ start        ▼                                                ▼
//!      └────────► starting ◄──── backing-off ◄─────────────── how many recent crashes?
//!                     ▲                                                │ too many,
//!                     └───────────── start ─────── crash-looping ◄─────┘ or exit code 78
//! ```
//!
//! - The first restart after a crash is immediate, because a missing node reduces the cluster's
//!   fault tolerance. Each further restart within the window waits twice as long as the previous
//!   one.
//! - A node that was killed through the supervisor (`kill`) is restarted at once, and its death
//!   does not count as a crash.
//! - Exit code 78 means that the node refuses its configuration or data. A restart cannot help and
//!   could hide the problem from the operator.

mod event;

use std::collections::VecDeque;
use std::time::Duration;

use self::LifecycleAction::Record;
pub use self::event::{Actor, NodeEvent};
use crate::process::{Exit, Signal};
use kvraft_config::Supervision;
use kvraft_control::{Action, State};
use kvraft_types::Instant;

/// Exit code of a node that refuses its configuration or data (`EX_CONFIG`).
pub const EXIT_REFUSED: i32 = 78;

/// Reason for a start. It is a label in the metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartReason {
    /// The cluster is starting.
    Up,
    /// An operator requested it.
    Asked,
    /// The node was killed through the supervisor.
    Killed,
    /// The node crashed.
    Died,
}

impl StartReason {
    /// Returns the word used in metrics and events.
    pub fn as_str(self) -> &'static str {
        match self {
            StartReason::Up => "up",
            StartReason::Asked => "asked",
            StartReason::Killed => "killed",
            StartReason::Died => "died",
        }
    }
}

/// Action that the supervisor must take.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LifecycleAction {
    /// Start a process, then call [`Lifecycle::spawned`] or [`Lifecycle::spawn_failed`].
    Spawn(StartReason),
    /// Send a signal to the process.
    Send(Signal),
    /// Append an event to the history.
    Record(NodeEvent),
}

/// Reason why a node cannot take an action in its state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ActionError {
    #[error("it has no process to {action} now: it is {state}")]
    NoProcess { action: Action, state: State },
    #[error("it is being stopped")]
    Stopping,
}

/// Action after the exit of a node that is being stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AfterStop {
    StayDown,
    StartAgain,
}

/// Lifecycle of one node.
#[derive(Clone, Debug)]
pub struct Lifecycle {
    policy: Supervision,
    state: State,
    /// True if a process exists. Always true in the states `unresponsive`, `paused`, `running` and
    /// `stopping`; in `starting`, only after the spawn.
    process: bool,
    after_stop: AfterStop,
    /// True if the process was sent SIGKILL on request.
    killed_on_purpose: bool,
    /// Grace period that expired before the process was sent SIGKILL, if it did not stop in time.
    expired_grace: Option<Duration>,
    /// Time between SIGTERM and SIGKILL for the stop in progress.
    grace: Duration,
    /// Times of the recent crashes, at most as many as the limit.
    crashes: VecDeque<Instant>,
    /// While stopping, the time of the SIGKILL. While backing off, the time of the next start.
    deadline: Option<Instant>,
    restarts: u32,
    last_exit: Option<String>,
    problem: Option<String>,
}

impl Lifecycle {
    /// Creates the lifecycle of a node that does not run.
    pub fn new(policy: Supervision, restarts: u32, last_exit: Option<String>) -> Lifecycle {
        Lifecycle {
            policy,
            state: State::Stopped,
            process: false,
            after_stop: AfterStop::StayDown,
            killed_on_purpose: false,
            expired_grace: None,
            grace: Duration::ZERO,
            crashes: VecDeque::new(),
            deadline: None,
            restarts,
            last_exit,
            problem: None,
        }
    }

    pub fn set_policy(&mut self, policy: Supervision) {
        self.policy = policy;
    }

    /// Current state of the node.
    pub fn state(&self) -> State {
        self.state
    }

    /// True if a process exists.
    pub fn has_process(&self) -> bool {
        self.process
    }

    /// Number of automatic restarts after crashes.
    pub fn restarts(&self) -> u32 {
        self.restarts
    }

    /// Last exit status.
    pub fn last_exit(&self) -> Option<&str> {
        self.last_exit.as_deref()
    }

    /// Reason why the node does not run as requested.
    pub fn problem(&self) -> Option<&str> {
        self.problem.as_deref()
    }

    /// Grace period that expired before SIGKILL, if the node did not stop in time.
    pub fn expired_grace(&self) -> Option<Duration> {
        self.expired_grace
    }

    /// True if an operator wants the node to stay down.
    pub fn stays_down(&self) -> bool {
        match self.state {
            State::Stopped => true,
            State::Stopping => self.after_stop == AfterStop::StayDown,
            _ => false,
        }
    }

    /// Time at which [`Lifecycle::elapsed`] must be called next.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.deadline
    }

    /// Time of the next start, if the node is backing off.
    pub fn next_start(&self) -> Option<Instant> {
        self.deadline.filter(|_| self.state == State::BackingOff)
    }

    /// Starts the node because the cluster is starting.
    pub fn up(&mut self) -> Vec<LifecycleAction> {
        self.start(StartReason::Up)
    }

    /// Restores the state of a node that an earlier supervisor gave up.
    pub fn given_up(&mut self, problem: String) {
        self.state = State::CrashLooping;
        self.problem = Some(problem);
    }

    /// Handles a node that was found running. `paused` is true if it is suspended by SIGSTOP.
    pub fn adopted(&mut self, paused: bool) -> Vec<LifecycleAction> {
        self.process = true;
        self.state = if paused { State::Paused } else { State::Running };
        vec![Record(NodeEvent::Adopted { is_paused: paused })]
    }

    /// Handles a requested action. `grace` is the time between SIGTERM and SIGKILL. An error
    /// changes nothing.
    pub fn act(
        &mut self,
        now: Instant,
        action: Action,
        grace: Duration,
    ) -> Result<Vec<LifecycleAction>, ActionError> {
        match action {
            Action::Start => Ok(self.start(StartReason::Asked)),
            Action::Stop => Ok(self.stop(now, AfterStop::StayDown, grace)),
            Action::Restart => match self.process {
                true => Ok(self.stop(now, AfterStop::StartAgain, grace)),
                false => Ok(self.start(StartReason::Asked)),
            },
            _ if !self.process => Err(ActionError::NoProcess { action, state: self.state }),
            Action::Kill => {
                self.killed_on_purpose = true;
                Ok(vec![LifecycleAction::Send(Signal::Kill), Record(NodeEvent::Killed)])
            }
            Action::Pause => match self.state {
                State::Paused => Ok(Vec::new()),
                State::Stopping => Err(ActionError::Stopping),
                _ => {
                    self.state = State::Paused;
                    Ok(vec![
                        LifecycleAction::Send(Signal::Pause),
                        Record(NodeEvent::Paused { by: Actor::Supervisor }),
                    ])
                }
            },
            Action::Resume => match self.state {
                State::Paused => {
                    self.state = State::Running;
                    Ok(vec![
                        LifecycleAction::Send(Signal::Continue),
                        Record(NodeEvent::Resumed { by: Actor::Supervisor }),
                    ])
                }
                _ => Ok(Vec::new()),
            },
        }
    }

    /// Kills the node for a fault that keeps it down.
    pub fn kill_and_keep(&mut self) -> Result<Vec<LifecycleAction>, ActionError> {
        if !self.process {
            return Err(ActionError::NoProcess { action: Action::Kill, state: self.state });
        }
        self.state = State::Stopping;
        self.after_stop = AfterStop::StayDown;
        self.deadline = None;
        self.expired_grace = None;
        Ok(vec![LifecycleAction::Send(Signal::Kill), Record(NodeEvent::KilledToStayDown)])
    }

    fn start(&mut self, reason: StartReason) -> Vec<LifecycleAction> {
        match self.state {
            State::Stopping => {
                self.after_stop = AfterStop::StartAgain;
                Vec::new()
            }
            state if state.is_alive() => Vec::new(),
            _ => {
                self.crashes.clear();
                self.problem = None;
                self.spawn(reason)
            }
        }
    }

    fn spawn(&mut self, reason: StartReason) -> Vec<LifecycleAction> {
        self.state = State::Starting;
        self.deadline = None;
        self.killed_on_purpose = false;
        self.expired_grace = None;
        vec![LifecycleAction::Spawn(reason)]
    }

    fn stop(
        &mut self,
        now: Instant,
        after_stop: AfterStop,
        grace: Duration,
    ) -> Vec<LifecycleAction> {
        if !self.process {
            let report = match self.state {
                State::Stopped => Vec::new(),
                _ => vec![Record(NodeEvent::StoppedWithoutProcess)],
            };
            self.state = State::Stopped;
            self.deadline = None;
            self.problem = None;
            return report;
        }
        if self.state == State::Stopping {
            self.after_stop = after_stop;
            // Without a deadline, SIGKILL has already been sent.
            self.deadline = self.deadline.map(|deadline| deadline.min(now + grace));
            return Vec::new();
        }
        let paused = self.state == State::Paused;
        self.state = State::Stopping;
        self.after_stop = after_stop;
        self.grace = grace;
        self.deadline = Some(now + grace);
        self.expired_grace = None;
        let mut actions = vec![LifecycleAction::Send(Signal::Terminate)];
        if paused {
            // A suspended process handles the SIGTERM only after it resumes.
            actions.push(LifecycleAction::Send(Signal::Continue));
        }
        actions
    }

    /// Handles the start of a process.
    pub fn spawned(&mut self, pid: u32, reason: StartReason) -> Vec<LifecycleAction> {
        self.process = true;
        vec![Record(NodeEvent::Started { pid, reason })]
    }

    /// Handles a failed start. `permanent` is true if a retry cannot help.
    pub fn spawn_failed(
        &mut self,
        now: Instant,
        why: &str,
        permanent: bool,
    ) -> Vec<LifecycleAction> {
        if self.state != State::Starting {
            return Vec::new();
        }
        let mut actions = vec![Record(NodeEvent::NotStarted { why: why.to_owned() })];
        match permanent {
            true => actions.extend(self.give_up(why.to_owned())),
            false => actions.extend(self.crashed(now, why)),
        }
        actions
    }

    /// Handles the exit of the process. `last_output` is the end of its output.
    pub fn exited(&mut self, now: Instant, exit: Exit, last_output: &str) -> Vec<LifecycleAction> {
        let was = self.state;
        self.process = false;
        self.last_exit = Some(exit.to_string());
        self.deadline = None;
        if was == State::Stopping {
            let stopped = match self.expired_grace {
                Some(grace) => NodeEvent::StoppedByForce { grace, output: String::new() },
                None => NodeEvent::Stopped { exit, output: String::new() },
            };
            self.state = State::Stopped;
            let mut actions = vec![Record(stopped)];
            if self.after_stop == AfterStop::StartAgain {
                actions.extend(self.start(StartReason::Asked));
            }
            return actions;
        }
        let mut actions = vec![Record(NodeEvent::Exited { exit, output: String::new() })];
        if self.killed_on_purpose {
            actions.extend(self.restart(StartReason::Killed));
        } else if exit == Exit::Code(EXIT_REFUSED) {
            actions.extend(self.give_up(with_output("it refuses to run", last_output)));
        } else {
            let why = with_output(&format!("it exited unexpectedly ({exit})"), last_output);
            actions.extend(self.crashed(now, &why));
        }
        actions
    }

    fn crashed(&mut self, now: Instant, why: &str) -> Vec<LifecycleAction> {
        let window = Duration::from_millis(self.policy.crash_loop_within_millis);
        self.crashes.push_back(now);
        self.crashes.retain(|death| now.since(*death) <= window);
        let crashes = self.crashes.len() as u32;
        if crashes >= self.policy.crash_loop_deaths {
            return self.give_up(format!("{crashes} crashes within {window:?}; the last: {why}"));
        }
        self.problem = Some(why.to_owned());
        match backoff(&self.policy, crashes) {
            Duration::ZERO => self.restart(StartReason::Died),
            delay => {
                self.state = State::BackingOff;
                self.deadline = Some(now + delay);
                Vec::new()
            }
        }
    }

    fn restart(&mut self, reason: StartReason) -> Vec<LifecycleAction> {
        if reason == StartReason::Died {
            self.restarts = self.restarts.saturating_add(1);
        }
        self.spawn(reason)
    }

    fn give_up(&mut self, problem: String) -> Vec<LifecycleAction> {
        self.state = State::CrashLooping;
        self.deadline = None;
        self.problem = Some(problem.clone());
        vec![Record(NodeEvent::GivenUp { problem })]
    }

    /// Forgets the recent crashes, because their cause has ended.
    pub fn forget_crashes(&mut self) -> Vec<LifecycleAction> {
        self.crashes.clear();
        Vec::new()
    }

    /// Handles a response of the node.
    pub fn answered(&mut self) -> Vec<LifecycleAction> {
        let before = self.state;
        let report = match before {
            State::Starting => Record(NodeEvent::Running),
            State::Unresponsive => Record(NodeEvent::Responsive),
            State::Paused => Record(NodeEvent::Resumed { by: Actor::AnotherProcess }),
            _ => return Vec::new(),
        };
        if !self.process {
            return Vec::new();
        }
        self.state = State::Running;
        self.problem = None;
        vec![report]
    }

    /// Handles a process that is alive but has not responded for too long.
    pub fn silent(&mut self, silence: Duration) -> Vec<LifecycleAction> {
        if self.state != State::Running {
            return Vec::new();
        }
        self.state = State::Unresponsive;
        self.problem = Some(format!("alive, but has not answered for over {silence:?}"));
        vec![Record(NodeEvent::Unresponsive { silence })]
    }

    /// Handles a process that was suspended without a request to the supervisor.
    pub fn seen_paused(&mut self) -> Vec<LifecycleAction> {
        match self.state {
            State::Starting | State::Running | State::Unresponsive if self.process => {
                self.state = State::Paused;
                vec![Record(NodeEvent::Paused { by: Actor::AnotherProcess })]
            }
            _ => Vec::new(),
        }
    }

    /// Handles the passing of time. Acts if the deadline has expired.
    pub fn elapsed(&mut self, now: Instant) -> Vec<LifecycleAction> {
        if self.deadline.is_none_or(|deadline| deadline > now) {
            return Vec::new();
        }
        match self.state {
            State::BackingOff => self.restart(StartReason::Died),
            State::Stopping => {
                self.deadline = None;
                self.expired_grace = Some(self.grace);
                vec![LifecycleAction::Send(Signal::Kill)]
            }
            _ => {
                self.deadline = None;
                Vec::new()
            }
        }
    }
}

/// Returns the delay before the restart after `crashes` recent crashes.
fn backoff(policy: &Supervision, crashes: u32) -> Duration {
    match crashes {
        0 | 1 => Duration::ZERO,
        n => {
            let factor = 1u64.checked_shl(n - 2).unwrap_or(u64::MAX);
            let millis = policy.backoff_min_millis.saturating_mul(factor);
            Duration::from_millis(millis.min(policy.backoff_max_millis))
        }
    }
}

fn with_output(what: &str, last_output: &str) -> String {
    match last_output.trim() {
        "" => what.to_owned(),
        output => format!("{what}: {output}"),
    }
}

#[cfg(test)]
mod tests;
