//! Tests that start no process and never wait. They share one binary, because each binary compiles
//! and links much of the same code again.

mod fuzz;
mod layering;
mod manual;
mod mutation;
mod paper;
mod raft;
mod released_crates;
mod released_store;
mod replica;
mod scenario_sim;
mod sim;
mod spec;
