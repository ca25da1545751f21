//! Choice of the consensus core that a run simulates.
//!
//! The choice is made in this crate, so that the simulator is compiled with this crate's
//! optimisation and not with that of its caller.

use super::{Report, Schedule, SimulationOptions, draw, simplex, simulate};
use kvraft_consensus::raft::Raft;
use kvraft_core_api::Algorithm;
use kvraft_simplex::Simplex;

/// Runs `schedule` with Raft. Records an event trace if `tracing` is true.
pub fn run_schedule(schedule: Schedule, tracing: bool) -> Report {
    simulate::<Raft>(schedule, tracing)
}

/// Simulation of the core that an [`Algorithm`] names.
pub trait Simulate: Copy {
    /// Draws the schedule of `seed`.
    fn draw(self, seed: u64, plan: &SimulationOptions) -> Schedule;

    /// Runs `schedule`. Records an event trace if `tracing` is true.
    fn run_schedule(self, schedule: Schedule, tracing: bool) -> Report;

    /// Runs the schedule drawn from `seed`.
    fn run(self, seed: u64, plan: &SimulationOptions) -> Report {
        self.run_schedule(self.draw(seed, plan), false)
    }
}

impl Simulate for Algorithm {
    fn draw(self, seed: u64, plan: &SimulationOptions) -> Schedule {
        let mut schedule = draw(seed, plan);
        if self == Algorithm::Bft {
            simplex::adapt(&mut schedule);
        } else if schedule.hosts {
            (schedule.faults, schedule.clients) = Default::default();
        }
        schedule
    }

    fn run_schedule(self, schedule: Schedule, tracing: bool) -> Report {
        match self {
            Algorithm::Raft => simulate::<Raft>(schedule, tracing),
            Algorithm::Bft => simulate::<Simplex>(schedule, tracing),
        }
    }
}
