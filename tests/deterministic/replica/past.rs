//! Automatic compaction of history, and the sweeping of what it leaves.

use std::time::Duration;

use kvraft_kv::protocol::{RefusalReason, Request, Response};
use kvraft_kv::{Command, Operation, OperationResult, Outcome, PutRequest, RequestOp, Transaction};
use kvraft_replica::Replica;
use kvraft_sim::schedule::{SimFault, Target};
use kvraft_types::{LogIndex, NodeId, Revision};

use crate::replica::clients;
use crate::replica::world::{FOREVER, TestResult, World};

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
    let replicas = world.sim.nodes.iter().filter_map(|node| node.replica.as_ref());
    replicas.map(Replica::machine).filter(|machine| machine.has_garbage()).count()
}

fn last_index(world: &World, id: NodeId) -> Option<LogIndex> {
    world.status(id).map(|status| status.consensus.last_index)
}

/// The leader compacts history beyond the retention limit, and all replicas keep the same.
#[test]
fn history_is_compacted_automatically() -> TestResult {
    let mut world = World::at_latest_version(3, 10)?;
    let before = world.status(NodeId(1)).map(|status| status.revision.0);
    world.write(120)?;
    world.heal()?;
    for status in world.statuses() {
        let (revision, compacted) = (status.revision.0, status.compacted_revision.0);
        assert!(Some(compacted) > before, "{compacted} of {revision}, since {before:?}");
        // 64 more revisions than are kept, plus those in flight.
        assert!((20..100).contains(&(revision - compacted)), "{compacted} of {revision}");
    }
    Ok(())
}

/// Compacted history is swept without any requests. Then the cluster becomes quiet.
#[test]
fn an_idle_cluster_keeps_sweeping() -> TestResult {
    let mut world = World::at_latest_version(3, 11)?;
    let leader = world.leader()?;
    for _ in 0..30 {
        world.ask(leader, changes(30))?;
    }
    let now = world.status(leader).map(|status| status.revision).ok_or("it is up")?;
    let compacted = world.ask(leader, compact(now))?;
    assert!(is_compacted(&compacted), "{compacted:?}");
    assert!(with_rubbish(&world) > 0, "the remainder takes more than a few entries to sweep");
    world.idle(Duration::from_secs(30))?;
    assert_eq!(with_rubbish(&world), 0);
    let quiet = last_index(&world, leader);
    world.idle(Duration::from_secs(10))?;
    assert_eq!(last_index(&world, leader), quiet, "there is nothing to propose any more");
    world.check()
}

/// Entries that the cluster proposes to sweep leave the reserved disk space to essential ones.
#[test]
fn on_a_full_disk_nothing_is_swept() -> TestResult {
    let mut world = World::at_latest_version(1, 12)?;
    let alone = NodeId(1);
    // A snapshot, smaller than the one before, must not free space either.
    world.settings().snapshot_log_bytes = u64::MAX;
    world.crash(alone)?;
    world.start(alone)?;
    for _ in 0..200 {
        world.ask_alone(changes(60));
    }
    let now = world.status(alone).map(|status| status.revision).ok_or("it is up")?;
    assert!(is_compacted(&world.ask_alone(compact(now))));
    let full_disk = world.fault(SimFault::FullDisk { target: Target::Leader }, FOREVER)?;
    // Each accepted write sweeps a little. In the end there is no space even for a small one.
    for size in [4000, 400, 40, 1] {
        let full = (0..60).any(|_| {
            let response = world.ask_alone(clients::put(&b"v".repeat(size)));
            matches!(response, Response::Refused { why: RefusalReason::NoSpace, .. })
        });
        assert!(full, "a full disk accepted every write");
    }
    assert_eq!(with_rubbish(&world), 1, "there is more than that");
    let last = last_index(&world, alone).ok_or("it is up")?;
    world.idle(Duration::from_secs(20))?;
    // The node's own entries are shorter than any client's write, but it does not add one per
    // second.
    let grown = last_index(&world, alone).map(|index| index.0 - last.0);
    assert!(grown <= Some(3), "{grown:?} entries");
    world.end_fault(full_disk)?;
    world.idle(Duration::from_secs(300))?;
    assert_eq!(with_rubbish(&world), 0, "there is room again");
    Ok(())
}
