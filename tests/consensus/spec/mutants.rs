//! Tests with known bugs enabled. The exploration must find each one, through the property that it
//! violates.
//!
//! `cargo test --release -p kvraft-consensus-tests spec::mutant -- --nocapture` prints the traces.

use kvraft_types::known_bugs::{Bug, EnabledBug};

use crate::spec::bounds::Bounds;
use crate::spec::explore::explore;
use crate::spec::runs::{crashes, disorder, figure_8, loss, membership, pre_vote, reads};
use crate::spec::trace;

/// Checks that `bug` violates `property` within `bounds`. The core's own invariants are not
/// checked.
fn assert_violates(bug: Bug, property: &str, mut bounds: Bounds) {
    bounds.setup.bugs = EnabledBug::with(bug);
    bounds.setup.properties_only = true;
    let (report, mut space) = explore(bounds);
    println!("{bug:?}: {}", report.line());
    let finding = report.finding.unwrap_or_else(|| panic!("{bug:?} was not found"));
    println!("{}", trace::render(&mut space, &finding));
    let found = &finding.violation.property;
    assert!(found.starts_with(property), "{bug:?} breaks {property}, and this was {found}");
}

#[test]
fn mutant_vote_before_disk() {
    assert_violates(Bug::VoteBeforeDisk, "Election Safety", crashes(2, 0, 1));
}

#[test]
fn mutant_forgotten_term() {
    assert_violates(Bug::ForgottenTerm, "Election Safety", crashes(2, 0, 1));
}

#[test]
fn mutant_commit_past_match() {
    assert_violates(Bug::CommitPastMatch, "State Machine Safety", loss(2, 0, 1, 1));
}

#[test]
fn mutant_short_append_truncates() {
    assert_violates(Bug::ShortAppendTruncates, "Leader Completeness", disorder(2, 1));
}

#[test]
fn mutant_read_before_noop() {
    assert_violates(Bug::ReadBeforeNoop, "No stale read", reads(2, 0, 1));
}

#[test]
fn mutant_joint_ignores_old() {
    assert_violates(Bug::JointIgnoresOld, "Leader Completeness", membership(2, 0, 1));
}

/// The exploration begins with the first half of figure 8: two leaders have each written only to
/// their own log. From an empty log it takes four elections, see below.
#[test]
fn mutant_figure_8_from_its_middle() {
    assert_violates(Bug::CommitOldTerm, "Leader Completeness", figure_8(2, 0, Some("2,2||3")));
}

/// The complete figure 8, from an empty log.
#[test]
#[ignore = "on request: make soak"]
fn full_mutant_figure_8() {
    assert_violates(Bug::CommitOldTerm, "Leader Completeness", figure_8(4, 1, None));
}

/// The bug needs three elections in one term, a lost message and a retry.
#[test]
#[ignore = "on request: make soak"]
fn full_mutant_step_down_clears_vote() {
    assert_violates(Bug::StepDownClearsVote, "Election Safety", pre_vote(3, 0, 1, 1));
}
