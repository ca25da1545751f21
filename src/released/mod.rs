//! The edge of the library: every public path outside `testing`, and the released shapes of the
//! types that have changed since.
//!
//! Each file lists the names of one module, with the former names of renamed items. No file uses a
//! glob or re-exports a member's whole module, so a new `pub` item in a member crate stays internal
//! until it is listed here. Only the generated modules in `schema` follow their schemas.
//!
//! A type that has changed has a copy here, which converts to and from the current one. So does
//! every type whose methods take or return it. `scenario_shapes.rs` is compiled by the simulator.
//!
//! Renamed methods of the other types have forwarders in each crate's `deprecated.rs`. Items that
//! are generic over the consensus core are fixed to Raft here.

#![allow(deprecated, reason = "released names stay public")]

pub mod chaos;
#[cfg(feature = "programs")]
pub mod cli;
pub mod client;
pub mod codec;
pub mod config;
pub mod connection_limit;
pub mod consensus;
pub mod control;
pub mod etcd_client;
pub mod grpc;
pub mod known_bugs;
pub mod kv;
pub mod link;
#[cfg(feature = "node")]
pub mod node;
pub mod observe;
pub mod quota;
pub mod record;
pub mod replica;
pub mod retention;
pub mod rpc;
#[cfg(feature = "programs")]
pub mod scenario;
pub mod schema;
#[cfg(feature = "programs")]
pub mod sim;
pub mod storage;
pub mod supervisor;
pub mod text;
pub mod tls;
#[cfg(feature = "programs")]
pub mod trial;
pub mod types;
pub mod units;
pub mod verify;
