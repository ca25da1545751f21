//! Every injectable fault, on a running cluster. Each test checks the fault's effect, and that
//! healing leaves no trace of it.
//!
//! Tests of delays assert only lower bounds on durations, because the machine may be busy.

mod clocks;
mod disks;
mod links;
mod pause;
mod processes;
mod slowness;
mod support;
