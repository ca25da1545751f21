//! Commands that watch and examine a cluster.

pub mod alarm;
pub mod console;
pub mod doctor;
pub mod ops;
