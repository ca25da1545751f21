//! The rule for handing over, under patterns of slowness and load that a seed chooses.
//!
//! This prints the result of each seed:
//!
//! ```text
//! SWEEP_SEEDS=0..100 cargo test -p kvraft-sim --test handover -- --ignored --nocapture
//! ```

mod pattern;
mod run;

use std::time::Duration;

use pattern::Pattern;
use run::{Leader, run};

const MINUTE: Duration = Duration::from_secs(60);

/// Returns the puts under the rule, as a share of those under the best fixed leader.
fn share_of_best(pattern: &Pattern) -> f64 {
    let puts = |leader| run(pattern, leader, MINUTE).puts;
    let best = pattern.candidates().into_iter().map(|node| puts(Leader::Fixed(node))).max();
    puts(Leader::ByRule) as f64 / best.unwrap() as f64
}

#[test]
#[ignore = "slow"]
fn clients_keep_most_of_what_the_best_fixed_leader_gives_them() {
    let seeds = kvraft_sweep::seeds(4, 20);
    let mut misses = Vec::new();
    for pattern in seeds.clone().map(Pattern::unequal) {
        let share = share_of_best(&pattern);
        println!("{share:.2} of the best: {pattern:?}");
        misses.extend((share < 0.8).then_some(pattern));
    }
    assert!(misses.len() * 20 <= seeds.count(), "{misses:#?}");
}

#[test]
#[ignore = "slow"]
fn slowness_of_all_nodes_causes_at_most_one_handover_in_ten_minutes() {
    let mut failures = Vec::new();
    for pattern in kvraft_sweep::seeds(2, 8).map(Pattern::uniform) {
        let handovers = run(&pattern, Leader::ByRule, 10 * MINUTE).handovers.len();
        println!("{handovers} handovers: {pattern:?}");
        failures.extend((handovers > 1).then_some(pattern));
    }
    assert!(failures.is_empty(), "{failures:#?}");
}
