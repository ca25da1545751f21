//! Faults between a named client and the nodes.
//!
//! A named client has ports of its own, on which a relay enforces these faults. Each is something
//! that a correct etcd on a bad network could do. A program that fails under one therefore has a
//! bug, and has not merely met an impossible server.

mod fault;
pub mod method;
mod spec;

pub use fault::{ClientFault, ClientInjection, follow_partition, is_on, next_change, start};
pub use spec::{
    CLIENT_KINDS, ClientFaultKind, ClientFaultSpec, Direction, TransientError, check_client_name,
    default_method, validate,
};
