//! The operator disturbs a sound cluster while `kvctl verify` runs, and never gets a violation.
//!
//! The steps often reach into the final checks, and their faults remain. The model does not know
//! the faults of the run itself, so a step may be refused.

use std::fs;
use std::path::Path;
use std::time::Duration;

use serde_json::Value;

use super::step::Step;
use super::system::System;
use super::{BYZANTINE, ETCD, Sweep, TCP, UNIX, generate, seeds};
use crate::support::wait::wait_at_most;
use crate::support::{node_limit, wait_until};

const STEPS: usize = 10;
const STEP_INTERVAL: Duration = Duration::from_secs(2);
const RUN_TIMEOUT: Duration = Duration::from_secs(300);

#[test]
#[ignore = "slow"]
fn unix() {
    sweep(UNIX);
}

#[test]
#[ignore = "on request: make operator TESTS=during_verify::tcp"]
fn tcp() {
    sweep(TCP);
}

#[test]
#[ignore = "on request: make operator TESTS=during_verify::byzantine"]
fn byzantine() {
    sweep(BYZANTINE);
}

#[test]
#[ignore = "on request: make operator TESTS=during_verify::etcd"]
fn etcd() {
    sweep(ETCD);
}

fn sweep(sweep: Sweep) {
    node_limit::reserve(6);
    let seeds = seeds(Sweep { seeds: &[1, 2], ..sweep });
    let failed = Vec::from_iter(seeds.filter(|seed| !passes(sweep, *seed)));
    assert!(failed.is_empty(), "seeds {failed:?} failed; repeat one with `make operator SEED=…`");
}

fn passes(Sweep { name, kind, transport, .. }: Sweep, seed: u64) -> bool {
    let (setup, steps) = generate::disturbances(kind, transport, seed, STEPS);
    let system = System::new(setup);
    let started = system.shell(&Step::Up.command(&setup));
    assert_eq!(started.code, 0, "{}", started.err);
    let faults = if seed.is_multiple_of(3) { "none" } else { "default" };
    system.shell(&format!(
        "cd \"$KVRAFT_HOME\"; {{ kvctl verify --duration 20s --rate 200 --seed {seed} \
         --faults {faults} --accept all --history history -o json; touch ended; }} \
         >verdict 2>errors &"
    ));
    let read = |file| fs::read_to_string(system.home().join(file)).map_err(|it| it.to_string());
    wait_until("the run does not begin", || read("history").is_ok_and(|it| !it.is_empty()));
    let mut commands = Vec::new();
    for step in steps {
        commands.push(step.command(&setup));
        system.shell(&step.command(&setup));
        if wait_at_most(STEP_INTERVAL, || read("ended")).is_ok() {
            break;
        }
    }
    wait_at_most(RUN_TIMEOUT, || read("ended")).unwrap();
    let result: Value = serde_json::from_str(&read("verdict").unwrap()).unwrap_or_default();
    eprintln!("{name}, seed {seed}: {} {}", result["verdict"], result["reason"]);
    if matches!(result["verdict"].as_str(), Some("valid" | "unknown")) {
        return true;
    }
    let kept = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("during-verify-{name}-{seed}"));
    system.shell(&format!("cp -rT \"$KVRAFT_HOME\" '{}'", kept.display()));
    eprintln!("{}:\n    {}\n{}", kept.display(), commands.join("\n    "), read("errors").unwrap());
    false
}
