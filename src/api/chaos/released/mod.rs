//! Faults in their released shapes.
//!
//! The released [`NodeFault`] is an exhaustive enum, so it cannot get another fault. Neither can
//! the types that contain it, nor their counterparts in `control.capnp`. This module keeps them for
//! the library, for that schema and for a node's [`FaultTable`](crate::FaultTable). Each converts
//! to its working type. The opposite conversion fails for a newer fault.

mod conversions;
mod methods;
pub(crate) mod node_selector;
mod selectors;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::link::Policy;
use crate::{ClockFault, ClusterProgress, DirectedLink, FaultId, Flap};
use kvraft_config::DiskFaultPolicy;
use kvraft_consensus::Lie;
use kvraft_types::NodeId;

pub use node_selector::{NewerFault, NodeSelector};
pub use selectors::{
    LinkSelector, Links, SpannedSelector, groups, links, nodes, released_list, working_list,
};

/// Kinds of link faults. One fault may have several of them.
pub const LINK_KINDS: [&str; 12] = [
    "partition",
    "isolate",
    "one-way",
    "rings",
    "bridge",
    "cut",
    "stall",
    "loss",
    "dup",
    "rate",
    "delay",
    "reorder",
];

/// Kinds of node faults.
pub const NODE_KINDS: [&str; 15] = [
    "pause",
    "kill",
    "terminate",
    "crash-loop",
    "slow-cpu",
    "memory",
    "clock",
    "disk-slow",
    "disk-full",
    "disk-read-errors",
    "disk-write-errors",
    "disk-sync-error",
    "disk-forget",
    "disk-tear",
    "corrupt",
];

/// Kind of a node fault that makes the node lie.
pub const LIAR: &str = "liar";

/// Kind of a hidden fault, as in a drill.
pub const HIDDEN: &str = "hidden";

/// Fault of a node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(into = "crate::NodeFault", try_from = "crate::NodeFault")]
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

/// Requested fault.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(into = "crate::FaultSpec", try_from = "crate::FaultSpec")]
pub enum FaultSpec {
    /// Groups that do not reach each other. Nodes outside of all groups form another one.
    Partition { groups: Vec<Vec<NodeSelector>> },
    /// Nodes that reach no other node, and that no other node reaches.
    Isolate { nodes: Vec<NodeSelector> },
    /// Messages from `from` do not reach `to`. The opposite direction works.
    OneWay { from: Vec<NodeSelector>, to: Vec<NodeSelector> },
    /// Every node reaches a majority, and no two nodes reach the same one.
    Rings,
    /// Two halves, and one node that reaches both.
    Bridge { node: NodeSelector },
    /// Any disturbance of links, from a delay to a cut of individual links.
    Link { links: Links, policy: Policy },
    /// Fault of the nodes themselves, not of their links.
    Node { nodes: Vec<NodeSelector>, fault: NodeFault },
    /// Hidden fault of a drill. It can only be shown, not requested.
    Hidden,
}

/// Request to inject a fault.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(into = "crate::Injection", try_from = "crate::Injection")]
pub struct Injection {
    pub wish: FaultSpec,
    pub flap: Option<Flap>,
    /// Duration of the fault. Without one, it lasts until `heal`.
    pub duration_millis: Option<u64>,
    /// Owner of the fault: a person or a scenario.
    pub by: String,
    /// Hides the fault from others while it is active.
    pub blind: bool,
}

/// Active fault.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(into = "crate::Fault", try_from = "crate::Fault")]
pub struct Fault {
    pub id: FaultId,
    /// Fault as it was requested.
    pub wish: FaultSpec,
    /// Affected links, each in one direction.
    pub links: BTreeSet<DirectedLink>,
    pub policy: Policy,
    /// Affected nodes.
    pub nodes: BTreeSet<NodeId>,
    /// Affected nodes for which the fault is over: their disk has already failed its one sync, or
    /// an operator has stopped them meanwhile and wants them to stay down.
    pub spent: BTreeSet<NodeId>,
    pub flap: Option<Flap>,
    /// Unix time in milliseconds.
    pub since_millis: u64,
    /// Unix time in milliseconds. `None` if the fault lasts until `heal`.
    pub until_millis: Option<u64>,
    pub by: String,
    pub blind: bool,
    /// Progress of the cluster at the start of the fault.
    pub at_begin: ClusterProgress,
}
