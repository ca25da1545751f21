//! The commands of `kvctl chaos` that inject, list and end faults.

pub mod fault_args;
pub mod heal;
pub mod inject;
pub mod status;
pub mod wait;
