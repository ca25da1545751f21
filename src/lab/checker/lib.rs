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
//! [`check`] returns the verdict on a text in one of the formats of [`history`].

// Reading order:
//
// 1. `history`: the file format, and the validation of its lines.
// 2. `model`: the interface of a model. `register`: the model of one key. `multi_key`: the model of
//    several keys that change together. `values`: the values of the keys.
// 3. `linearizable`: the search for an order that explains every response.
// 4. `judge`: the verdict on all keys.
// 5. `shrink`: the smallest contradictory part of a history. `explanation`: the explanation of that
//    part for readers.
// 6. `store`: the model for whole responses with revisions, which needs no search.
//
// `generate` creates correct histories, to test the checker.

#![warn(missing_docs)]

#[doc(hidden)]
pub mod access;
#[doc(hidden)]
pub mod evidence;
#[doc(hidden)]
pub mod explanation;
#[doc(hidden)]
pub mod generate;
pub mod history;
#[doc(hidden)]
pub mod judge;
#[doc(hidden)]
pub mod linearizable;
#[doc(hidden)]
pub mod model;
mod multi_key;
mod property;
#[doc(hidden)]
pub mod register;
mod shrink;
#[doc(hidden)]
pub mod store;
mod values;
mod verdict;

pub use explanation::Explanation;
pub use history::BadLine;
pub use judge::{Property, UnknownReason, Violation};
pub use verdict::{HistoryVerdict, check};
#[doc(hidden)]
pub use {store::check_history, verdict::DEFAULT_MAX_STEPS};

#[cfg(test)]
mod tests;
