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
//! node: [`Replica`](crate::replica::Replica) with its core, log and state machine, and the links'
//! own policies. Only the disk is [in memory](crate::storage::MemoryDisk).
//!
//! ```text
//!   seed ───► swarm ───► Schedule ───► run ───┬──► properties, after every step
//!                            ▲                ├──► trace, if requested
//!                          shrink             └──► Report: coverage, digest, what broke
//! ```
//!
//! Reading order: [`schedule`] (description of a run), [`flavour`] (from a seed to a schedule),
//! [`scripts`] (fault sequences that chance would not produce), [`world`] (event loop), [`faults`],
//! [`clients`], [`properties`] (invariants), [`peace`] (liveness once the faults end), [`telling`]
//! (logs in the trace), [`saved`] (runs in files). The [`stage`] runs [scenarios](crate::scenario)
//! written by users.
//!
//! # Caveats
//! The simulator finds only what it can produce. It does not cover races between threads (the
//! simulated code has only one), the real disk and sockets (they have tests of their own), and
//! faults that are missing from [`schedule::What`].

pub mod clients;
pub mod combinations;
pub mod coverage;
pub mod faults;
pub mod flavour;
mod meaning;
pub mod node;
pub mod operators;
pub mod peace;
pub mod properties;
pub mod saved;
pub mod schedule;
pub mod scripts;
pub mod shrink;
pub mod stage;
pub mod steering;
pub mod story;
pub mod telling;
pub mod turns;
pub mod words;
pub mod world;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use crate::scenario::Finding;
use crate::types::Instant;

pub use coverage::{Coverage, Seen};
pub use flavour::{Bias, Plan, schedule as draw};
pub use properties::{Broken, Rule};
pub use schedule::{Schedule, Setting};
pub use shrink::shrink;

use properties::soundness;
use stage::Stage;
use world::World;

/// Result of a run.
#[derive(Clone, Debug)]
pub struct Report {
    pub seed: u64,
    pub nodes: u64,
    /// Violated property and time of the violation, if there was one.
    pub broken: Option<(Broken, Instant)>,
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
}

/// Runs the schedule drawn from `seed`.
pub fn run(seed: u64, plan: &Plan) -> Report {
    live(draw(seed, plan), false)
}

/// Runs `schedule`. Records an event trace if `told` is true.
pub fn live(schedule: Schedule, told: bool) -> Report {
    let (seed, nodes) = (schedule.seed, schedule.nodes);
    let mut report = Report {
        seed,
        nodes,
        broken: None,
        coverage: Coverage::default(),
        steps: 0,
        lived: Duration::ZERO,
        acknowledged: 0,
        undecided: 0,
        digest: 0,
        findings: Vec::new(),
        story: Vec::new(),
    };
    let hostile = schedule.duration;
    let mut world = match begin(schedule, told) {
        Ok(world) => world,
        Err(broken) => {
            report.broken = Some((broken, Instant::default()));
            return report;
        }
    };
    let lived = catch_unwind(AssertUnwindSafe(|| {
        match world.stage {
            Some(_) => world.perform()?,
            None => drop(world.run(Instant(hostile), |_| false)?),
        }
        world.heal()?;
        world.clients.judge()?;
        world.judge_scenario()
    }));
    let outcome = lived.unwrap_or_else(|panic| Err(panicked(&*panic)));
    world.finish();
    if let Err(broken) = &outcome {
        world.tell_logs();
        world.story.tell(world.now, || format!("✗ {}: {}", broken.rule.name, broken.how));
    }
    report.broken = outcome.err().map(|broken| (broken, world.now));
    report.coverage = world.coverage.clone();
    report.steps = world.steps;
    report.lived = world.now.0;
    report.acknowledged = world.clients.acknowledged;
    report.undecided = world.clients.undecided;
    report.digest = world.digest;
    report.findings = world.stage.take().map(Stage::into_findings).unwrap_or_default();
    report.story = world.story.into_lines();
    report
}

fn begin(schedule: Schedule, told: bool) -> Result<World, Broken> {
    catch_unwind(AssertUnwindSafe(|| World::new(schedule, told)))
        .unwrap_or_else(|panic| Err(panicked(&*panic)))
}

/// Reports a panic as a violation: a node found one of its own invariants broken.
fn panicked(panic: &(dyn std::any::Any + Send)) -> Broken {
    let says = panic.downcast_ref::<String>().map(String::as_str);
    let says = says.or_else(|| panic.downcast_ref::<&str>().copied());
    let how = format!("a node stops on a broken invariant: {}", says.unwrap_or("no reason given"));
    Broken { rule: &soundness::RULE, how }
}
