//! The simulator: a hundred runs that must violate no property, and runs with deliberate bugs that
//! must be detected.
//!
//! `kvctl sim --seed 7 --trace` prints the trace of one run.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use kvraft_consensus::raft::Raft;
use kvraft_sim::bug_search::{BugSearch, search_for_access};
use kvraft_sim::known_bug_search::{algorithm_of, first_seed, search_for};
use kvraft_sim::saved_run::SavedRun;
use kvraft_sim::swarm::FaultCategory;
use kvraft_sim::{
    Algorithm, Bias, Coverage, CoverageEvent, Report, Simulate, SimulatedCore, SimulationOptions,
};
use kvraft_sweep::catching_seed;
use kvraft_types::known_bugs::{
    AccessBug, Bug, ByzantineBug, EnabledBug, KnownBug, PeerBug, RepairBug, StoreBug,
};

/// Returns options for short runs. `kvctl sim` and `make soak` use longer ones.
fn short() -> SimulationOptions {
    SimulationOptions { duration: Duration::from_secs(6), ..SimulationOptions::default() }
}

fn assert_no_violation(report: &Report) {
    if let Some((broken, at)) = &report.broken {
        let (rule, seed) = (broken.rule, report.seed);
        panic!(
            "seed {seed}, after {at}: {} ({}): {}\nreplay: kvctl sim --seed {seed} --duration 6s \
             --trace",
            rule.name, rule.section, broken.how
        );
    }
}

/// Combinations of events that exposed bugs only when they occurred in the same run.
const COMBINATIONS: [&[CoverageEvent]; 3] = [
    &[CoverageEvent::RepairCutShort, CoverageEvent::Repaired],
    &[CoverageEvent::Waited, CoverageEvent::Unknown, CoverageEvent::SnapshotTaken],
    &[CoverageEvent::Waited, CoverageEvent::SnapshotInstalled],
];

#[test]
fn runs_with_random_faults_violate_no_property() {
    let mut coverage = Coverage::default();
    let mut runs_with = [0; COMBINATIONS.len()];
    let mut sizes = BTreeSet::new();
    for report in (0..kvraft_sweep::size(20, 100)).map(|seed| kvraft_sim::run(seed, &short())) {
        assert_no_violation(&report);
        sizes.insert(report.nodes);
        for (runs, kinds) in runs_with.iter_mut().zip(COMBINATIONS) {
            *runs += u32::from(kinds.iter().all(|kind| report.coverage.of(*kind) > 0));
        }
        coverage += &report.coverage;
    }
    if !kvraft_sweep::is_full() {
        return;
    }
    assert!(sizes.into_iter().eq(1..=7));
    let is_rare = runs_with.iter().any(|runs| *runs < 3);
    assert!(!is_rare, "of 100 runs, {runs_with:?} have {COMBINATIONS:?}");
    // Chance alone completes few changes of the voters in so short a time.
    let bias = Bias { kinds: &[FaultCategory::Membership], rate: Some(5.0), ..Bias::default() };
    let changing = SimulationOptions { nodes: (3, 5), bias, ..short() };
    for report in (0..6).map(|seed| kvraft_sim::run(seed, &changing)) {
        assert_no_violation(&report);
        coverage += &report.coverage;
    }
    // Short runs rarely produce a torn tail, send a damaged snapshot or keep a disk full for long
    // enough. `make soak` covers those.
    let is_exempt = |seen: &CoverageEvent| {
        matches!(
            seen,
            CoverageEvent::TornTail
                | CoverageEvent::NoSpace
                | CoverageEvent::Dropped
                | CoverageEvent::SnapshotRejected
        )
    };
    let never: Vec<_> =
        coverage.iter().filter(|(seen, count)| *count == 0 && !is_exempt(seen)).collect();
    assert!(never.is_empty(), "the runs did not cover {never:?}");
    for subject in ["etcd's API", "leases", "watch", "progress"] {
        let rows = coverage.rows().filter(|(it, _)| it.contains(subject));
        assert!(rows.map(|(_, count)| count).min() > Some(20), "too few of {subject}");
    }
}

/// A follower drops an entry for which it has no room, and receives it again only after an election
/// timeout. That would limit replication to four large entries per second.
#[test]
fn logs_have_room_for_large_entries_while_they_grow() {
    let plan = SimulationOptions { nodes: (3, 3), faults: false, ..short() };
    let mut dropped = 0;
    for seed in 0..10 {
        let mut schedule = kvraft_sim::draw(seed, &plan);
        let setting = &mut schedule.setting;
        (setting.value_bytes, setting.max_message_bytes) = (2_500, 10_000);
        (setting.segment_bytes, setting.cache_bytes) = (24 << 10, 1 << 20);
        setting.disk = Duration::from_millis(1)..Duration::from_millis(25);
        setting.max_in_flight = 1 + seed as usize % 2;
        for client in &mut schedule.clients {
            (client.reads, client.timeout) = (0.0, Duration::from_secs(2));
        }
        let report = kvraft_sim::run_schedule(schedule, false);
        assert_no_violation(&report);
        assert!(report.acknowledged > 20, "seed {seed}: {} writes", report.acknowledged);
        dropped += report.coverage.of(CoverageEvent::Dropped);
    }
    // Without preallocation, these runs drop 45 entries.
    assert!(dropped < 10, "{dropped} dropped");
}

/// Regression tests from saved runs. Each file describes its failure: see `kvraft_sim::saved_run`.
#[test]
fn saved_regression_runs_pass() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/lives");
    let files = std::fs::read_dir(&directory).expect("there are some");
    let mut files: Vec<PathBuf> = files.map(|file| file.unwrap().path()).collect();
    files.sort();
    assert!(!files.is_empty());
    for file in files {
        let text = std::fs::read_to_string(&file).unwrap();
        let saved_run =
            SavedRun::from_json(&text).unwrap_or_else(|e| panic!("{}: {e}", file.display()));
        if let Some((broken, at)) =
            saved_run.consensus.run_schedule(saved_run.schedule, false).broken
        {
            let (file, rule) = (file.display(), broken.rule);
            panic!(
                "{file}, after {at}: {} ({}): {}\nit once went wrong like this: {}\nreplay: kvctl \
                 sim --life {file} --trace",
                rule.name, rule.section, broken.how, saved_run.about
            );
        }
    }
}

#[test]
fn a_seed_determines_the_run() {
    for seed in [3, 4, 5] {
        let (one, other) = (kvraft_sim::run(seed, &short()), kvraft_sim::run(seed, &short()));
        assert_eq!((one.digest, one.steps), (other.digest, other.steps), "seed {seed}");
    }
    let digests: Vec<_> = (0..5).map(|seed| kvraft_sim::run(seed, &short()).digest).collect();
    assert!(
        digests.windows(2).all(|pair| pair[0] != pair[1]),
        "different seeds give different results"
    );
}

#[test]
fn disks_that_ignore_syncs_are_detected() {
    let plan = SimulationOptions { lying_disks: true, ..short() };
    let caught = (0..30).find(|seed| kvraft_sim::run(*seed, &plan).broken.is_some());
    assert!(caught.is_some(), "thirty runs without any sync lost no data");
}

/// Each of these known bugs must be caught within its stated number of seeds. The next test
/// searches for all known bugs.
#[test]
fn known_bugs_are_caught() {
    for bug in [
        Bug::ReadBeforeNoop,
        Bug::CommitPastMatch,
        Bug::VoteBeforeDisk,
        Bug::ForgottenTerm,
        Bug::AckBeforeDisk,
        Bug::NoSessions,
        Bug::DivergentApply,
    ] {
        let steering = Raft::search_for(bug);
        let catches = |seed| kvraft_sim::run(seed, &steering.plan).broken.is_some();
        catching_seed(&format!("sim/{bug:?}"), 0..steering.seeds, catches);
        // Without the bug, the biased search must find nothing.
        let honest = SimulationOptions { bugs: EnabledBug::none(), ..steering.plan };
        (0..kvraft_sweep::size(1, 2))
            .for_each(|seed| assert_no_violation(&kvraft_sim::run(seed, &honest)));
    }
}

/// The searches of `kvctl sim --bugs`, for both cores. Most of that command's hour goes to seeds
/// without the bug, of which this runs only a few.
#[test]
#[ignore = "slow"]
fn every_known_bug_is_caught_and_its_plan_alone_is_harmless() {
    for bug in KnownBug::all() {
        let BugSearch { plan, seeds, .. } = search_for(bug);
        let run = |offset, plan| algorithm_of(bug).run(first_seed(bug, offset), plan);
        let name = format!("bugs/{}", bug.row().slug);
        let caught = catching_seed(&name, 0..seeds, |offset| run(offset, &plan).broken.is_some());
        let honest = SimulationOptions { bugs: EnabledBug::none(), ..plan.clone() };
        for offset in [caught, caught + 1] {
            assert_eq!(run(offset, &honest).broken, None, "seed {offset} without {name}");
        }
    }
}

/// The manual recommends this search. It depends on the timing of elections, so a change there can
/// blind it gradually: the test requires many catches, and not just one.
#[test]
fn figure_8_is_caught_from_any_first_seed() {
    let search = Raft::search_for(Bug::CommitOldTerm);
    for from in (0..5).map(|start| start * 1000) {
        let mut seeds = from..from + search.seeds / 4;
        let caught = seeds.find_map(|seed| kvraft_sim::run(seed, &search.plan).broken);
        assert!(caught.is_some(), "a quarter of the seeds from {from} on did not detect it");
    }
}

#[test]
#[ignore = "slow"]
fn each_repair_that_is_switched_off_is_missed() {
    for bug in RepairBug::ALL {
        let search = kvraft_sim::bug_search::search_for_repair(*bug);
        let algorithm = match bug {
            RepairBug::SimplexSnapshotRefetched => Algorithm::Bft,
            _ => Algorithm::Raft,
        };
        let property = match bug {
            RepairBug::RemovalCountsRecoveringVoter => Some("safe change of members"),
            RepairBug::LeaderCountsRecoveringVoter => Some("check-quorum"),
            RepairBug::RepairDeletesLastCopy => Some("last copy stays"),
            _ => None,
        };
        let catches = |seed| {
            let broken = algorithm.run(seed, &search.plan).broken;
            broken.is_some_and(|(broken, _)| property.is_none_or(|name| name == broken.rule.name))
        };
        let seed = catching_seed(&format!("sim/{bug:?}"), 0..search.seeds, catches);
        let honest = SimulationOptions { bugs: EnabledBug::none(), ..search.plan };
        assert_no_violation(&algorithm.run(seed, &honest));
    }
}

#[test]
#[ignore = "slow"]
fn each_wrong_choice_of_peers_is_detected() {
    for bug in PeerBug::ALL {
        let search = kvraft_sim::bug_search::search_for_peer(*bug);
        let catches = |seed| kvraft_sim::run(seed, &search.plan).broken.is_some();
        let seed = catching_seed(&format!("sim/{bug:?}"), 0..search.seeds, catches);
        let honest = SimulationOptions { bugs: EnabledBug::none(), ..search.plan };
        assert_no_violation(&kvraft_sim::run(seed, &honest));
    }
}

#[test]
fn the_model_catches_each_bug_of_watches_and_leases() {
    for bug in StoreBug::ALL {
        let property = if *bug == StoreBug::OldLeaderRevokesLease { "leases" } else { "watches" };
        let search = kvraft_sim::bug_search::search_for_store(*bug);
        let seed = catching_seed(&format!("sim/{bug:?}"), 0..search.seeds, |seed| {
            kvraft_sim::run(seed, &search.plan)
                .broken
                .is_some_and(|(it, _)| it.rule.name == property)
        });
        let honest = SimulationOptions { bugs: EnabledBug::none(), ..search.plan };
        assert_no_violation(&kvraft_sim::run(seed, &honest));
    }
}

#[test]
fn members_that_change_behind_partitions_break_nothing() {
    let search = kvraft_sim::bug_search::search_for_peer(PeerBug::NewMemberUnanswered);
    let plan = SimulationOptions { bugs: EnabledBug::none(), ..search.plan };
    // Seed 334 removes a node during the liveness check.
    let seeds = (0..kvraft_sweep::size(3, 400)).chain([334]);
    seeds.for_each(|seed| assert_no_violation(&kvraft_sim::run(seed, &plan)));
}

#[test]
#[ignore = "slow"]
fn clusters_of_one_and_two_nodes_survive_damaged_disks() {
    for nodes in [1, 2] {
        let (plan, mut coverage) =
            (SimulationOptions { nodes: (nodes, nodes), ..short() }, Coverage::default());
        for seed in 0..kvraft_sweep::size(30, 60) {
            let report = kvraft_sim::run(seed, &plan);
            assert_eq!(report.broken, None, "seed {seed} with {nodes} nodes");
            coverage += &report.coverage;
        }
        let mut rows = coverage.rows();
        assert!(rows.any(|(words, count)| words.contains("snapshots replaced") && count > 0));
        assert!(coverage.of(CoverageEvent::FullDisk) > 0);
        assert!(nodes == 1 || coverage.of(CoverageEvent::Repaired) > 0);
    }
}

/// In this run, a node asks for 52 damaged entries, and the leader's reads are slow.
#[test]
fn repeated_requests_for_damaged_entries_do_not_stall_the_leader() {
    assert_no_violation(&kvraft_sim::run(27_010_410_781, &SimulationOptions::default()));
}

/// In these runs, a client's timeout is shorter than a commit takes.
#[test]
fn a_change_of_roles_that_times_out_is_not_retried_forever() {
    let plan = SimulationOptions { nodes: (3, 7), ..SimulationOptions::default() };
    for offset in [401, 503] {
        assert_no_violation(&kvraft_sim::run(kvraft_sim::swarm::USER_SEEDS.start + offset, &plan));
    }
}

#[test]
fn runs_with_users_break_nothing_and_catch_each_bug_of_access_control() {
    let plan = SimulationOptions { duration: Duration::from_secs(10), ..Default::default() };
    kvraft_sim::swarm::USER_SEEDS
        .take(kvraft_sweep::size(4, 12))
        .for_each(|seed| assert_no_violation(&kvraft_sim::run(seed, &plan)));
    for bug in AccessBug::ALL {
        let search = search_for_access(*bug);
        let mut seeds = kvraft_sim::swarm::USER_SEEDS.take(search.seeds as usize);
        let caught = seeds.find_map(|seed| kvraft_sim::run(seed, &search.plan).broken);
        assert_eq!(caught.map(|(it, _)| it.rule.name), Some("access control"), "{bug:?}");
    }
}

#[test]
fn runs_with_hosts_break_nothing_and_catch_each_of_their_bugs() {
    use kvraft_sim::swarm::HOST_SEEDS;
    let plan = SimulationOptions { nodes: (3, 5), ..Default::default() };
    HOST_SEEDS
        .take(kvraft_sweep::size(6, 24))
        .for_each(|seed| assert_no_violation(&kvraft_sim::run(seed, &plan)));
    // A founder loses its disk before the state machine has its current version.
    assert_no_violation(&kvraft_sim::run(HOST_SEEDS.start + 252, &SimulationOptions::default()));
    for bug in kvraft_types::known_bugs::HostBug::ALL {
        let search = kvraft_sim::hosts::search_for(*bug);
        let catches =
            |offset| kvraft_sim::run(HOST_SEEDS.start + offset, &search.plan).broken.is_some();
        catching_seed(&format!("sim/{bug:?}"), 0..search.seeds, catches);
    }
}

/// The shrunk schedule must fail in the same way as the original.
#[test]
#[ignore = "slow"]
fn a_failure_is_shrunk() {
    // Each shrinking step is a complete run, so keep the runs small.
    let (nodes, duration) = ((3, 3), Duration::from_secs(10));
    let plan = SimulationOptions { nodes, duration, ..Raft::search_for(Bug::ReadBeforeNoop).plan };
    let seed =
        catching_seed("sim/shrink", 0..500, |seed| kvraft_sim::run(seed, &plan).broken.is_some());
    let schedule = kvraft_sim::draw(seed, &plan);
    let rule = |report: &Report| report.broken.as_ref().map(|(broken, _)| broken.rule.name);
    let first = rule(&kvraft_sim::run_schedule(schedule.clone(), false));
    let (small, report) =
        kvraft_sim::shrink(Algorithm::Raft, schedule.clone(), &mut |_| {}).expect("it fails again");
    assert_eq!(rule(&report), first, "the same property must be violated");
    assert!(small.faults.len() < schedule.faults.len(), "{} faults", small.faults.len());
    assert!(report.story.last().is_some_and(|line| line.contains('✗')), "the story ends there");
}

/// Returns options for short runs of Simplex.
fn with_liars(bugs: EnabledBug) -> SimulationOptions {
    SimulationOptions { nodes: (4, 5), bugs, ..short() }
}

#[test]
fn runs_with_liars_violate_no_property() {
    let (plan, mut coverage) = (with_liars(EnabledBug::none()), Coverage::default());
    let bias = Bias {
        snapshots: true,
        kinds: &[FaultCategory::Crash, FaultCategory::Partition],
        ..Bias::default()
    };
    let lagging = SimulationOptions { bias, ..plan.clone() };
    for (seed, plan) in
        (0..kvraft_sweep::size(9, 60)).zip([&plan, &plan, &lagging].into_iter().cycle())
    {
        let report = Algorithm::Bft.run(seed, plan);
        assert_eq!(report.broken, None, "seed {seed} of {plan:?}");
        coverage += &report.coverage;
    }
    use CoverageEvent::{Read, Repeated, SnapshotInstalled, Truncation, Write};
    for event in [Write, Read, Repeated, Truncation, SnapshotInstalled] {
        assert!(coverage.of(event) > 0, "the runs did not cover {event:?}");
    }
}

#[test]
fn known_bugs_of_simplex_break_their_properties() {
    for (bug, property) in [
        (ByzantineBug::FinalizeAfterNullify, "safe votes"),
        (ByzantineBug::UnverifiedVote, "fair evidence"),
        (ByzantineBug::CommitOnNotarization, "State Machine Safety"),
        (ByzantineBug::AnnouncedHeightBelieved, "progress"),
    ] {
        let plan = with_liars(EnabledBug::with(bug));
        catching_seed(&format!("sim/{bug:?}"), 0..100, |seed| {
            Algorithm::Bft.run(seed, &plan).broken.is_some_and(|(it, _)| it.rule.name == property)
        });
    }
}
