//! Faults between a named client and the nodes.
//!
//! A named client has ports of its own, on which a relay enforces these faults. Each is something
//! that a correct etcd, or a correct API server of Kubernetes, could do on a bad network. A program
//! that fails under one therefore has a bug, and has not merely met an impossible server.

mod catalog;
mod description;
mod fault;
mod kind;
mod method;
mod spec;
mod verb;

pub use catalog::{ALL, describe};
pub use description::{Description, Filter, Parameter, Target};
pub use fault::{ClientFault, ClientInjection, follow_partition, is_on, next_change, start};
pub use kind::{ClientFaultKind, TransientError};
pub use method::{CallSelector, Method, PROPOSALS};
pub use spec::{ClientFaultSpec, Direction, check_client_name, selected_calls, validate};
pub use verb::Verb;
