//! Scripts that explain Raft. Each one drives a group of cores by hand, and the expected output
//! shows what happens.
//!
//! `UPDATE_GOLDENFILES=1 cargo test -p kvraft-consensus-tests raft::` updates the expected output.
//! Review the changes like code.

mod random_runs;
mod unapplied_entries;

use std::error::Error;

use goldenscript::{Command, Context, Runner};
use kvraft_learn::stepper::Interpreter;
pub use kvraft_learn::stepper::log;
use kvraft_types::known_bugs::Bug;

/// Passes the lines of a script to the interpreter that `kvctl learn` uses.
#[derive(Default)]
struct Script(Interpreter);

impl Runner for Script {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Result<String, Box<dyn Error>> {
        let line = command.args.iter().fold(command.name.clone(), |all, it| format!("{all} {it}"));
        let outcome = self.0.execute(&line)?;
        if outcome.has_unexpected_violation { Err(outcome.trace.into()) } else { Ok(outcome.trace) }
    }
}

/// Declares one test per script, so that a failure names the script.
macro_rules! stories {
    ($($name:ident)*) => {$(
        #[test]
        fn $name() {
            let path = concat!("raft/scripts/", stringify!($name));
            goldenscript::run(&mut Script::default(), path).expect("the script runs as written");
        }
    )*};
}

stories! {
    a_leader_is_elected
    a_split_vote_is_settled_by_time
    a_vote_waits_for_the_disk
    a_candidate_with_an_older_log_loses
    a_server_that_was_cut_off_disturbs_nobody
    who_hears_the_leader_stays_loyal
    a_hint_shortens_the_election_timeout
    a_wrong_hint_deposes_no_leader
    a_hint_does_not_end_a_lease
    a_leader_that_hears_nobody_steps_down
    a_stale_term_and_pre_vote_do_not_deadlock
    entries_are_replicated_and_committed
    an_idle_group_learns_of_a_commit_at_once
    a_commit_index_may_overtake_its_entries
    a_diverged_follower_is_repaired
    a_late_short_append_removes_nothing
    an_acknowledgement_waits_for_the_disk
    a_heartbeat_does_not_wait_for_the_disk
    lost_messages_are_sent_again
    a_slow_follower_holds_up_nobody
    a_slow_link_does_not_carry_the_same_entries_again_and_again
    figure_8
    a_minority_commits_nothing
    all_restart_and_nothing_is_lost
    bad_messages_are_refused
    a_forged_conflict_stops_nobody
    a_forged_confirmation_is_refused
    a_change_of_members_needs_both_majorities
    a_change_rolls_back_with_its_entry
    a_change_waits_for_the_term_to_open
    a_learner_is_promoted_when_it_has_caught_up
    a_learner_that_died_after_catching_up_gets_no_vote
    who_is_added_and_promoted_at_once_gets_no_vote
    a_promoted_learner_that_does_not_know_votes
    the_leader_is_removed
    a_removed_leader_may_still_be_needed
    a_removed_server_disturbs_nobody
    a_snapshot_replaces_a_diverged_log
    a_late_snapshot_changes_nothing
    a_late_snapshot_answer_does_not_stop_the_transfer
    a_snapshot_goes_on_after_a_break
    the_log_keeps_a_tail_for_slow_followers
    a_read_waits_for_the_no_op
    a_cut_off_leader_serves_no_read
    reads_share_a_round
    a_round_is_confirmed_though_the_next_has_begun
    a_read_survives_the_removal_of_the_last_follower
    a_follower_serves_reads
    two_of_five_confirm_no_read
    a_question_to_a_deposed_leader_is_asked_anew
    a_lease_ends_before_a_vote
    a_restarted_voter_waits_with_leases
    a_loyal_server_does_not_stand_on_request
    a_transfer_waits_for_the_target_to_catch_up
    a_transfer_to_the_dead_is_abandoned
    museum_commit_past_match
    museum_figure_8
    museum_forgotten_term
    museum_joint_ignores_old
    museum_learner_refuses_vote
    museum_lease_from_answer
    museum_no_check_quorum
    museum_no_pre_vote
    museum_no_sessions
    museum_old_snapshot_installed
    museum_pre_vote_raises_term
    museum_read_before_noop
    museum_short_append_truncates
    museum_single_server_change
    museum_snapshot_keeps_suffix
    museum_step_down_clears_vote
    museum_transfer_to_lagging
    museum_truncation_keeps_configuration
    museum_unconfirmed_reads
    museum_vote_before_disk
}

#[test]
fn every_script_is_run() {
    let mut scripts: Vec<_> = std::fs::read_dir("raft/scripts")
        .expect("the scripts are there")
        .map(|entry| entry.expect("readable").file_name().to_string_lossy().into_owned())
        .collect();
    scripts.sort();
    let source = include_str!("mod.rs");
    for script in scripts {
        assert!(source.contains(&format!("    {script}\n")), "no test runs {script}");
    }
}

/// Each known bug in the consensus core must have a script that enables it.
#[test]
fn every_known_bug_of_the_core_has_a_script() {
    for bug in Bug::ALL {
        let slug = bug.slug();
        let is_in_core = Interpreter::default().execute(&format!("cluster 3 bug={slug}")).is_ok();
        let script = format!("raft/scripts/museum_{}", slug.replace('-', "_"));
        let has_script =
            std::fs::read_to_string(&script).is_ok_and(|s| s.contains(&format!("bug={slug}")));
        assert_eq!(has_script, is_in_core, "{script} for {slug}");
    }
}

/// All scripts that the chapters of the Raft course name must exist.
#[test]
fn scripts_named_in_the_chapters_exist() {
    let beginnings = ["a_", "all_", "an_", "figure_8", "museum_", "reads_", "the_", "two_", "who_"];
    let mut named = 0;
    for chapter in std::fs::read_dir("../../src/consensus/raft").expect("the chapters exist") {
        let path = chapter.expect("readable").path();
        let Ok(text) = std::fs::read_to_string(&path) else { continue };
        for line in text.lines().filter(|line| line.starts_with("//!")) {
            // Every second part is between backticks.
            for name in line.split('`').skip(1).step_by(2) {
                let plain = name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_');
                if plain && beginnings.iter().any(|beginning| name.starts_with(beginning)) {
                    let script = format!("raft/scripts/{name}");
                    assert!(std::path::Path::new(&script).exists(), "{}: {name}", path.display());
                    named += 1;
                }
            }
        }
    }
    assert!(named > 40, "the chapters name their stories: {named}");
}
