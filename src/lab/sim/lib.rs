//! Deterministic simulator: runs whole clusters in virtual time, from one seed.
//!
//! # The problem
//! The worst bugs in a consensus system need three things at once: a crash between two writes,
//! while a message is late, during an election. A test on a real cluster meets that combination
//! once a year, and then nobody can tell what happened.
//!
//! # The rule
//! Everything that decides a run is a value: time, randomness, the fate of each message, the data
//! that a disk loses. A run is therefore a function of its seed. It runs as fast as the machine can
//! compute, and it can be repeated, traced and shrunk. The simulator runs the *same* code as a
//! node: [`Replica`](kvraft_replica::Replica) with its core, log and state machine, and the
//! links' own policies. Some clients use etcd's API, through a node's own services (`etcd_api`).
//! Only the disk is [in memory](kvraft_storage::MemoryDisk).
//!
//! ```text
//!   seed ───► swarm ───► Schedule ───► run ───┬──► properties, after every step
//!                            ▲                ├──► trace, if requested
//!                          shrink             └──► Report: coverage, digest, what broke
//! ```
//!
//! Reading order: [`schedule`] (description of a run), [`swarm`] (from a seed to a schedule),
//! [`fault_patterns`] (fault sequences that chance would not produce), [`simulation`] (event loop),
//! [`faults`], [`clients`], [`properties`] (invariants), [`liveness`] (liveness once the faults
//! end), `damage_limit` (promises to damaged clusters), `slowness` (liveness on slow links and
//! disks), `greed` (overload), `readers` (client threads), [`server_settings`],
//! [`trace_logs`] (logs in the trace),
//! [`saved_run`] (runs in files). The [`scenario_runner`] runs [scenarios](kvraft_chaos::scenario)
//! written by users, and a [`script`] lets a test drive a run. Some seeds have [`users`] with
//! different rights, and some standalone [`hosts`]. Everything that depends on the consensus core
//! is behind [`SimulatedCore`], for [`raft`] and [`simplex`].
//!
//! # Caveats
//! The simulator finds only what it can produce. It does not cover races inside one step of a
//! thread's task, the real disk and sockets (they have tests of their own), and
//! faults that are missing from [`schedule::SimFault`].

mod addresses;
pub mod admin;
pub mod bug_search;
mod client_step;
pub mod clients;
mod core_choice;
pub mod coverage;
mod damage_limit;
mod disk_damage;
mod effects;
mod etcd_api;
mod etcd_step;
mod exit_hints;
pub mod fault_combinations;
pub mod fault_patterns;
pub mod faults;
pub mod format;
mod greed;
pub mod hosts;
pub mod known_bug_search;
pub mod liveness;
mod lost_end;
pub mod node;
pub mod node_step;
pub mod properties;
pub mod raft;
mod readers;
mod response;
pub mod saved_run;
pub mod scenario_runner;
pub mod scenario_state;
pub mod schedule;
pub mod script;
pub mod serde_time;
pub mod server_settings;
pub mod shrink;
mod sick_minority;
pub mod simplex;
pub mod simulation;
mod slowness;
pub mod snapshot_fault;
pub mod swarm;
mod thread_step;
pub mod trace;
pub mod trace_logs;
mod transcript;
pub mod users;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use kvraft_chaos::scenario::Finding;
use kvraft_types::Instant;
use properties::soundness;
use scenario_state::SimScenarioRunner;
use simulation::Simulation;

pub use core_choice::{Simulate, run_schedule};
pub use coverage::{Coverage, CoverageEvent};
pub use kvraft_core_api::Algorithm;
pub use properties::SimulatedCore;
pub use properties::{PropertyViolation, Rule};
pub use schedule::{RunSettings, Schedule};
pub use shrink::shrink;
pub use swarm::{Bias, SimulationOptions};

/// Result of a run.
#[derive(Clone, Debug, Default)]
pub struct Report {
    pub seed: u64,
    pub nodes: u64,
    /// Violated property and time of the violation, if there was one.
    pub broken: Option<(PropertyViolation, Instant)>,
    pub coverage: Coverage,
    /// Number of events processed.
    pub steps: u64,
    /// Virtual time that passed.
    pub lived: Duration,
    /// Number of acknowledged writes.
    pub acknowledged: u64,
    /// Number of key histories that the checker could not decide within its budget.
    pub undecided: u64,
    /// Hash of the run's events. Two runs are the same if their digests are equal.
    pub digest: u64,
    /// Results of the scenario's expectations.
    pub findings: Vec<Finding>,
    /// Lines of the event trace, if it was requested.
    pub story: Vec<String>,
    /// Time of each line of `story`.
    pub line_times: Vec<Instant>,
}

impl Report {
    fn with_trace(self, trace: trace::Trace) -> Report {
        let (story, line_times) = trace.into_parts();
        Report { story, line_times, ..self }
    }
}

/// Draws the schedule of `seed`.
pub fn draw(seed: u64, options: &SimulationOptions) -> Schedule {
    // The operator's procedures replace a minority of the hosts, which takes three.
    if swarm::HOST_SEEDS.contains(&seed) && options.nodes == SimulationOptions::default().nodes {
        let nodes = bug_search::WITH_MINORITY;
        return swarm::schedule(seed, &SimulationOptions { nodes, ..options.clone() });
    }
    swarm::schedule(seed, options)
}

/// Runs the schedule drawn from `seed`.
pub fn run(seed: u64, plan: &SimulationOptions) -> Report {
    run_schedule(draw(seed, plan), false)
}

/// Runs `schedule` with the core `C`.
fn simulate<C: SimulatedCore>(schedule: Schedule, tracing: bool) -> Report {
    let mut report = Report { seed: schedule.seed, nodes: schedule.nodes, ..Report::default() };
    if C::HAS_LEADER && schedule.hosts {
        return hosts::simulate::<C>(&schedule, tracing, report);
    }
    let fault_phase = schedule.duration;
    let mut simulation = match begin::<C>(schedule, tracing) {
        Ok(simulation) => simulation,
        Err(broken) => {
            report.broken = Some((broken, Instant::default()));
            return report;
        }
    };
    let result = catch_unwind(AssertUnwindSafe(|| {
        match simulation.stage {
            Some(_) => simulation.run_scenario()?,
            None => drop(simulation.run(Instant(fault_phase), |_| false)?),
        }
        simulation.heal()?;
        simulation.check_last_copies()?;
        simulation.clients.judge()?;
        simulation.judge_scenario()
    }));
    let outcome = result.unwrap_or_else(|panic| Err(panicked(&*panic)));
    simulation.finish();
    if let Err(broken) = &outcome {
        simulation.trace_logs();
        simulation
            .story
            .record(simulation.now, || format!("✗ {}: {}", broken.rule.name, broken.how));
    }
    report.broken = outcome.err().map(|broken| (broken, simulation.now));
    report.coverage = simulation.coverage.clone();
    report.steps = simulation.steps;
    report.lived = simulation.now.0;
    report.acknowledged = simulation.clients.acknowledged;
    report.undecided = simulation.clients.undecided;
    report.digest = simulation.digest;
    report.findings =
        simulation.stage.take().map(SimScenarioRunner::into_findings).unwrap_or_default();
    report.with_trace(simulation.story)
}

fn begin<C: SimulatedCore>(
    schedule: Schedule,
    tracing: bool,
) -> Result<Simulation<C>, PropertyViolation> {
    catch_unwind(AssertUnwindSafe(|| Simulation::new(schedule, tracing)))
        .unwrap_or_else(|panic| Err(panicked(&*panic)))
}

/// Reports a panic as a violation: a node found one of its own invariants broken.
fn panicked(panic: &(dyn std::any::Any + Send)) -> PropertyViolation {
    let message = kvraft_replica::record::panic_message(panic);
    let how =
        format!("a node stops on a broken invariant: {}", message.unwrap_or("no reason given"));
    PropertyViolation { rule: &soundness::RULE, how }
}
