//! Tests of a user's own program: `kvctl chaos test`.
//!
//! A [`run`] starts the [`program`] and its [`services`] under a scenario, and collects a
//! [`record`] of its calls, its output and the store's changes. The first run has no faults, and
//! shows the [`phases`] of each client. The [`catalogue`] has a [`plan`] for each fault that can
//! meet a phase, and the [`planner`] decides their order.
//!
//! The exit code is the verdict, because only the program knows what it must guarantee. A
//! [`classification`], a [`reduction`], [`findings`] and the [`report`] help to explain it.
//!
//! A [`kubernetes`] controller reaches the store through an API server, which then is the only
//! client. Its plans and findings refer to resources and requests instead of keys and calls.

pub mod catalogue;
pub mod classification;
pub mod findings;
pub mod kubernetes;
pub mod phases;
pub mod plan;
pub mod planner;
pub mod program;
pub mod record;
pub mod reduction;
pub mod report;
pub mod run;
pub mod services;
mod store_changes;
mod timeline;
