//! Checks histories against models of a store.
//!
//! This crate does not know where a history comes from: the simulator, a real cluster or another
//! store. Each operation has the times of its call and its return, a request and a response. The
//! question is whether a single copy of the data that handles one operation at a time could have
//! given all clients the same responses.
//!
//! ```
#![doc = include_str!("examples/stale_read.rs")]
//! ```
//!
//! 1. [`history`]: the file format, and the validation of its lines.
//! 2. [`model`]: the interface of a model. [`register`]: the model of one key. [`multi_key`]: the
//!    model of several keys that change together. [`values`]: the values of the keys.
//! 3. [`linearizable`]: the search for an order that explains every response.
//! 4. [`judge`]: the verdict on all keys.
//! 5. [`shrink`]: the smallest contradictory part of a history. [`explanation`]: the explanation of
//!    that part for readers.
//! 6. `store`: the model for whole responses with revisions, which needs no search.
//!
//! [`check`] does all of this. [`generate`] creates correct histories, to test the checker.

pub mod access;
#[doc(hidden)]
pub mod evidence;
pub mod explanation;
pub mod generate;
pub mod history;
pub mod judge;
pub mod kubernetes;
pub mod linearizable;
pub mod model;
pub mod multi_key;
mod property;
pub mod register;
pub mod shrink;
#[doc(hidden)]
pub mod store;
pub mod values;
mod verdict;

pub use history::{BadLine, History};
pub use judge::{Limits, Property, UnknownReason, Violation};
pub use verdict::{DEFAULT_MAX_STEPS, HistoryVerdict, check};

#[cfg(test)]
mod tests;
