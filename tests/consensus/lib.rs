//! Tests of the Raft core. They have a package of their own, so that an edit of the core compiles
//! only the few crates that they need: `make test CRATE=consensus`.

#![cfg(test)]

mod paper;
mod raft;
mod spec;
