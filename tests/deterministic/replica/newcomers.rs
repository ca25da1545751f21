//! Nodes whose logs do not name the members that they must talk to.

use std::time::Duration;

use kvraft_kv::protocol::{AdminRequest, AdminResult, Response};
use kvraft_sim::schedule::{OperatorRequest, SimFault, Target};
use kvraft_types::NodeId;
use kvraft_types::known_bugs::{EnabledBug, PeerBug};

use crate::replica::world::{FOREVER, MILLI, TestResult, World};
use crate::replica::{clients, repair};

const STALE: NodeId = NodeId(1);

const SECOND: Duration = Duration::from_secs(1);

/// Starts three nodes, with room for three more. Only the stale one keeps its whole log.
fn cluster(seed: u64, bugs: EnabledBug) -> TestResult<World> {
    let mut world = World::with_spares(3, 3, seed)?;
    world.settings().bugs = bugs;
    let usual = std::mem::replace(&mut world.settings().snapshot_log_bytes, u64::MAX);
    world.crash(STALE)?;
    world.start(STALE)?;
    world.settings().snapshot_log_bytes = usual;
    world.write(10)?;
    world.idle(SECOND)?;
    Ok(world)
}

fn operate(world: &mut World, request: OperatorRequest) -> TestResult {
    world.fault(SimFault::Operator(request), MILLI)?;
    world.idle(3 * SECOND)
}

/// Replaces the other two founders with nodes 4 and 5, while the stale node hears nothing.
fn replace_the_others(world: &mut World) -> TestResult {
    world.idle(SECOND)?;
    for founder in [2, 3] {
        operate(world, OperatorRequest::AddLearner)?;
        operate(world, OperatorRequest::Replace { target: Target::Node(NodeId(founder)) })?;
    }
    assert_eq!(world.sim.members.1.voters, [1, 4, 5].map(NodeId).into());
    Ok(())
}

fn isolate(world: &mut World, node: NodeId) -> TestResult<usize> {
    world.fault(SimFault::Isolate { target: Target::Node(node) }, FOREVER)
}

/// True if a write through `node` succeeds within a few seconds.
fn serves(world: &mut World, node: NodeId) -> TestResult<bool> {
    world.idle(5 * SECOND)?;
    Ok(matches!(world.ask(node, clients::put(b"value"))?, Response::Written(_)))
}

#[test]
fn a_node_that_knows_no_member_votes_catches_up_and_forwards() -> TestResult {
    let bug = EnabledBug::with(PeerBug::NewMemberUnanswered);
    for bugs in [EnabledBug::none(), bug] {
        let mut world = cluster(1, bugs)?;
        let isolation = isolate(&mut world, STALE)?;
        replace_the_others(&mut world)?;
        for _ in 0..30 {
            world.ask(NodeId(4), clients::put(&[b'v'; 200]))?;
        }
        world.crash(NodeId(5))?;
        world.idle(SECOND)?;
        world.end_fault(isolation)?;
        assert_eq!(serves(&mut world, STALE)?, bugs != bug);
        let installed = world.status(STALE).unwrap().counters.snapshots_installed;
        assert_eq!(installed > 0, bugs != bug);
    }
    Ok(())
}

#[test]
fn a_node_that_knows_no_member_repairs_its_log_from_the_new_ones() -> TestResult {
    for seed in 0..3 {
        let mut world = cluster(seed, EnabledBug::none())?;
        world.crash(STALE)?;
        replace_the_others(&mut world)?;
        for _ in 0..30 {
            world.ask(NodeId(4), clients::put(&[b'v'; 200]))?;
        }
        repair::rot(&mut world, STALE, |_| true).expect("a flipped bit damages an entry");
        world.start(STALE)?;
        assert!(serves(&mut world, STALE)?, "seed {seed}:\n{}", world.sim.describe());
    }
    Ok(())
}

#[test]
fn a_node_answers_a_leader_that_an_uncommitted_entry_of_its_log_removes() -> TestResult {
    let mut world = cluster(1, EnabledBug::none())?;
    operate(&mut world, OperatorRequest::AddLearner)?;
    let (old, new) = (world.leader()?, NodeId(4));
    let isolation = isolate(&mut world, old)?;
    let changes = vec![kvraft_core_api::MembershipChange::Remove { node: new }];
    world.order(old, AdminRequest::ChangeMembership { changes })?;
    world.idle(6 * SECOND)?;
    assert!(!world.status(old).unwrap().consensus.configuration.members().contains(&new));
    operate(&mut world, OperatorRequest::Promote { nth: 0 })?;
    let leader = world.status(new).unwrap().consensus.leader.unwrap();
    let transfer = world.order(leader, AdminRequest::Transfer { to: Some(new) })?;
    world.idle(SECOND)?;
    assert!(matches!(world.orders[&transfer], AdminResult::Done(_)));
    world.end_fault(isolation)?;
    assert!(serves(&mut world, old)?, "{}", world.sim.describe());
    Ok(())
}
