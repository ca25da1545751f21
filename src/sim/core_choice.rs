//! Choice of the consensus core that a run simulates.
//!
//! The choice is made in this crate, so that the simulator is compiled with this crate's
//! optimisation and not with that of its caller.

use serde::{Deserialize, Serialize};

use super::{Report, Schedule, SimulationOptions, draw, simplex, simulate};
use kvraft_consensus::raft::Raft;
use kvraft_consensus::{Consensus, FaultModel};
use kvraft_simplex::Simplex;

/// Runs `schedule` with Raft. Records an event trace if `tracing` is true.
pub fn run_schedule(schedule: Schedule, tracing: bool) -> Report {
    simulate::<Raft>(schedule, tracing)
}

/// Consensus algorithm of a simulated cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Algorithm {
    #[default]
    Raft,
    /// Simplex, with nodes that lie.
    Bft,
}

impl Algorithm {
    pub const ALL: [Algorithm; 2] = [Algorithm::Raft, Algorithm::Bft];

    /// Returns its name on the command line.
    pub fn slug(self) -> &'static str {
        match self {
            Algorithm::Raft => "raft",
            Algorithm::Bft => "bft",
        }
    }

    pub fn fault_model(self) -> FaultModel {
        match self {
            Algorithm::Raft => Raft::FAULT_MODEL,
            Algorithm::Bft => Simplex::FAULT_MODEL,
        }
    }

    /// Draws the schedule of `seed`.
    pub fn draw(self, seed: u64, plan: &SimulationOptions) -> Schedule {
        let mut schedule = draw(seed, plan);
        if self == Algorithm::Bft {
            simplex::adapt(&mut schedule);
        }
        schedule
    }

    /// Runs `schedule`. Records an event trace if `tracing` is true.
    pub fn run_schedule(self, schedule: Schedule, tracing: bool) -> Report {
        match self {
            Algorithm::Raft => run_schedule(schedule, tracing),
            Algorithm::Bft => simulate::<Simplex>(schedule, tracing),
        }
    }

    /// Runs the schedule drawn from `seed`.
    pub fn run(self, seed: u64, plan: &SimulationOptions) -> Report {
        self.run_schedule(self.draw(seed, plan), false)
    }
}
