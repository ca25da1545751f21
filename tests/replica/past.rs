//! Automatic compaction of history, and the sweeping of what it leaves.

use std::time::Duration;

use kvraft::kv::{
    Command, Operation, OperationResult, Outcome, PutRequest, RequestOp, Transaction,
};
use kvraft::replica::{RefusalReason, Replica, Request, Response};
use kvraft::types::{LogIndex, NodeId, Random, Revision};

use crate::clients;
use crate::world::World;

type Told = Result<(), String>;

/// Starts a cluster, and waits until its states have the newest version, which keeps history.
fn world_with_a_past(size: u64, seed: u64) -> Result<(World, Random), String> {
    let mut random = Random::from_seed(seed);
    let mut world = World::new(size, &mut random)?;
    let has_past = |world: &World| {
        let mut versions = world.ids().into_iter().filter_map(|id| world.status(id));
        versions.all(|status| status.machine_version == status.machine_supports)
    };
    world.calm(&mut random, 3000, has_past)?;
    Ok((world, random))
}

fn write(operation: Operation) -> Request {
    Request::Write { command: Command { session: None, operation }.encode() }
}

/// Returns a transaction that changes `count` keys.
fn changes(count: u32) -> Request {
    let put = |number| {
        let key = format!("many-{number}").into();
        RequestOp::Put(PutRequest { key, ..PutRequest::default() })
    };
    let success = (0..count).map(put).collect();
    write(Operation::Transaction(Transaction { success, ..Transaction::default() }))
}

fn compact(revision: Revision) -> Request {
    write(Operation::Compact { revision })
}

fn is_compacted(response: &Response) -> bool {
    let Response::Written(outcome) = response else { return false };
    Outcome::decode(outcome).is_ok_and(|outcome| outcome.effect == OperationResult::Compacted)
}

/// Returns the number of replicas that have something left to sweep.
fn with_rubbish(world: &World) -> usize {
    let replicas = world.nodes.values().filter_map(|node| node.replica.as_ref());
    replicas.map(Replica::machine).filter(|machine| machine.has_garbage()).count()
}

fn last_index(world: &World, id: NodeId) -> Option<LogIndex> {
    world.status(id).map(|status| status.consensus.last_index)
}

/// The leader compacts history beyond the retention limit, and all replicas keep the same.
#[test]
fn history_is_compacted_automatically() -> Told {
    let (mut world, mut random) = world_with_a_past(3, 10)?;
    let before = world.status(NodeId(1)).map(|status| status.revision.0);
    world.write(&mut random, 120)?;
    world.peace(&mut random)?;
    for status in world.ids().into_iter().filter_map(|id| world.status(id)) {
        let (revision, compacted) = (status.revision.0, status.compacted_revision.0);
        assert!(Some(compacted) > before, "{compacted} of {revision}, since {before:?}");
        // 64 more revisions than are kept, plus those in flight.
        assert!((20..100).contains(&(revision - compacted)), "{compacted} of {revision}");
    }
    Ok(())
}

/// Compacted history is swept without any requests. Then the cluster becomes quiet.
#[test]
fn an_idle_cluster_keeps_sweeping() -> Told {
    let (mut world, mut random) = world_with_a_past(3, 11)?;
    let leader = world.leader(&mut random)?;
    for _ in 0..30 {
        world.ask(&mut random, leader, changes(30))?;
    }
    let now = world.status(leader).map(|status| status.revision).ok_or("it is up")?;
    let compacted = world.ask(&mut random, leader, compact(now))?;
    assert!(is_compacted(&compacted), "{compacted:?}");
    world.idle(&mut random, Duration::from_millis(500))?;
    assert_eq!(with_rubbish(&world), 3, "what is left is more than a few entries sweep");
    world.idle(&mut random, Duration::from_secs(30))?;
    assert_eq!(with_rubbish(&world), 0);
    let quiet = last_index(&world, leader);
    world.idle(&mut random, Duration::from_secs(10))?;
    assert_eq!(last_index(&world, leader), quiet, "there is nothing to propose any more");
    world.check()
}

/// Entries that the cluster proposes to sweep leave the reserved disk space to essential ones.
#[test]
fn on_a_full_disk_nothing_is_swept() -> Told {
    let (mut world, mut random) = world_with_a_past(1, 12)?;
    let alone = NodeId(1);
    // A snapshot, smaller than the one before, must not free space either.
    world.snapshot_log_bytes = u64::MAX;
    world.crash(alone, &mut random);
    world.start(alone, &mut random)?;
    for _ in 0..200 {
        world.ask_alone(changes(60));
    }
    let now = world.status(alone).map(|status| status.revision).ok_or("it is up")?;
    assert!(is_compacted(&world.ask_alone(compact(now))));
    world.set_disk_full(true);
    // Each accepted write sweeps a little. In the end there is no space even for a small one.
    for size in [4000, 400, 40, 1] {
        let full = (0..60).any(|_| {
            let response = world.ask_alone(clients::put(&b"v".repeat(size)));
            matches!(response, Response::Refused { why: RefusalReason::NoSpace, .. })
        });
        assert!(full, "a disk without space takes everything");
    }
    assert_eq!(with_rubbish(&world), 1, "there is more than that");
    let last = last_index(&world, alone).ok_or("it is up")?;
    world.idle(&mut random, Duration::from_secs(20))?;
    // The node's own entries are shorter than any client's write, but it does not add one per
    // second.
    let grown = last_index(&world, alone).map(|index| index.0 - last.0);
    assert!(grown <= Some(3), "{grown:?} entries");
    world.set_disk_full(false);
    world.idle(&mut random, Duration::from_secs(300))?;
    assert_eq!(with_rubbish(&world), 0, "there is room again");
    Ok(())
}
