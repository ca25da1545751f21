//! Tests that start no process and never wait. They share one binary, because each binary compiles
//! and links much of the same code again.

mod fuzz;
mod layering;
mod manual;
mod mutation;
mod replica;
mod scenario_sim;
mod sim;

/// The disk of the core's model, on which a fuzz target runs the core too.
#[allow(dead_code, reason = "the model uses the rest")]
#[path = "../consensus/spec/disk.rs"]
mod core_disk;
