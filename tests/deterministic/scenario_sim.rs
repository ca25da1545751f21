//! The shipped scenarios in the simulator, from the same files as on a real cluster.
//!
//! `make soak` runs each of them with many more seeds.

use std::path::Path;
use std::sync::Arc;

use kvraft_chaos::scenario::{Scenario, Source, read};
use kvraft_sim::{Report, SimulationOptions};

/// Number of seeds per scenario: enough to check that its expectations still hold.
const SEEDS: u64 = 1;

fn parse(name: &str, text: &str) -> Scenario {
    let source = Source { name, text };
    read(source).unwrap_or_else(|diagnostics| panic!("{}", source.show(&diagnostics[0])))
}

fn simulate(scenario: &Arc<Scenario>, seed: u64) -> Report {
    let plan =
        SimulationOptions { scenario: Some(Arc::clone(scenario)), ..SimulationOptions::default() };
    kvraft_sim::run(seed, &plan)
}

fn run_shipped(name: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("ops/scenarios").join(name);
    let text = std::fs::read_to_string(&path).unwrap();
    assert_holds(parse(&format!("ops/scenarios/{name}"), &text), SEEDS);
}

fn assert_holds(scenario: Scenario, seeds: u64) {
    let scenario = Arc::new(scenario);
    for seed in 0..seeds {
        let report = simulate(&scenario, seed);
        if let Some((broken, at)) = &report.broken {
            let (file, rule) = (&scenario.file, broken.rule.name);
            panic!(
                "{rule}, after {at}: {}\nreplay: kvctl sim --scenario {file} --seed {seed} --trace",
                broken.how
            );
        }
        let name = &scenario.name;
        assert!(!report.findings.is_empty() && report.acknowledged > 20, "{name}: {report:?}");
    }
}

/// Returns a scenario of three nodes and eight seconds.
fn small(name: &str, steps: &str) -> Scenario {
    let head =
        "teaches = \"Something.\"\nnodes = 3\nlasts = \"8s\"\nexpect = \"the verdict holds\"";
    parse(name, &format!("name = \"{name}\"\n{head}\n{steps}"))
}

/// As on a real cluster, an operator's action on a node ends the faults that keep it from running.
#[test]
fn starting_or_killing_a_node_manually_ends_its_faults() {
    for (name, fault, action) in [
        ("started", "kill 2", "node start 2"),
        ("killed", "pause 2", "node kill 2"),
        ("restarted", "pause 2", "node restart 2"),
    ] {
        let steps = format!(
            "[[step]]\ndo = \"{fault}\"\nfor = \"7s\"\n\
             [[step]]\nwait = \"1s\"\ndo = \"{action}\"\nexpect = \"ready within 4s\"\n"
        );
        assert_holds(small(name, &steps), kvraft_sweep::size(1, 5));
    }
}

#[test]
fn a_new_learner_can_be_promoted_or_removed() {
    let steps = "[[step]]\ndo = \"member add --learner\"\n\
                 [[step]]\ndo = \"member promote 4\"\nexpect = \"4 voters\"\n";
    assert_holds(small("promoted", steps), kvraft_sweep::size(1, 5));
    let steps = "[[step]]\ndo = \"member add --learner\"\n\
                 [[step]]\nwhen = \"ready\"\nwait = \"1s\"\ndo = \"member remove 4\"\n\
                 [[step]]\nwhen = \"ready\"\nwait = \"1s\"\ndo = \"member add\"\n\
                 expect = \"4 voters\"\n";
    assert_holds(small("removed", steps), kvraft_sweep::size(1, 5));
}

/// A node does not count as ready just because it was ready before all nodes were killed.
#[test]
fn readiness_from_before_a_kill_does_not_count() {
    let steps = "[[step]]\nwhen = \"ready\"\nwait = \"1s\"\ndo = \"node kill all\"\n\
                 expect = \"ready within 1ms\"\n";
    let report = simulate(&Arc::new(small("at-once", steps)), 0);
    let (broken, _) = report.broken.expect("no node is ready within a millisecond");
    assert!(broken.how.contains("all members had caught up after"), "{}", broken.how);
}

/// Declares one test per scenario, so that they run in parallel.
macro_rules! performed {
    ($($test:ident $file:literal,)*) => {
        $(#[test] fn $test() { run_shipped($file) })*

        #[test]
        fn every_scenario_has_a_test() {
            let here = [$($file,)*];
            let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/ops/scenarios");
            for entry in std::fs::read_dir(folder).unwrap() {
                let name = entry.unwrap().file_name().into_string().unwrap();
                let is_listed = here.contains(&name.as_str());
                assert!(!name.ends_with(".toml") || is_listed, "{name} has no test");
            }
        }
    };
}

performed! {
    all_killed "all-killed.toml",
    bridge "bridge.toml",
    clock_jumps "clock-jumps.toml",
    corrupted_follower "corrupted-follower.toml",
    crash_loop "crash-loop.toml",
    deaf_leader "deaf-leader.toml",
    disk_full_leader "disk-full-leader.toml",
    everyone_alone "everyone-alone.toml",
    flapping_link "flapping-link.toml",
    fsync_failure "fsync-failure.toml",
    game_day "game-day.toml",
    half_dead_leader "half-dead-leader.toml",
    join_under_partition "join-under-partition.toml",
    leader_removed "leader-removed.toml",
    lease_and_drift "lease-and-drift.toml",
    limping_leader "limping-leader.toml",
    lossy_wan "lossy-wan.toml",
    minority_rejoins "minority-rejoins.toml",
    mute_leader "mute-leader.toml",
    no_majority "no-majority.toml",
    paused_leader "paused-leader.toml",
    power_cut "power-cut.toml",
    rings "rings.toml",
    rolling_restart "rolling-restart.toml",
    shortened_log "shortened-log.toml",
    slow_disk "slow-disk.toml",
    slow_follower "slow-follower.toml",
    starved_leader "starved-leader.toml",
    transfer_under_load "transfer-under-load.toml",
    twice_and_late "twice-and-late.toml",
    voters_lose_power "voters-lose-power.toml",
}

/// An impossible expectation shows that a scenario can fail.
#[test]
fn a_failed_expectation_is_reported_as_a_violation() {
    let text = r#"
name = "too-much"
teaches = "That a scenario can fail."
nodes = 3
lasts = "4s"

[[step]]
wait = "1s"
do = "isolate all"
for = "2s"
expect = "writes resume within 100ms"
"#;
    let scenario = Arc::new(parse("too-much.toml", text));
    let report = simulate(&scenario, 1);
    let (broken, _) = report.broken.as_ref().expect("nobody can write");
    assert_eq!(broken.rule.name, "expectation");
    assert!(
        broken.how.starts_with("too-much.toml:11: `writes resume within 100ms`: "),
        "{broken:?}"
    );
    let again = simulate(&scenario, 1);
    assert_eq!((again.digest, again.steps), (report.digest, report.steps), "a seed is a life");
}

/// A step whose trigger never fires also fails the scenario.
#[test]
fn a_step_that_never_begins_is_reported() {
    let text = r#"
name = "waits"
teaches = "That waiting is not doing."
nodes = 3
lasts = "3s"

[[step]]
when = "1,000,000 writes"
do = "isolate leader"
for = "1s"
"#;
    let report = simulate(&Arc::new(parse("waits.toml", text)), 1);
    let how = report.broken.map(|(broken, _)| broken.how).unwrap_or_default();
    let says = "waits.toml:7: this step never began: it waits for 1000000 more writes";
    assert!(how.starts_with(says), "{how}");
}

#[test]
fn a_step_can_select_one_follower() {
    for fault in ["isolate", "partition"] {
        let steps = format!("[[step]]\ndo = \"{fault} follower\"\nfor = \"2s\"\n");
        let scenario = Some(Arc::new(small(fault, &steps)));
        let plan = SimulationOptions { scenario, ..SimulationOptions::default() };
        let report = kvraft_sim::run_schedule(kvraft_sim::draw(0, &plan), true);
        assert!(report.broken.is_none(), "{:?}", report.broken);
        let story = report.story.join("\n");
        let (before, after) = story.split_once(&format!("— {fault} ")).expect("the fault begins");
        let (election, _) = before.rsplit_once(" leads term").unwrap();
        let follower = if election.ends_with('1') { "2" } else { "1" };
        assert_eq!(after.split_whitespace().next(), Some(follower), "{fault}");
    }
}

#[test]
fn a_listed_client_keeps_the_name_follower() {
    let steps = "clients = [\"follower\"]\n[[step]]\ndo = \"partition 1,follower\"\nfor = \"2s\"\n";
    let scenario = small("client", steps);
    let action = &scenario.steps[0].action;
    assert!(
        matches!(action, kvraft_chaos::scenario::action::StepAction::ClientFault(_)),
        "{action:?}"
    );
}
