//! Raft as a deterministic value. [`raft`] is the algorithm, written as a course. Everything else
//! is the [interface](kvraft_core_api) that it implements, which lists the duties of a driver.
//!
//! # Example
//!
//! ```
#![doc = include_str!("examples/three_nodes.rs")]
//! ```

#![warn(missing_docs)]

// The chapters lie beside this file.
#[path = "mod.rs"]
pub mod raft;

pub use kvraft_core_api::*;
