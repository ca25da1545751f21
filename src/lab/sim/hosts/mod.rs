//! Runs with standalone hosts: an operator's procedures in any order, or a slow link.
//!
//! The hosts run real replicas, and take their decisions with the same code as `kvnode run --peers`
//! ([`kvraft_replica::hosts`], [`kvraft_replica::transport`]). The seed alone decides what happens,
//! so the schedule lists no faults.
//!
//! Time advances in ticks. Disks complete at once and lose nothing, and a host gets the answers of
//! the others at once; the other runs cover failures of disks and messages.

mod drills;
mod host;
mod lifecycle;
mod link;
mod operator;
mod slow_link;
mod world;

use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::bug_search::BugSearch;
use crate::{Report, Rule, Schedule, SimulatedCore, SimulationOptions};
use kvraft_types::known_bugs::{EnabledBug, HostBug};
use world::World;

static ONE_HISTORY: Rule = Rule {
    name: "one history",
    section: "docs/deploy.md",
    says: "hosts that reach each other serve one generation, which keeps its writes and issues no \
           revision again",
};

static REPLACEMENT: Rule = Rule {
    name: "replacement of data",
    section: "docs/deploy.md",
    says: "only a forced recovery or restore replaces a cluster that it has seen serving, and none \
           is discarded after it has reported success",
};

static REMOVAL: Rule = Rule {
    name: "removal",
    section: "docs/deploy.md",
    says: "the removal of a member is reported, and its host stops taking requests",
};

static LINK_USE: Rule = Rule {
    name: "use of the link",
    section: "docs/deploy.md",
    says: "a transfer uses 80 % of its link, sends at most 1.2 times its data, deposes no \
           leader, and holds up no small write on its way to the leader",
};

/// Returns the search plan for a bug. It needs [`HOST_SEEDS`](crate::swarm::HOST_SEEDS).
pub fn search_for(bug: HostBug) -> BugSearch {
    let bugs = EnabledBug::with(bug);
    let plan = SimulationOptions { nodes: (3, 3), bugs, ..SimulationOptions::default() };
    BugSearch { plan, seeds: 200, bias: "" }
}

/// Runs `schedule`, and fills in the empty `report`.
pub(crate) fn simulate<C: SimulatedCore>(
    schedule: &Schedule,
    tracing: bool,
    report: Report,
) -> Report {
    let has_slow_link = schedule.seed % 4 == 3;
    let nodes = if has_slow_link { 3 } else { schedule.nodes | 1 };
    let mut world = World::<C>::new(schedule, nodes, tracing);
    let result = catch_unwind(AssertUnwindSafe(|| match has_slow_link {
        true => world.test_slow_link(),
        false => world.operate(schedule.duration),
    }));
    let broken = result.unwrap_or_else(|panic| Err(crate::panicked(&*panic))).err();
    if let Some(broken) = &broken {
        world.note(format!("✗ {}: {}", broken.rule.name, broken.how));
    }
    let report = Report {
        nodes,
        broken: broken.map(|broken| (broken, world.now)),
        steps: world.steps,
        lived: world.now.0,
        acknowledged: world.acknowledged,
        digest: world.random.bits() ^ world.steps,
        ..report
    };
    report.with_trace(world.story)
}
