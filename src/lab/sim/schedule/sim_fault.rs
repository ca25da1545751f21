//! The faults that the simulator draws and applies.

use std::fmt;
use std::ops::Range;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{CrashLoss, OperatorRequest, Target};
use crate::serde_time::{millis, millis_range};
use crate::snapshot_fault::SnapshotFault;
use kvraft_chaos::catalog::Damage;
use kvraft_chaos::link::Policy;
use kvraft_types::NodeId;

/// Fault of a simulated cluster. Damage has no effect if it would exceed the limit of the run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SimFault {
    /// Crashes the node, which restarts when the fault ends.
    Crash {
        target: Target,
        loss: CrashLoss,
    },
    /// Crashes all nodes at once.
    PowerCut {
        loss: CrashLoss,
    },
    /// Pauses the node without its knowledge.
    Pause {
        target: Target,
    },
    /// Separates these nodes from all others.
    Split {
        group: Vec<NodeId>,
    },
    /// Cuts all links from and to the node.
    Isolate {
        target: Target,
    },
    /// Cuts the links to the node.
    Deafen {
        target: Target,
    },
    /// Cuts the links from the node.
    Mute {
        target: Target,
    },
    /// Cuts one link, in one direction or both.
    Cut {
        from: Target,
        to: Target,
        both: bool,
    },
    /// Lets each node reach only two neighbours.
    Ring,
    /// Applies a policy to all links.
    Noise {
        policy: Policy,
    },
    /// Applies a policy to the links from and to the node.
    NoiseAround {
        target: Target,
        policy: Policy,
    },
    SlowDisk {
        target: Target,
        #[serde(rename = "latency_millis", with = "millis_range")]
        latency: Range<Duration>,
    },
    FullDisk {
        target: Target,
    },
    /// Makes a sync fail, after which the node must stop.
    FailedSync {
        target: Target,
    },
    /// Makes the node's clock run at this rate.
    Drift {
        target: Target,
        rate: f64,
    },
    /// Moves the node's clock forward.
    Jump {
        target: Target,
        #[serde(rename = "by_millis", with = "millis")]
        by: Duration,
    },
    /// Makes the node start an election, whatever its state.
    Campaign {
        target: Target,
    },
    /// Crashes the node and flips a bit of its log, at a `position` from 0 to 1.
    CorruptLog {
        target: Target,
        position: f64,
    },
    /// Crashes the node and shortens, zeroes or deletes a segment of its log.
    LoseEnd {
        target: Target,
        damage: Damage,
        position: f64,
    },
    /// Damages one of the node's snapshots.
    DamageSnapshot {
        target: Target,
        fault: SnapshotFault,
    },
    /// Crashes the node and empties its disk.
    Wipe {
        target: Target,
    },
    /// Restarts the node with a newer program.
    Upgrade {
        target: Target,
    },
    /// Sends an operator's request.
    Operator(OperatorRequest),
}

impl SimFault {
    /// Returns true if the fault has a duration, and false if it happens in one moment.
    pub fn lasts(&self) -> bool {
        match self {
            SimFault::Campaign { .. } | SimFault::Jump { .. } | SimFault::Operator(_) => false,
            SimFault::DamageSnapshot { fault, .. } => fault.crashes,
            _ => true,
        }
    }

    /// Returns the targets that the fault names.
    pub(crate) fn targets_mut(&mut self) -> Vec<&mut Target> {
        use {OperatorRequest as Request, SimFault as Kind};
        match self {
            Kind::Cut { from, to, .. } => vec![from, to],
            Kind::Crash { target, .. }
            | Kind::NoiseAround { target, .. }
            | Kind::SlowDisk { target, .. }
            | Kind::Drift { target, .. }
            | Kind::Jump { target, .. }
            | Kind::CorruptLog { target, .. }
            | Kind::LoseEnd { target, .. }
            | Kind::DamageSnapshot { target, .. }
            | Kind::Pause { target }
            | Kind::Isolate { target }
            | Kind::Deafen { target }
            | Kind::Mute { target }
            | Kind::FullDisk { target }
            | Kind::FailedSync { target }
            | Kind::Campaign { target }
            | Kind::Wipe { target }
            | Kind::Upgrade { target }
            | Kind::Operator(
                Request::Demote { target }
                | Request::Remove { target }
                | Request::Replace { target }
                | Request::Snapshot { target }
                | Request::Transfer { to: Some(target) },
            ) => vec![target],
            Kind::PowerCut { .. }
            | Kind::Split { .. }
            | Kind::Ring
            | Kind::Noise { .. }
            | Kind::Operator(_) => Vec::new(),
        }
    }

    /// True if it damages a log or a snapshot.
    pub(crate) fn damages_file(&self) -> bool {
        matches!(self, SimFault::CorruptLog { .. } | SimFault::DamageSnapshot { .. })
    }
}

impl fmt::Display for SimFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let loss = |loss: &CrashLoss| match loss {
            CrashLoss::Nothing => "its disk keeps everything",
            CrashLoss::Unsynced => "its disk loses unsynced writes",
            CrashLoss::Some => "its disk loses some unsynced writes",
        };
        match self {
            SimFault::Crash { target, loss: lost } => {
                write!(f, "{target} crashes, {}", loss(lost))
            }
            SimFault::PowerCut { loss: lost } => {
                write!(f, "every node crashes, and {}", loss(lost))
            }
            SimFault::Pause { target } => write!(f, "{target} is paused"),
            SimFault::Split { group } => {
                let ids: Vec<_> = group.iter().map(NodeId::to_string).collect();
                let (s, are) = if ids.len() == 1 { ("", "is") } else { ("s", "are") };
                write!(f, "node{s} {} {are} cut off from the others", ids.join(","))
            }
            SimFault::Isolate { target } => write!(f, "{target} is cut off"),
            SimFault::Deafen { target } => write!(f, "nothing reaches {target}"),
            SimFault::Mute { target } => write!(f, "nothing leaves {target}"),
            SimFault::Cut { from, to, both: true } => write!(f, "{from} and {to} are cut off"),
            SimFault::Cut { from, to, both: false } => write!(f, "{from} does not reach {to}"),
            SimFault::Ring => f.write_str("each node reaches two neighbours only"),
            SimFault::Noise { policy } => write!(f, "every link {}", noise(policy)),
            SimFault::NoiseAround { target, policy } => {
                write!(f, "each link of {target} {}", noise(policy))
            }
            SimFault::SlowDisk { target, latency } => {
                write!(f, "the disk of {target} takes {latency:?}")
            }
            SimFault::FullDisk { target } => write!(f, "the disk of {target} is full"),
            SimFault::FailedSync { target } => write!(f, "the disk of {target} fails to sync"),
            SimFault::Drift { target, rate } => {
                write!(f, "the clock of {target} runs at {rate:.2}")
            }
            SimFault::Jump { target, by } => {
                write!(f, "the clock of {target} jumps ahead by {by:?}")
            }
            SimFault::Campaign { target } => write!(f, "{target} starts an election"),
            SimFault::CorruptLog { target, .. } => write!(f, "the disk of {target} is corrupted"),
            SimFault::LoseEnd { target, damage, .. } => {
                write!(f, "a segment of {target} {}", damage.words())
            }
            SimFault::DamageSnapshot { target, fault } => {
                write!(f, "the snapshot of {target} {}", fault.words())
            }
            SimFault::Wipe { target } => write!(f, "{target} loses its disk"),
            SimFault::Upgrade { target } => {
                write!(f, "{target} is started with a newer program")
            }
            SimFault::Operator(request) => write!(f, "an operator wants {request}"),
        }
    }
}

/// Describes the effects of a noisy link.
fn noise(policy: &Policy) -> String {
    let mut parts = Vec::new();
    let percent = |p: f64| format!("{:.0} %", p * 100.0);
    if policy.loss > 0.0 {
        parts.push(format!("loses {}", percent(policy.loss)));
    }
    if policy.duplicate > 0.0 {
        parts.push(format!("duplicates {}", percent(policy.duplicate)));
    }
    if policy.reorder > 0.0 {
        let (share, hold) = (percent(policy.reorder), policy.reorder_hold);
        parts.push(format!("holds {share} back for {hold:?}"));
    }
    if !policy.delay.is_zero() {
        parts.push(format!("takes {:?} ± {:?}", policy.delay, policy.jitter));
    }
    match parts.is_empty() {
        true => "works normally".to_owned(),
        false => parts.join(", "),
    }
}
