//! Damaged disks: replicas repair their logs from the others before they take part.

use std::collections::BTreeSet;
use std::time::Duration;

use kvraft_kv::protocol::{AdminRequest, AdminResult, RefusalReason, Response};
use kvraft_replica::{Event, Output, PeerMessage, RepairVerdict};
use kvraft_sim::node::CLUSTER;
use kvraft_storage::{Identity, LogOptions, MemoryDisk, SegmentLog};
use kvraft_types::{LogIndex, NodeId, Term};

use crate::replica::clients;
use crate::replica::world::{TestResult, World};

/// Returns the damaged entries of `node`'s log; `None` if the node would refuse to start.
fn damaged(disk: &MemoryDisk, node: NodeId) -> Option<BTreeSet<LogIndex>> {
    let copy = disk.fork();
    copy.set_stepped(false);
    let identity = Identity { cluster: CLUSTER, node };
    let (log, recovered, _) =
        SegmentLog::open_damaged(copy, identity, LogOptions::default()).ok()?;
    let damaged: BTreeSet<_> = log.damaged().iter().map(|damaged| damaged.index).collect();
    (!recovered.configurations.is_empty() || damaged.is_empty()).then_some(damaged)
}

/// Flips bits in `node`'s segments until they damage a set of entries that `fits` accepts. Returns
/// the damaged entries.
pub fn rot(
    world: &mut World,
    node: NodeId,
    fits: impl Fn(&BTreeSet<LogIndex>) -> bool,
) -> Option<BTreeSet<LogIndex>> {
    let disk = world.node(node).disk.handle();
    let random = &mut world.random;
    for _ in 0..3_000 {
        let copy = disk.fork();
        let files: Vec<_> =
            copy.files().into_iter().filter(|(name, _)| name.ends_with(".seg")).collect();
        let (name, bytes) = &files[random.below(files.len() as u64) as usize];
        let (at, bit) = (random.below(bytes.len() as u64), random.below(8) as u32);
        copy.flip_bit(name, at, bit);
        if let Some(found) = damaged(&copy, node)
            && !found.is_empty()
            && fits(&found)
        {
            disk.flip_bit(name, at, bit);
            world.node(node).damaged = true;
            return Some(found);
        }
    }
    None
}

/// Starts a cluster whose logs hold all entries since the first.
pub fn cluster(size: u64, seed: u64, writes: u64) -> TestResult<World> {
    let mut world = World::new(size, seed)?;
    world.settings().snapshot_log_bytes = u64::MAX;
    restart(&mut world, |_| ())?;
    world.leader()?;
    world.write(writes)?;
    world.heal()?;
    // Long enough for every log to prove its last group durable.
    world.run(100)?;
    Ok(world)
}

/// Stops all nodes, lets `meanwhile` change their disks, and starts them again.
pub fn restart(world: &mut World, meanwhile: impl FnOnce(&mut World)) -> TestResult {
    for id in world.ids() {
        world.crash(id)?;
    }
    meanwhile(world);
    for id in world.ids() {
        world.start(id)?;
    }
    Ok(())
}

#[test]
fn voters_with_different_damaged_entries_repair_each_other() -> TestResult {
    let mut repaired = 0;
    for seed in 0..30 {
        let size = 3 + 2 * (seed % 2);
        let mut world = cluster(size, seed, 60)?;
        let mut all = BTreeSet::new();
        restart(&mut world, |world| {
            for id in world.ids() {
                let fits = |found: &BTreeSet<LogIndex>| found.is_disjoint(&all);
                let found = rot(world, id, fits).unwrap_or_default();
                all.extend(found);
            }
        })?;
        repaired += all.len();
        world.leader().map_err(|why| format!("seed {seed}: {why}"))?;
        world.heal().map_err(|why| format!("seed {seed}: {why}"))?;
        world.check()?;
    }
    assert!(repaired > 100, "only {repaired} entries were damaged");
    Ok(())
}

#[test]
fn damaged_uncommitted_entries_are_truncated() -> TestResult {
    let mut cut = 0;
    for seed in 0..10 {
        let mut world = cluster(2 + seed % 2, seed, 20)?;
        let leader = world.leader()?;
        let committed = world.status(leader).map(|status| status.consensus.commit_index);
        // Alone, the leader accepts writes that no other node ever receives.
        for id in world.ids().into_iter().filter(|id| *id != leader) {
            world.crash(id)?;
        }
        for value in 0..20u8 {
            world.send(leader, clients::put(&[value; 50]), clients::TIMEOUT)?;
            world.run(2)?;
        }
        let last = world.status(leader).map(|status| status.consensus.durable_index);
        assert!(last > committed, "they are in its log");
        let committed = committed.unwrap_or_default();
        restart(&mut world, |world| {
            let uncommitted = |found: &BTreeSet<LogIndex>| found.iter().all(|i| *i > committed);
            cut += usize::from(rot(world, leader, uncommitted).is_some());
        })?;
        world.leader()?;
        world.heal()?;
        world.check()?;
    }
    assert!(cut >= 5, "only {cut} logs were damaged there");
    Ok(())
}

/// Two of three nodes have lost the same entry. It may have been committed, so no node may drop it.
#[test]
fn repair_waits_and_reports_an_entry_that_a_majority_has_lost() -> TestResult {
    let mut world = cluster(3, 3, 30)?;
    let lost = LogIndex(12);
    restart(&mut world, |world| {
        for id in world.ids() {
            rot(world, id, |found| found.contains(&lost)).expect("it can be hit");
        }
    })?;
    world.run(200)?;
    for id in world.ids() {
        let repair = world.status(id).and_then(|status| status.repair).ok_or("it repairs")?;
        assert!(repair.waits_for.contains("is repairing its log"), "{}", repair.waits_for);
        let response = world.ask(id, clients::get())?;
        let Response::Refused { why, .. } = response else { panic!("{response:?}") };
        assert_eq!(why, RefusalReason::Repairing);
        let ticket = world.order(id, AdminRequest::TakeSnapshot)?;
        let result = world.outcome(ticket)?;
        assert!(matches!(result, AdminResult::Refused { .. }), "{result:?}");
    }
    Ok(())
}

/// The two nodes that lost the entry had committed it; the third never had it.
#[test]
fn one_peer_without_the_entry_does_not_justify_truncation() -> TestResult {
    let mut world = cluster(3, 4, 20)?;
    let leader = world.leader()?;
    let behind = NodeId(leader.0 % 3 + 1);
    world.crash(behind)?;
    let lost = LogIndex(4 + world.status(leader).map_or(0, |status| status.consensus.last_index.0));
    world.write(20)?;
    world.run(100)?;
    let both: Vec<_> = world.ids().into_iter().filter(|id| *id != behind).collect();
    restart(&mut world, |world| {
        for id in &both {
            rot(world, *id, |found| found.first() == Some(&lost)).expect("it can be hit");
        }
    })?;
    world.run(200)?;
    for id in both {
        let repair = world.status(id).and_then(|status| status.repair).ok_or("it repairs")?;
        assert_eq!(repair.first, lost, "a committed entry must not be truncated");
    }
    Ok(())
}

/// While one node repairs its log, the others accept writes, and the repair still completes.
#[test]
fn a_repair_completes_while_others_write() -> TestResult {
    for seed in 0..10 {
        let mut world = cluster(3, seed, 40)?;
        let node = NodeId(1 + seed % 3);
        world.crash(node)?;
        rot(&mut world, node, |_| true).ok_or("nothing can be hit")?;
        world.write(10)?;
        world.start(node)?;
        world.write(10)?;
        world.heal()?;
        world.check()?;
    }
    Ok(())
}

/// All others have compacted the damaged entries, so a snapshot replaces them.
#[test]
fn a_snapshot_repairs_entries_that_peers_have_compacted() -> TestResult {
    let mut tried = 0;
    for seed in 0..20 {
        let mut world = cluster(3, seed, 40)?;
        let node = NodeId(1 + seed % 3);
        world.crash(node)?;
        let early = |found: &BTreeSet<LogIndex>| found.last().is_some_and(|last| last.0 < 12);
        let Some(found) = rot(&mut world, node, early) else { continue };
        let others: Vec<_> = world.ids().into_iter().filter(|id| *id != node).collect();
        let has_it = |world: &World, id| {
            world.status(id).is_none_or(|it| Some(&it.log.first_index) <= found.last())
        };
        while others.iter().any(|id| has_it(&world, *id)) {
            world.write(40)?;
            for id in &others {
                let ticket = world.order(*id, AdminRequest::TakeSnapshot)?;
                let result = world.outcome(ticket)?;
                assert!(matches!(result, AdminResult::Done(_)), "{result:?}");
            }
        }
        tried += 1;
        world.start(node)?;
        assert!(world.status(node).is_some_and(|status| status.repair.is_some()));
        world.write(10)?;
        world.heal().map_err(|why| format!("seed {seed}: {why}"))?;
        world.check()?;
    }
    assert!(tried > 10, "{tried}");
    Ok(())
}

/// Overwrites a part of `node`'s log so that several entries lose their terms. Returns false
/// if it finds no such part after which the log still reaches `keep`.
fn erase_terms(world: &mut World, node: NodeId, keep: LogIndex) -> bool {
    const GARBAGE: [u8; 512] = [0x55; 512];
    let disk = world.node(node).disk.handle();
    let segments: Vec<_> = disk.files().into_iter().filter(|it| it.0.ends_with(".seg")).collect();
    for _ in 0..300 {
        let (name, bytes) = &segments[world.random.below(segments.len() as u64) as usize];
        let (copy, at) = (disk.fork(), world.random.below(bytes.len() as u64));
        copy.set_stepped(false);
        copy.overwrite(name, at, &GARBAGE);
        let identity = Identity { cluster: CLUSTER, node };
        if let Ok((log, recovered, _)) =
            SegmentLog::open_damaged(copy, identity, LogOptions::default())
            && recovered.last_index >= keep
            && !recovered.configurations.is_empty()
            && log.damaged().iter().filter(|entry| entry.term.is_none()).count() >= 2
        {
            world.node(node).damaged = true;
            return disk.overwrite(name, at, &GARBAGE);
        }
    }
    false
}

fn cluster_of_many_terms(size: u64, seed: u64) -> TestResult<World> {
    let mut world = cluster(size, seed, 2)?;
    for _ in 0..8 {
        restart(&mut world, |_| ())?;
        world.leader()?;
        world.write(1)?;
    }
    world.heal()?;
    world.run(100)?;
    Ok(world)
}

#[test]
fn committed_entries_of_unknown_terms_are_restored_and_never_cut() -> TestResult {
    let mut erased = 0;
    let seeds = kvraft_sweep::size(16, 100);
    for seed in 0..seeds {
        let mut world = cluster_of_many_terms(3 + 2 * (seed % 2), seed)?;
        let node = NodeId(1);
        let committed = world.status(node).unwrap().consensus.commit_index;
        restart(&mut world, |world| erased += u64::from(erase_terms(world, node, committed)))?;
        world.run_until(1_000, |world| world.status(node).is_some_and(|it| it.repair.is_none()))?;
        let last = world.status(node).unwrap().consensus.last_index;
        assert!(last >= committed, "seed {seed}: cut to {last}, but {committed} was committed");
        world.heal()?;
        world.check()?;
    }
    assert!(erased >= seeds / 2, "only {erased} logs lost terms");
    Ok(())
}

#[test]
fn a_snapshot_that_ends_before_an_entry_of_unknown_term_is_fetched() -> TestResult {
    let mut fetched = 0;
    for seed in 0..20 {
        let (mut world, node) = (cluster_of_many_terms(3, seed)?, NodeId(1));
        restart(&mut world, |world| _ = erase_terms(world, node, LogIndex(0)))?;
        let Some(repair) = world.status(node).and_then(|it| it.repair) else { continue };
        let index = repair.first.previous();
        let verdict = RepairVerdict::CannotTell { compacted_to: index };
        let message =
            PeerMessage::RepairReply { index, verdict, applied_term: Term(0), is_committed: false };
        let replica = world.node(node).replica.as_mut().unwrap();
        let later = replica.next_deadline().unwrap() + Duration::from_secs(1);
        replica.handle(later, Event::Peer { from: NodeId(2), message });
        let outputs = replica.finish_turn(later).unwrap();
        let sends = |wanted| {
            outputs
                .iter()
                .any(|it| matches!(it, Output::Send { message, .. } if *message == wanted))
        };
        let is_unknown = sends(PeerMessage::RepairRequest { index: repair.first, term: None });
        let fetches =
            sends(PeerMessage::SnapshotRequest { covers: index, snapshot: None, offset: 0 });
        assert_eq!(fetches, is_unknown && index > LogIndex(0), "seed {seed}");
        fetched += usize::from(fetches);
    }
    assert!(fetched >= 3, "only {fetched} repairs began with an unknown term");
    Ok(())
}
