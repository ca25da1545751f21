//! Faults of a node itself, not of its links.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::ClockFault;
use super::link::MAX_DELAY;
use kvraft_consensus::Lie;
use kvraft_storage::DiskFaultPolicy;

/// Fault of a node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum NodeFault {
    /// Suspends the process (SIGSTOP). Its sockets stay open.
    Pause,
    /// Kills the process (SIGKILL), which stays down.
    Kill,
    /// Terminates the process (SIGTERM), which stays down.
    Terminate,
    /// Kills the process again and again, and starts it each time.
    CrashLoop { every_millis: u64 },
    /// Limits the process to this fraction of a CPU's time. It is suspended for the rest.
    SlowCpu { share: f64 },
    /// Limits the memory for the node's data. A node that needs more ends.
    Memory { bytes: u64 },
    /// Disturbs the clock.
    Clock(ClockFault),
    /// Disturbs the disk.
    Disk(DiskFaultPolicy),
    /// Kills the process and flips a bit of its log while it is down: in this segment (counted from
    /// the oldest, 0), or in any.
    Corrupt { segment: Option<u64> },
    /// Makes the node lie to its peers or to its clients.
    Liar { lies: BTreeSet<Lie> },
}

impl NodeFault {
    /// Returns the fault of a node that tells `lies`, or that equivocates if there are none.
    pub fn liar(lies: BTreeSet<Lie>) -> NodeFault {
        NodeFault::Liar { lies: if lies.is_empty() { [Lie::Equivocate].into() } else { lies } }
    }

    /// Checks the parameters.
    pub fn validate(&self) -> Result<(), String> {
        match self {
            NodeFault::CrashLoop { every_millis } => {
                let range = 10..=MAX_DELAY.as_millis() as u64;
                match range.contains(every_millis) {
                    true => Ok(()),
                    false => Err("the interval between kills must be from 10 ms to 1 h".into()),
                }
            }
            NodeFault::SlowCpu { share } if !(0.01..1.0).contains(share) => {
                Err("a slow node must get 1 % to 99 % of the CPU time".to_owned())
            }
            NodeFault::Memory { bytes: 0 } => {
                Err("the memory limit must be above zero: kill the node instead".to_owned())
            }
            NodeFault::Liar { lies } if lies.is_empty() => Err("a liar needs a lie".to_owned()),
            NodeFault::Clock(clock) => clock.validate(),
            NodeFault::Disk(disk) => disk.validate().map_err(|error| error.to_string()),
            _ => Ok(()),
        }
    }

    /// Returns true if the node cannot take part in the cluster while the fault is active.
    pub fn takes_away(&self) -> bool {
        matches!(self, NodeFault::Pause) || self.keeps_down()
    }

    /// Returns true if the node has no process while the fault is active.
    pub fn keeps_down(&self) -> bool {
        use NodeFault::{Corrupt, Kill, Terminate};
        matches!(self, Kill | Terminate | Corrupt { .. })
    }

    /// Returns true if the node itself enforces the fault, and ends it when its time is over.
    pub fn is_enforced_by_node(&self) -> bool {
        matches!(self, NodeFault::Clock(_) | NodeFault::Disk(_) | NodeFault::Liar { .. })
    }
}

/// Formats the name of the fault. The nodes and [`NodeFault::details`] follow it.
impl fmt::Display for NodeFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            NodeFault::Pause => "pause",
            NodeFault::Kill => "kill",
            NodeFault::Terminate => "terminate",
            NodeFault::CrashLoop { .. } => "crash-loop",
            NodeFault::SlowCpu { .. } => "slow-cpu",
            NodeFault::Memory { .. } => "memory",
            NodeFault::Clock(_) => "clock",
            NodeFault::Disk(_) => "disk",
            NodeFault::Corrupt { .. } => "corrupt",
            NodeFault::Liar { .. } => "liar",
        })
    }
}

impl NodeFault {
    /// Describes the parameters of the fault.
    pub fn details(&self) -> String {
        match self {
            NodeFault::Pause | NodeFault::Kill | NodeFault::Terminate => String::new(),
            NodeFault::CrashLoop { every_millis } => format!("every {every_millis} ms"),
            NodeFault::SlowCpu { share } => format!("to {} %", (share * 1e4).round() / 1e2),
            NodeFault::Memory { bytes } => format!("limited to {bytes} bytes"),
            NodeFault::Clock(clock) => clock.to_string(),
            NodeFault::Disk(disk) => disk.to_string(),
            NodeFault::Liar { lies } => {
                lies.iter().map(|lie| lie.slug()).collect::<Vec<_>>().join(", ")
            }
            NodeFault::Corrupt { segment: None } => "a bit of its log".to_owned(),
            NodeFault::Corrupt { segment: Some(segment) } => {
                format!("a bit of segment {segment} of its log")
            }
        }
    }
}
