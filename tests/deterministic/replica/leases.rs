//! Scripted cases of leases. The simulator's clients of etcd's API test them under random faults.

use std::time::Duration;

use crate::replica::clients::TIMEOUT;
use crate::replica::world::{FOREVER, MILLI, TestResult, World};
use kvraft_kv::protocol::{AdminRequest, LeaseRequest, Request, Response};
use kvraft_kv::{Answer, Command, Operation, PutRequest, RequestOp, Transaction};
use kvraft_sim::schedule::{SimFault, Target};
use kvraft_types::{LeaseId, NodeId};

fn write(operation: Operation) -> Request {
    Request::Write { command: Command { session: None, operation }.encode() }
}

fn keep_alive(id: u64) -> Request {
    Request::Lease { id: LeaseId(id), ask: LeaseRequest::KeepAlive }
}

fn put(key: &'static str, lease: u64) -> RequestOp {
    let (key, lease) = (key.into(), LeaseId(lease));
    RequestOp::Put(PutRequest { key, lease, ..PutRequest::default() })
}

fn leased(keys: &[&'static str], lease: u64) -> Request {
    let success = keys.iter().map(|key| put(key, lease)).collect();
    write(Operation::Transaction(Transaction { success, ..Transaction::default() }))
}

fn leases(world: &World, id: NodeId) -> Option<u64> {
    world.status(id).map(|status| status.leases)
}

/// 1. A client revokes lease 7 just before its end, and at once grants a new lease 7.
/// 2. The old lease expires while slow disks hold up both entries.
/// 3. A revocation by the leader would follow the grant, and end the new lease.
#[test]
fn the_expiry_of_a_lease_spares_a_new_one_with_its_id() -> TestResult {
    let mut world = World::at_latest_version(3, 26)?;
    let leader = world.leader()?;
    let id = LeaseId(7);
    world.ask(leader, write(Operation::LeaseGrant { id, ttl: 1 }))?;
    world.idle(960 * MILLI)?;
    for target in world.ids().into_iter().map(Target::Node) {
        world.fault(SimFault::SlowDisk { target, latency: 50 * MILLI..51 * MILLI }, FOREVER)?;
    }
    world.send(leader, write(Operation::LeaseRevoke { id }), TIMEOUT)?;
    world.send(leader, write(Operation::LeaseGrant { id, ttl: 60 }), TIMEOUT)?;
    world.idle(Duration::from_secs(2))?;
    assert_eq!(world.total(|counters| counters.leases_expired), 0);
    assert_eq!(leases(&world, leader), Some(1));
    Ok(())
}

/// The model excuses every lease that a wrong clock may have ended, but a leader believes only half
/// a second of a jump.
#[test]
fn a_jump_of_the_clock_ends_no_lease() -> TestResult {
    let mut world = World::at_latest_version(1, 27)?;
    let leader = world.leader()?;
    world.ask(leader, write(Operation::LeaseGrant { id: LeaseId(7), ttl: 2 }))?;
    let by = Duration::from_secs(5);
    world.fault(SimFault::Jump { target: Target::Leader, by }, Duration::ZERO)?;
    world.idle(1400 * MILLI)?;
    assert_eq!(leases(&world, leader), Some(1));
    Ok(())
}

/// A lease that is renewed through a follower stays. It ends when its time has passed since the
/// last keep-alive, and all its keys are deleted at one revision.
#[test]
fn a_lease_lasts_as_long_as_it_is_renewed() -> TestResult {
    let mut world = World::at_latest_version(3, 21)?;
    let leader = world.leader()?;
    let follower = NodeId(leader.0 % 3 + 1);
    let grant = write(Operation::LeaseGrant { id: LeaseId(7), ttl: 2 });
    world.ask(follower, grant)?;
    world.ask(follower, leased(&["b", "a"], 7))?;
    for _ in 0..10 {
        world.idle(900 * MILLI)?;
        let answer = world.ask(follower, keep_alive(7))?;
        let Response::Answer(answer) = answer else { return Err(format!("{answer:?}")) };
        let answer = Answer::decode(&answer).map_err(|error| error.to_string())?;
        assert_eq!((answer.leases.len(), answer.leases[0].granted), (1, 2));
    }
    let before = world.status(follower).ok_or("it is up")?;
    world.idle(1900 * MILLI)?;
    assert_eq!(world.status(follower).map(|status| status.leases), Some(1), "it has time left");
    world.idle(300 * MILLI)?;
    let after = world.status(follower).ok_or("it is up")?;
    assert_eq!((after.leases, after.keys), (0, before.keys - 2));
    assert_eq!(after.revision.0, before.revision.0 + 1);
    let late = world.ask(follower, keep_alive(7))?;
    let Response::Answer(late) = late else { return Err(format!("{late:?}")) };
    assert!(Answer::decode(&late).is_ok_and(|late| late.leases.is_empty()), "it is gone");
    world.check()
}

/// Ten thousand keep-alives per second must not cost as many rounds of messages.
#[test]
fn keep_alives_share_a_round() -> TestResult {
    let mut world = World::at_latest_version(3, 25)?;
    let leader = world.leader()?;
    world.ask(leader, write(Operation::LeaseGrant { id: LeaseId(7), ttl: 2 }))?;
    world.idle(20 * MILLI)?;
    let before = world.sim.at_once.len();
    for _ in 0..1000 {
        world.send(leader, keep_alive(7), TIMEOUT)?;
    }
    let sent = world.sim.at_once.len() - before;
    assert!(sent <= 4, "{sent} messages");
    world.idle(50 * MILLI)?;
    assert_eq!(world.total(|counters| counters.leases_renewed), 1000);
    Ok(())
}

/// A new leader renews all leases. They then end a hundred at a time, without a long pause.
#[test]
fn leases_with_the_same_deadline_expire_in_batches() -> TestResult {
    let mut world = World::at_latest_version(1, 22)?;
    let alone = NodeId(1);
    // The usual segments of these tests have no room for several batches.
    world.settings().segment_bytes = 1 << 20;
    world.crash(alone)?;
    world.start(alone)?;
    world.leader()?;
    for id in 1..=1000 {
        world.ask_alone(write(Operation::LeaseGrant { id: LeaseId(id), ttl: 60 }));
    }
    world.crash(alone)?;
    world.start(alone)?;
    let left = |world: &World| world.status(alone).map_or(0, |status| status.leases);
    world.run_until(100, |world| left(world) == 1000)?;
    let began = world.now();
    while left(&world) == 1000 {
        world.idle(MILLI)?;
    }
    let first = world.now().since(began);
    assert!(first > Duration::from_secs(59), "expected the full time to live, not {first:?}");
    assert_eq!(left(&world), 900);
    world.idle(50 * MILLI)?;
    assert_eq!(left(&world), 0);
    assert_eq!(world.total(|counters| counters.leases_expired), 1000);
    Ok(())
}

/// A long lease keeps its remaining time under a new leader. A keep-alive restores all of it.
#[test]
fn a_long_lease_keeps_its_remaining_time_under_a_new_leader() -> TestResult {
    let mut world = World::at_latest_version(3, 23)?;
    let leader = world.leader()?;
    world.ask(leader, write(Operation::LeaseGrant { id: LeaseId(7), ttl: 1000 }))?;
    world.idle(Duration::from_secs(320))?;
    let noted = |world: &World, id: NodeId| {
        let replica = world.replica(id);
        replica.and_then(|it| it.state()).and_then(|it| it.lease(LeaseId(7)))
    };
    let next = NodeId(leader.0 % 3 + 1);
    let remaining = noted(&world, next).map(|lease| lease.remaining);
    assert!(matches!(remaining, Some(695..=705)), "{remaining:?}");
    let ticket = world.order(leader, AdminRequest::Transfer { to: Some(next) })?;
    world.outcome(ticket)?;
    let ask = |ask| Request::Lease { id: LeaseId(7), ask };
    let left = |world: &mut World, ask| -> Result<u64, String> {
        let answer = world.ask(leader, ask)?;
        let Response::Answer(answer) = answer else { return Err(format!("{answer:?}")) };
        let answer = Answer::decode(&answer).map_err(|error| error.to_string())?;
        answer.leases.first().map(|lease| lease.remaining).ok_or("it is gone".into())
    };
    let about = left(&mut world, ask(LeaseRequest::TimeToLive))?;
    assert!((690..=705).contains(&about), "{about}");
    let about = left(&mut world, ask(LeaseRequest::KeepAlive))?;
    assert!(about >= 999, "{about}");
    world.idle(100 * MILLI)?;
    for id in world.ids() {
        assert_eq!(
            noted(&world, id).map(|lease| lease.remaining),
            Some(0),
            "it is removed from the list"
        );
    }
    Ok(())
}

/// A leader that was paused during an election still believes that it leads. It must not
/// acknowledge keep-alives.
#[test]
fn a_resumed_leader_renews_no_lease_before_it_is_confirmed() -> TestResult {
    let mut world = World::at_latest_version(3, 24)?;
    let (old, others) = (NodeId(1), NodeId(2));
    while world.leader()? != old {
        let leader = world.leader()?;
        let ticket = world.order(leader, AdminRequest::Transfer { to: Some(old) })?;
        world.outcome(ticket)?;
    }
    let grant = write(Operation::LeaseGrant { id: LeaseId(7), ttl: 2 });
    world.ask(old, grant)?;
    let target = Target::Node(old);
    let pause = world.fault(SimFault::Pause { target }, FOREVER)?;
    let partition = world.fault(SimFault::Isolate { target }, FOREVER)?;
    world.idle(Duration::from_secs(1))?;
    world.send(old, keep_alive(7), TIMEOUT)?;
    world.end_fault(pause)?;
    assert_eq!(world.replica(old).and_then(|it| it.leader()), Some(old));
    assert_eq!(world.response, None, "nobody has confirmed it");
    world.idle(Duration::from_secs(1))?;
    let told = world.response.take();
    assert!(matches!(told, Some(Response::Refused { .. } | Response::Unknown(_))), "{told:?}");
    // The other nodes gave the lease its whole time again, and no client renewed it there.
    world.idle(Duration::from_secs(1))?;
    world.end_fault(partition)?;
    world.run_until(200, |world| leases(world, others) == Some(0))?;
    world.heal()
}
