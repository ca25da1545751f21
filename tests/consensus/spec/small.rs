//! Explorations that are short enough for every test run.

use crate::spec::runs::{crashes, disorder, growth, loss, membership, pre_vote, reads, snapshots};
use crate::spec::{explore, holds};

#[test]
#[ignore = "slow"]
fn crashes_that_lose_unsynced_writes() {
    holds(crashes(1, 1, 1));
    holds(crashes(2, 0, 1));
}

#[test]
#[ignore = "slow"]
fn loss_on_links_that_keep_their_order() {
    holds(loss(1, 1, 1, 1));
    holds(loss(2, 0, 1, 1));
}

#[test]
#[ignore = "slow"]
fn duplication_with_reordering() {
    holds(disorder(1, 1));
    holds(disorder(2, 0));
}

#[test]
fn a_membership_that_shrinks() {
    holds(membership(2, 0, 1));
}

#[test]
fn a_membership_that_grows() {
    holds(growth(1, 0, 1));
}

#[test]
fn snapshots_and_compaction() {
    holds(snapshots(1, 1, 1, 1));
    holds(snapshots(2, 1, 1, 0));
}

#[test]
fn reads_at_leaders_and_followers() {
    holds(reads(2, 0, 1));
}

#[test]
fn elections_by_pre_vote() {
    holds(pre_vote(2, 0, 0, 0));
}

/// An exploration that stops early looks like one without findings. So this test fixes the numbers
/// of a small one. They show by how much a change of the core or of the bounds affects the
/// explorations.
#[test]
fn a_small_exploration_has_the_expected_number_of_states() {
    let (report, _) = explore(disorder(1, 0));
    let counts = (report.states, report.depth, report.exhausted);
    assert_eq!(counts, (80, 11, true));
}
