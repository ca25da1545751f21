//! Damaged snapshots: replicas replace them from memory, from their logs or from their peers.
//!
//! The simulator's random runs require progress only if a quorum is intact. These tests also
//! require it with more damage.

use std::time::Duration;

use kvraft_kv::protocol::{AdminRequest, AdminResult};
use kvraft_storage::inspect::inspect;
use kvraft_storage::memory_disk::replace_file;
use kvraft_types::{LogIndex, NodeId};

use crate::replica::repair::{cluster, restart};
use crate::replica::world::{TestResult, World};

/// Change to a file. `None` deletes it.
type Damage = fn(Vec<u8>) -> Option<Vec<u8>>;

const DAMAGES: [Damage; 5] = [
    |file| Some(flipped(20, file)),
    |file| Some(flipped(file.len() / 2, file)),
    |file| Some(flipped(file.len() - 1, file)),
    |file| Some(file[..file.len() / 2].to_vec()),
    |_| None,
];

fn flipped(at: usize, mut file: Vec<u8>) -> Vec<u8> {
    file[at] ^= 1;
    file
}

/// Applies the damage of number `kind` to the newest snapshot of `id`.
fn damage(world: &mut World, id: NodeId, kind: usize) {
    let disk = &world.node(id).disk;
    let (name, file) = disk.files().into_iter().rfind(|it| it.0.ends_with(".snap")).unwrap();
    match DAMAGES[kind](file) {
        Some(file) => replace_file(disk, &name, &file),
        None => disk.remove(&name),
    }
}

fn is_intact(world: &mut World, id: NodeId) -> bool {
    let copy = world.node(id).disk.fork();
    copy.set_stepped(false);
    !inspect(copy, &mut |_| {}).unwrap().is_damaged
}

/// Returns the number of snapshots that were replaced in this way.
fn replaced(world: &World, how: &str) -> u64 {
    let words = format!("damaged snapshots replaced {how}");
    world.sim.coverage.rows().find(|row| row.0 == words).unwrap().1
}

/// Takes a snapshot on `id`, without any write of a client.
fn take_snapshot(world: &mut World, id: NodeId) -> TestResult {
    let ticket = world.order(id, AdminRequest::TakeSnapshot)?;
    world.idle(Duration::from_millis(300))?;
    assert!(matches!(world.orders[&ticket], AdminResult::Done(_)), "{:?}", world.orders[&ticket]);
    Ok(())
}

/// Writes until a snapshot on `id` lets its log begin after everything that it has now.
fn compact(world: &mut World, id: NodeId) -> TestResult {
    let last = world.status(id).unwrap().log.last_index;
    while world.status(id).unwrap().log.first_index <= last {
        world.write(40)?;
        take_snapshot(world, id)?;
    }
    Ok(())
}

#[test]
fn an_idle_node_finds_the_damage_and_writes_the_snapshot_again() -> TestResult {
    for kind in 0..DAMAGES.len() {
        let (mut world, id) = (cluster(1, 1, 5)?, NodeId(1));
        compact(&mut world, id)?;
        damage(&mut world, id, kind);
        world.idle(Duration::from_secs(3))?;
        assert!(is_intact(&mut world, id) && replaced(&world, "by a running node") == 1, "{kind}");
        restart(&mut world, |_| ())?;
        world.heal()?;
        world.check()?;
    }
    Ok(())
}

#[test]
fn a_request_for_a_snapshot_is_not_answered_with_a_damaged_one() -> TestResult {
    for kind in 0..DAMAGES.len() {
        let (mut world, id) = (cluster(1, 1, 5)?, NodeId(1));
        world.idle(Duration::from_secs(1))?;
        take_snapshot(&mut world, id)?;
        damage(&mut world, id, kind);
        take_snapshot(&mut world, id)?;
        assert!(is_intact(&mut world, id), "{kind}");
    }
    Ok(())
}

#[test]
fn every_node_replays_a_log_that_begins_with_the_first_entry() -> TestResult {
    for (size, kind) in [1, 2, 3, 1, 2].into_iter().zip(0..) {
        let mut world = cluster(size, 1, 5)?;
        for id in world.ids() {
            take_snapshot(&mut world, id)?;
            assert_eq!(world.status(id).unwrap().log.first_index, LogIndex(1));
        }
        restart(&mut world, |world| {
            world.ids().into_iter().for_each(|id| damage(world, id, kind))
        })?;
        assert_eq!(replaced(&world, "from the log"), size);
        world.heal()?;
        world.check()?;
    }
    Ok(())
}

/// No leader can be elected before the repair, so the intact node cannot take a newer snapshot.
#[test]
fn one_intact_node_repairs_all_others_whatever_the_age_of_its_snapshot() -> TestResult {
    let intact = NodeId(1);
    for (seed, age) in (0..15).zip(["none", "older", "newer"].into_iter().cycle()) {
        let mut world = cluster(2 + seed % 2, seed, 5)?;
        let others = world.ids().split_off(1);
        if age == "older" {
            compact(&mut world, intact)?;
        }
        others.iter().try_for_each(|id| compact(&mut world, *id))?;
        if age == "newer" {
            compact(&mut world, intact)?;
        }
        let kind = seed as usize % DAMAGES.len();
        restart(&mut world, |world| others.iter().for_each(|id| damage(world, *id, kind)))?;
        world.heal().map_err(|why| format!("seed {seed}: {why}"))?;
        world.check()?;
        assert_eq!(replaced(&world, "from peers"), others.len() as u64, "seed {seed}");
        assert!(others.iter().all(|id| is_intact(&mut world, *id)), "seed {seed}");
    }
    Ok(())
}

#[test]
fn a_node_that_waits_for_its_peers_names_the_file() -> TestResult {
    let (mut world, id) = (cluster(2, 1, 5)?, NodeId(1));
    compact(&mut world, id)?;
    world.ids().into_iter().try_for_each(|id| world.crash(id))?;
    damage(&mut world, id, 1);
    world.start(id)?;
    let repair = world.status(id).unwrap().repair.ok_or("it does not repair")?;
    assert!(repair.missing > 0 && repair.waits_for.contains(".snap is damaged"), "{repair:?}");
    world.heal()?;
    world.check()
}

#[test]
fn a_sole_node_without_the_data_refuses_to_start_and_changes_nothing() -> TestResult {
    for kind in 0..DAMAGES.len() {
        let (mut world, id) = (cluster(1, 1, 5)?, NodeId(1));
        compact(&mut world, id)?;
        world.crash(id)?;
        let (name, file) =
            world.node(id).disk.files().into_iter().rfind(|it| it.0.ends_with(".snap")).unwrap();
        damage(&mut world, id, kind);
        let error = world.start(id).unwrap_err();
        assert!(
            error.contains(&name) && error.contains("restore this file or a backup"),
            "{error}"
        );
        replace_file(&world.node(id).disk, &name, &file);
        world.heal()?;
        world.check()?;
    }
    Ok(())
}
