//! Tests of a user's own program: `kvctl chaos test`.
//!
//! A [`run`] starts the program under a scenario, and collects a [`record`] of its calls, its
//! output and the store's changes. A [`plan`] draws scenarios that aim at the calls of a run
//! without faults. The exit code is the verdict, because only the program knows what it must
//! guarantee. A [`reduction`], [`findings`] and the [`report`] help to explain it.

pub mod findings;
pub mod plan;
pub mod record;
pub mod reduction;
pub mod report;
pub mod run;
