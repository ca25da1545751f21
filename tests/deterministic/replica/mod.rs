//! Scripted tests of whole replicas (the real core, log and state machine) in the simulator.
//! Messages are delayed, reordered and lost, disks lose what was not synced, nodes crash and
//! restart, and clients retry. Afterwards every acknowledged write must be present exactly once.
//!
//! `REPLICA_SEED=7 cargo test --test deterministic replica::` replays one run; `1000..3000` runs a
//! range of seeds.

mod bounded_log;
mod clients;
mod forwards;
mod handover;
mod leases;
mod losses;
mod newcomers;
mod orders;
mod past;
mod random_faults;
mod readiness;
mod repair;
mod slowness;
mod snapshot_damage;
mod stories;
mod world;

use kvraft_kv::protocol::{AdminResult, RefusalReason, Response};
use kvraft_sim::CoverageEvent;
use kvraft_sim::schedule::{SimFault, Target};
use kvraft_types::NodeId;
use world::{FOREVER, MILLI, TestResult, World};

struct Totals {
    acknowledged: u64,
    crashes: u64,
    forwarded: u64,
    snapshots: u64,
    installed: u64,
    orders_done: u64,
    orders_not_done: u64,
}

/// Runs some seconds of faults, then lets the cluster recover. Returns statistics, or the
/// violation.
fn live(seed: u64) -> Result<Totals, String> {
    let mut world = World::new(3 + 2 * (seed % 2), seed)?;
    world.run_with_faults(4_000 * MILLI)?;
    world.heal()?;
    world.check()?;
    Ok(Totals {
        acknowledged: world.clients.acknowledged(),
        crashes: world.sim.coverage.of(CoverageEvent::Crash),
        forwarded: world.total(|counters| counters.forwarded),
        snapshots: world.total(|counters| counters.snapshots_taken),
        installed: world.total(|counters| counters.snapshots_installed),
        orders_done: world.orders.values().filter(|o| matches!(o, AdminResult::Done(_))).count()
            as u64,
        orders_not_done: world
            .orders
            .values()
            .filter(|o| !matches!(o, AdminResult::Done(_)))
            .count() as u64,
    })
}

/// Reads a seed, `7`, or a range of seeds, `1000..3000`, from the environment variable `name`.
fn seeds(name: &str) -> Option<std::ops::Range<u64>> {
    let asked = std::env::var(name).ok()?;
    let (first, end) = match asked.split_once("..") {
        Some((first, end)) => (first.parse().ok()?, end.parse().ok()?),
        None => (asked.parse().ok()?, asked.parse::<u64>().ok()? + 1),
    };
    Some(first..end)
}

#[test]
fn acknowledged_writes_survive_random_faults() {
    let seeds = seeds("REPLICA_SEED").unwrap_or(0..kvraft_sweep::size(30, 150));
    let few = seeds.end - seeds.start < 100;
    let mut sums = [0; 7];
    for seed in seeds {
        match std::panic::catch_unwind(|| live(seed)) {
            Ok(Ok(totals)) => {
                let Totals { acknowledged, crashes, forwarded, .. } = totals;
                let Totals { snapshots, installed, orders_done, orders_not_done, .. } = totals;
                let all = [
                    acknowledged,
                    crashes,
                    forwarded,
                    snapshots,
                    installed,
                    orders_done,
                    orders_not_done,
                ];
                sums.iter_mut().zip(all).for_each(|(sum, more)| *sum += more);
            }
            Ok(Err(error)) => panic!("REPLICA_SEED={seed}: {error}"),
            Err(_) => panic!("REPLICA_SEED={seed} replays what is printed above"),
        }
    }
    assert!(
        few || sums.iter().all(|sum| *sum > 20),
        "a quiet world proves nothing: writes, crashes, forwarded, snapshots taken, snapshots \
         installed, orders done and not done: {sums:?}"
    );
}

/// On disks whose syncs do nothing, the checks must detect the data loss.
#[test]
fn a_missing_sync_is_noticed() {
    let noticed = (0..60u64).any(|seed| {
        std::panic::catch_unwind(|| {
            let mut world = World::new(3, seed)?;
            world.sim.nodes.iter().for_each(|node| node.disk.set_ignore_syncs(true));
            world.run_with_faults(2_500 * MILLI)?;
            // All nodes lose power at once, in the middle of writes.
            for id in (1..=3).map(NodeId) {
                world.crash(id)?;
            }
            world.heal()?;
            world.check()
        })
        .unwrap_or_else(|_| Err("an invariant broke".into()))
        .is_err()
    });
    assert!(noticed, "sixty runs without any sync lost no data");
}

/// On a full disk, writes are refused for lack of space, reads are served, and nothing is lost.
/// When there is space again, writes succeed.
#[test]
fn a_full_disk_refuses_writes_and_recovers() -> TestResult {
    let mut world = World::new(1, 1)?;
    let put = |world: &mut World| world.ask_alone(clients::put(&[b'v'; 400]));
    assert!(matches!(put(&mut world), Response::Written(_)));
    let full_disk = world.fault(SimFault::FullDisk { target: Target::Leader }, FOREVER)?;
    let mut written = 1;
    let refused = loop {
        match put(&mut world) {
            Response::Written(_) => written += 1,
            Response::Refused { why: RefusalReason::Busy { .. }, .. } => {}
            other => break other,
        }
        assert!(written < 1000, "a full disk accepted every write");
    };
    assert!(
        matches!(refused, Response::Refused { why: RefusalReason::NoSpace, .. }),
        "{refused:?}"
    );
    let Response::Answer(answer) = world.ask_alone(clients::get()) else {
        panic!("a full disk does not keep anybody from reading");
    };
    let answer = kvraft_kv::Answer::decode(&answer).expect("our own answer");
    assert_eq!(answer.items[0].version, written, "acknowledged writes survive");
    world.end_fault(full_disk)?;
    let again = (0..1000).find(|_| matches!(put(&mut world), Response::Written(_)));
    assert!(again.is_some(), "there is space again, and writes are still refused");
    Ok(())
}
