//! Events in the life of a node, and their sentences for the history.

use std::fmt;
use std::time::Duration;

use nix::libc::{SIGKILL, SIGPIPE, SIGTERM};

use super::StartReason;
use crate::process::Exit;
use kvraft_control::{Cause, EventKind};

/// Event in the life of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeEvent {
    Adopted {
        is_paused: bool,
    },
    Started {
        pid: u32,
        reason: StartReason,
    },
    NotStarted {
        why: String,
    },
    /// The node has answered for the first time since its start.
    Running,
    Unresponsive {
        silence: Duration,
    },
    Responsive,
    Paused {
        by: Actor,
    },
    Resumed {
        by: Actor,
    },
    /// The node was killed on request, and starts again.
    Killed,
    KilledToStayDown,
    /// `output` is the end of what the process printed, or empty.
    Exited {
        exit: Exit,
        output: String,
    },
    Stopped {
        exit: Exit,
        output: String,
    },
    /// The node was killed because it did not stop within its grace period.
    StoppedByForce {
        grace: Duration,
        output: String,
    },
    StoppedWithoutProcess,
    GivenUp {
        problem: String,
    },
}

/// Sender of a signal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Actor {
    Supervisor,
    AnotherProcess,
}

impl NodeEvent {
    pub fn kind(&self) -> EventKind {
        match self {
            NodeEvent::Adopted { .. } => EventKind::NodeAdopted,
            NodeEvent::Started { .. } => EventKind::NodeStarted,
            NodeEvent::NotStarted { .. } => EventKind::NodeNotStarted,
            NodeEvent::Running => EventKind::NodeRunning,
            NodeEvent::Unresponsive { .. } => EventKind::NodeUnresponsive,
            NodeEvent::Responsive => EventKind::NodeResponsive,
            NodeEvent::Paused { .. } => EventKind::NodePaused,
            NodeEvent::Resumed { .. } => EventKind::NodeResumed,
            NodeEvent::Killed | NodeEvent::KilledToStayDown => EventKind::NodeKilled,
            NodeEvent::Exited { .. } => EventKind::NodeExited,
            NodeEvent::Stopped { .. }
            | NodeEvent::StoppedByForce { .. }
            | NodeEvent::StoppedWithoutProcess => EventKind::NodeStopped,
            NodeEvent::GivenUp { .. } => EventKind::NodeCrashLooping,
        }
    }

    /// Adds the last output of the process to the event of its exit.
    pub fn quote(&mut self, last_output: &str) {
        if let NodeEvent::Exited { output, .. }
        | NodeEvent::Stopped { output, .. }
        | NodeEvent::StoppedByForce { output, .. } = self
        {
            output.push_str(last_output);
        }
    }

    pub fn cause(&self) -> Cause {
        match self {
            NodeEvent::Started { reason: StartReason::Asked, .. }
            | NodeEvent::Paused { by: Actor::Supervisor }
            | NodeEvent::Resumed { by: Actor::Supervisor }
            | NodeEvent::Killed => Cause::Request,
            // A node answers SIGTERM with an orderly stop.
            NodeEvent::Exited { exit: Exit::Code(0) | Exit::Signal(SIGKILL | SIGTERM), .. } => {
                Cause::Signal
            }
            NodeEvent::Exited { exit, output } if output.is_empty() => match exit {
                // etcd writes its log to its sidecar.
                Exit::Signal(SIGPIPE) => Cause::Signal,
                Exit::Unknown => Cause::Unobserved,
                _ => Cause::Other,
            },
            _ => Cause::Other,
        }
    }
}

impl fmt::Display for NodeEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NodeEvent::Adopted { is_paused: false } => write!(f, "found running"),
            NodeEvent::Adopted { is_paused: true } => write!(f, "found running, paused"),
            NodeEvent::Started { pid, reason } => write!(f, "pid {pid} ({})", reason.as_str()),
            NodeEvent::NotStarted { why } => write!(f, "{why}"),
            NodeEvent::Running => write!(f, "it answers"),
            NodeEvent::Unresponsive { silence } => write!(f, "no answer for over {silence:?}"),
            NodeEvent::Responsive => write!(f, "it answers again"),
            NodeEvent::Paused { by } | NodeEvent::Resumed { by } => match by {
                Actor::Supervisor => write!(f, "on request"),
                Actor::AnotherProcess => write!(f, "by another process"),
            },
            NodeEvent::Killed => write!(f, "on request"),
            NodeEvent::KilledToStayDown => write!(f, "stays down"),
            NodeEvent::Exited { exit, output } | NodeEvent::Stopped { exit, output } => {
                write!(f, "{exit}{}", quoted(output))
            }
            NodeEvent::StoppedByForce { grace, output } => {
                write!(f, "killed because it did not exit within {grace:?}{}", quoted(output))
            }
            NodeEvent::StoppedWithoutProcess => write!(f, "it had no process"),
            NodeEvent::GivenUp { problem } => write!(f, "{problem}"),
        }
    }
}

fn quoted(output: &str) -> String {
    if output.is_empty() { String::new() } else { format!(": {output}") }
}
