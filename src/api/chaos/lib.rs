//! Faults that are injected on purpose: requests, effects and end.
//!
//! ```text
//!   kvctl ──► spec ──► supervisor: resolve (who is the leader now?) ──► Fault, active until…
//!  (grammar)            │                                                 │
//!                       └── chaos status, heal, receipts      for each node its table
//!                                                                         │
//!                               node: policy of each of its links, now ◄──┘
//! ```
//!
//! # The problem
//!
//! A fault that outlives its purpose is worse than none, because someone else finds a cluster that
//! misbehaves for no reason. A fault is therefore a *lease*: it has an id, an owner, a start, and
//! usually an end.
//!
//! # The rules
//!
//! - *Faults of links.* Node i enforces the faults of the link from i to j, because the messages
//!   leave there ([`link`]). Each node therefore needs only its own part of every
//!   fault, its [`FaultTable`].
//! - *Faults of nodes.* A node itself enforces the faults of its clock and its disk, which are in
//!   the same table. The supervisor stops, kills or slows down its process ([`Effects`]).
//! - *End.* The node ends a fault by its own clock when the fault's time is over, because the
//!   supervisor may be gone by then. `heal` ends the fault earlier.
//! - *Persistence.* The supervisor keeps all faults in its state file. A node finds its part in
//!   `faults.json` in its directory. This file is written before the node starts, so a node in a
//!   partition starts inside it.
//! - *Roles.* A role (`leader`, `followers`, `majority`, `minority`) is resolved once, when the
//!   fault begins. A partition that followed the leader around would be another fault.
//!
//! The [`catalog`] describes each fault.
//!
//! Faults add up: a link with two faults is cut if either cuts it, has the delays of both, and so
//! on ([`FaultTable`]).
//!
//! This module uses neither a clock nor a socket. Times are Unix milliseconds, because faults
//! outlive processes.

mod clock_fault;
mod fault;
mod fault_table;
pub mod follower;
mod invalid_fault;
pub mod link;
mod network;
mod node_selector;
mod partition;
pub mod scenario;
mod skewed_clock;

pub use clock_fault::ClockFault;
pub use fault::catalog::{Effects, FaultKind, NodeFault};
pub use fault::grammar::{Mentions, SelectorParser, nodes};
pub use fault::members::{for_members, without_node};
pub use fault::{
    ClusterProgress, ClusterView, Fault, FaultId, FaultSpec, Flap, Healed, Injection, LinkSelector,
    Links, select_nodes,
};
pub use fault::{catalog, client};
pub use fault_table::{FaultTable, FaultTableEntry, link_faults};
pub use invalid_fault::InvalidFault;
pub use network::Network;
pub use node_selector::NodeSelector;
pub use skewed_clock::SkewedClock;

/// Link in one direction: from, to.
pub type DirectedLink = (kvraft_types::NodeId, kvraft_types::NodeId);
