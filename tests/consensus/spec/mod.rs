//! Exhaustive tests of the consensus core: they visit every state that the real core can reach
//! within small bounds, and check the safety properties in each.
//!
//! # Problem
//! The simulator runs long random tests. It may never produce the one order of three messages that
//! violates a property. But most published consensus bugs need only three nodes, two terms and two
//! entries, if *every* order is tried.
//!
//! # Method
//! [`world`] combines nodes, messages and history into a state. [`explore`] visits all reachable
//! states, breadth first. [`properties`] check every state. The exploration uses the real core, not
//! a model: [`node`] steps it as a real node would. [`kvraft_consensus::raft::canonical`]
//! describes the data that is removed from a state, and the reasons why this is sound.
//!
//! Three simplifications reduce the number of states:
//! - Worlds that differ only in the names of the nodes are equal: node 1 is always the first
//!   candidate.
//! - A response is dropped if its receiver has durably moved to a newer term, because it would have
//!   no effect.
//! - A crash and the restart are a single step, because a stopped node behaves like a slow one.
//!
//! # Faults
//! Each exploration ([`runs`]) has one kind of fault or operation, because combinations would take
//! too long: crashes that lose unsynced data; loss; duplication with reordering; membership
//! changes; snapshots; and, without faults, reads and pre-votes. A message that is delayed forever
//! is equivalent to a lost one, so loss matters only on links that keep messages in order.
//!
//! # Limits
//! A property that holds within the bounds may be violated beyond them, where the simulator
//! searches. Reads with leases depend on clocks, and are not covered. Liveness is not checked.
//!
//! # Known bugs
//! A checker that has never found a bug proves nothing. So the tests in [`mutants`] enable known
//! bugs, and the exploration must find a violation. It prints the shortest trace to it. The core's
//! own assertions are disabled in these tests, because they would stop the node before the
//! violation.
//!
//! The small explorations are part of `make test` or `make test-full`. The full ones are part of
//! `make soak`: `cargo test --release -p kvraft-consensus-tests spec:: -- --ignored --nocapture`.

mod bounds;
pub mod disk;
mod explore;
mod full;
mod history;
mod interner;
mod mutants;
mod node;
mod properties;
mod runs;
mod small;
mod trace;
mod world;

use bounds::Bounds;
use explore::explore;

/// Checks that no property is violated within `bounds`.
fn holds(bounds: Bounds) {
    let (report, mut space) = explore(bounds);
    println!("{}", report.line());
    if let Some(finding) = &report.finding {
        panic!("{}", trace::render(&mut space, finding));
    }
    assert!(report.exhausted, "the bounds are too wide to see everything");
}
