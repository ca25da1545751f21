//! Choice of the consensus core that a run simulates.
//!
//! The choice is made in this crate, so that the simulator is compiled with this crate's
//! optimisation and not with that of its caller.

use super::{Report, Schedule, simulate};
use kvraft_consensus::raft::Raft;

/// Runs `schedule`. Records an event trace if `tracing` is true.
pub fn run_schedule(schedule: Schedule, tracing: bool) -> Report {
    simulate::<Raft>(schedule, tracing)
}
