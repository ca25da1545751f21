//! Nemesis: draws the steps of a run from a seed, without end.
//!
//! It alternates between [rounds](plan) of random faults, and sequences of faults that are aimed at
//! certain moments. Like the steps of a file, these go to the [runner](crate::step_runner).

pub mod admin_kinds;
pub mod fault_kinds;
mod forced_snapshots;
mod pace;
pub mod plan;
pub mod random_faults;
mod sequence_steps;
mod sequences;
mod source;
