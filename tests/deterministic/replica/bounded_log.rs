//! Limits on the log kept for slow followers: in bytes, not only in entries.

use std::time::Duration;

use kvraft_kv::protocol::{AdminRequest, AdminResult, Request};
use kvraft_kv::{Command, Operation};
use kvraft_sim::schedule::SimFault;
use kvraft_storage::LogStatus;
use kvraft_types::NodeId;

use crate::replica::world::{FOREVER, MILLI, TestResult, World};

/// Bytes of a segment in these tests.
const SEGMENT: u64 = 8 << 10;
const KEEP: u64 = 2 * SEGMENT;

/// Maximum bytes of a log: the bytes kept, the segments at both ends of them, the entries since the
/// last snapshot, and the next segment, which is prepared in advance.
const BOUND: u64 = KEEP + 5 * SEGMENT;

/// Starts a cluster that would keep ten thousand entries, were it not for the limit in bytes.
fn world(seed: u64) -> TestResult<World> {
    let mut world = World::new(3, seed)?;
    world.settings().keep_entries = 10_000;
    world.script().keep_log_bytes = Some(KEEP);
    for id in world.ids() {
        world.crash(id)?;
        world.start(id)?;
    }
    Ok(world)
}

fn log(world: &World, id: NodeId) -> LogStatus {
    world.status(id).map(|status| status.log).unwrap_or_default()
}

#[test]
fn logs_and_old_snapshots_are_deleted_even_with_few_entries() -> TestResult {
    let mut world = world(1)?;
    for _ in 0..10 {
        world.write(100)?;
        for id in world.ids() {
            let log = log(&world, id);
            assert!(log.disk_bytes <= BOUND, "node {id}: {log:?}");
            assert!(log.snapshot_bytes < 20 << 10, "node {id} keeps old snapshots: {log:?}");
        }
    }
    for id in world.ids() {
        let log = log(&world, id);
        assert!(log.compacted_bytes > 2 * BOUND, "node {id} has not compacted its log: {log:?}");
        let ticket = world.order(id, AdminRequest::TakeSnapshot)?;
        let result = world.outcome(ticket)?;
        assert!(matches!(result, AdminResult::Done(_)), "{result:?}");
    }
    world.heal()?;
    // The last writes may have caused another snapshot, whose mark is not durable yet.
    world.idle(500 * MILLI)?;
    for id in world.ids() {
        let disk = &world.node(id).disk;
        let names = disk.files().into_keys();
        assert_eq!(names.filter(|name| name.ends_with(".snap")).count(), 1, "of node {id}");
        world.crash(id)?;
        world.start(id)?;
    }
    world.heal()?;
    world.check()
}

/// While clients write, a follower that lacks compacted entries gets a snapshot, and only once.
#[test]
fn a_follower_behind_the_compacted_log_needs_only_one_snapshot() -> TestResult {
    let mut installed = 0;
    for seed in 0..20 {
        let mut world = world(seed)?;
        let leader = world.leader()?;
        let late = NodeId(leader.0 % 3 + 1);
        let had = world.status(late).map(|status| status.consensus.last_index).unwrap_or_default();
        world.crash(late)?;
        while log(&world, leader).first_index <= had.next() {
            world.write(50)?;
        }
        world.start(late)?;
        world.write(200)?;
        world.heal()?;
        world.check()?;
        let times = world.status(late).map_or(0, |status| status.counters.snapshots_installed);
        assert!(times <= 1, "seed {seed}: {times} snapshots");
        installed += times;
    }
    assert!(installed >= 15, "only {installed} followers needed a snapshot");
    Ok(())
}

/// The follower misses half as much as the state holds, far more than the settings keep.
#[test]
fn the_leader_of_a_large_state_keeps_the_log_that_a_follower_needs() -> TestResult {
    let fill = |world: &mut World, leader, keys: u32| {
        (0..keys).try_for_each(|key| {
            let operation =
                Operation::Put { key: key.to_string().into(), value: vec![0; 2000].into() };
            let command = Command { session: None, operation }.encode();
            world.ask(leader, Request::Write { command }).map(drop)
        })
    };
    let mut world = world(1)?;
    let leader = world.leader()?;
    let (late, other) = (NodeId(leader.0 % 3 + 1), NodeId((leader.0 + 1) % 3 + 1));
    fill(&mut world, leader, 100)?;
    world.idle(Duration::from_secs(1))?;
    let had = log(&world, late).last_index;
    world.crash(late)?;
    fill(&mut world, leader, 60)?;
    assert!(log(&world, leader).first_index <= had.next());
    assert!(log(&world, other).first_index > had.next(), "other nodes keep only a quarter");
    world.start(late)?;
    world.heal()?;
    assert_eq!(world.total(|counters| counters.snapshots_installed), 0);
    Ok(())
}

#[test]
fn only_a_follower_that_has_served_nothing_frees_its_keys_for_a_snapshot() -> TestResult {
    for has_restarted in [false, true] {
        let mut world = world(1)?;
        world.write(200)?;
        let leader = world.leader()?;
        let late = NodeId(leader.0 % 3 + 1);
        let split = world.fault(SimFault::Split { group: [late].into() }, FOREVER)?;
        while log(&world, leader).first_index <= log(&world, late).last_index.next() {
            world.write(50)?;
        }
        if has_restarted {
            world.crash(late)?;
            world.start(late)?;
        }
        world.end_fault(split)?;
        let keys = |world: &World| world.replica(late).map_or(0, |it| it.machine().keys());
        assert!(keys(&world) > 0);
        let (mut was_empty, until) = (false, world.now() + Duration::from_secs(5));
        while world.step(until)? {
            was_empty |= keys(&world) == 0;
        }
        assert_eq!(world.total(|counters| counters.snapshots_installed), 1);
        assert_eq!(was_empty, has_restarted);
        world.heal()?;
        world.check()?;
    }
    Ok(())
}
