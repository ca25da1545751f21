//! Operators' interface to nodes and supervisors: `schema/control.capnp` as plain Rust types.
//!
//! The node and the supervisor serve this interface; `kvctl` and the supervisor are its clients.
//! Cap'n Proto's readers and builders borrow from their message, cannot be compared or printed, and
//! have no domain types: a term and an index are both a `u64`. So every struct of the schema has a
//! counterpart here ([`NodeStatus`], [`ClusterStatus`], [`Event`] …) that owns its data and uses
//! the project's types. These types are also serialisable: `kvctl -o json` prints them as they are.
//!
//! Each type has `write` (into a builder, cannot fail) and `read` (from a reader). Input comes from
//! another process and may be invalid. An unknown word or an invalid address causes a
//! [`ControlError`] that names the field, never a panic.
//!
//! # Access control
//!
//! The control sockets are Unix sockets in directories with mode 0700. Any process that can connect
//! belongs to the owner and may do everything. There is no further authentication. A node's port
//! for clients offers a part of the calls, and checks the rights of users.

#[macro_use]
mod wire;

mod admin;
pub mod call_record;
mod client;
mod convert;
mod error;
mod event;
pub mod evidence;
mod faults;
pub mod health;
mod hold;
pub mod json;
mod monitoring;
pub mod named_clients;
pub mod own_view;
mod refusal;
pub mod relay;
mod remote;
mod requests;
pub mod service_monitor;
mod status;
mod traffic;
mod types;

pub use admin::{
    MAX_CHANGES, MAX_CHUNK, SnapshotClient, SnapshotDescription, admin_timeout, discard_log,
    read_changes, write_outcome,
};
pub use client::{MAX_GRACE, NodeClient, SupervisorClient};
pub use error::{ControlError, NOT_ALLOWED, STATUS_PROVES_NOTHING};
pub use event::{Cause, Event, EventKind};
pub use faults::{EndedFault, HealResult, InjectionResult};
pub use hold::{HeldNode, IN_FLIGHT_FILE, saved_messages_file};
pub use kvraft_health::{Health, HealthReport, Problem, ProblemKind};
pub use monitoring::{
    AlertWindows, FiringAlert, MonitoringRequest, MonitoringStatus, SidecarState, SidecarStatus,
    Throughput, VerdictReport,
};
pub use refusal::{ControlRefusal, RefusalKind};
pub use remote::MemberAddress;
pub use traffic::{LinkTraffic, ServedRequests};
pub use types::{
    Action, ClusterStatus, LeaderTransfer, MembershipIntent, NodeState, NodeStatus, PeerStatus,
    Retired, Role, SnapshotResult, State, Stopped,
};

#[cfg(test)]
mod tests;
