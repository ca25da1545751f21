//! Requests that go to the leader, whichever node receives them: membership changes and
//! keep-alives.

use std::time::Duration;

use kvraft_core_api::MembershipChange::{AddLearner, Demote, Promote, Remove};
use kvraft_kv::protocol::{
    AdminRequest, AdminResult, LeaseRequest, MemberRequest, MemberResult, Request, Response,
};
use kvraft_kv::{Command, Operation};
use kvraft_replica::Event;
use kvraft_sim::schedule::{SimFault, Target};
use kvraft_types::{LeaseId, NodeId};

use crate::replica::clients::put;
use crate::replica::world::{FOREVER, TestResult, World};

/// A leader may have been replaced without knowing it. So a majority must confirm even that a
/// member already has the requested address.
#[test]
fn a_member_update_without_effect_still_needs_a_majority() -> TestResult {
    let mut world = World::at_latest_version(3, 31)?;
    let leader = world.leader()?;
    let (node, address) = (NodeId(1), "unix:/new".to_owned());
    let update = Request::Member(MemberRequest::Update { node, address });
    let done = Response::Member(MemberResult::Done { node });
    for _ in ["it moves", "it is there"] {
        assert_eq!(world.ask(leader, update.clone())?, done);
    }
    let mut others = world.ids().into_iter().filter(|id| *id != leader);
    others.try_for_each(|id| world.crash(id))?;
    let brief = Duration::from_millis(20);
    let response = world.ask_within(leader, update, brief)?;
    assert!(matches!(response, Response::Refused { .. } | Response::Unknown(_)), "{response:?}");
    Ok(())
}

/// A leader that restarts, and is elected again before any other node, does not remember earlier
/// requests.
#[test]
fn a_request_is_resent_to_a_restarted_and_reelected_leader() -> TestResult {
    let mut world = World::at_latest_version(3, 32)?;
    let leader = world.leader()?;
    let (id, ask) = (LeaseId(7), LeaseRequest::KeepAlive);
    let grant = Command { session: None, operation: Operation::LeaseGrant { id, ttl: 60 } };
    world.ask(leader, Request::Write { command: grant.encode() })?;
    let other = NodeId(leader.0 % 3 + 1);
    world.send(other, Request::Lease { id, ask }, Duration::from_secs(5))?;
    world.sim.at_once.clear();
    world.crash(leader)?;
    world.start(leader)?;
    world.turn(leader, Event::Campaign)?;
    world.run_until(100, |world| world.response.is_some())?;
    let answer = world.response.take();
    assert!(matches!(answer, Some(Response::Answer(_))), "{answer:?}");
    assert_eq!(world.leader()?, leader, "or it was not about that");
    Ok(())
}

/// A follower with a full disk answers its leader, but stores no entry.
#[test]
fn no_request_takes_the_vote_of_a_member_that_the_quorum_needs() -> TestResult {
    let mut world = World::at_latest_version(5, 33)?;
    let leader = world.leader()?;
    let [dead, full, node] = [0, 1, 2].map(|offset| NodeId((leader.0 + offset) % 5 + 1));
    world.crash(dead)?;
    world.fault(SimFault::FullDisk { target: Target::Node(full) }, FOREVER)?;
    for _ in 0..200 {
        world.ask(leader, put(&[b'v'; 400]))?;
    }
    world.idle(Duration::from_secs(2))?;

    for change in [Remove { node }, Demote { node }] {
        let ticket =
            world.order(leader, AdminRequest::ChangeMembership { changes: vec![change] })?;
        let result = world.outcome(ticket)?;
        let AdminResult::Refused { message, .. } = result else { panic!("{result:?}") };
        assert!(message.contains(&format!("node {dead} does not answer")), "{message}");
        assert!(message.contains(&format!("node {full} is behind")), "{message}");
    }
    for node in [dead, full] {
        let changes = vec![Remove { node }];
        let ticket = world.order(leader, AdminRequest::ChangeMembership { changes })?;
        let result = world.outcome(ticket)?;
        assert!(matches!(result, AdminResult::Done(_)), "{result:?}");
    }
    Ok(())
}

#[test]
fn a_new_voter_is_enlisted_in_the_log() -> TestResult {
    let mut world = World::with_spares(3, 1, 34)?;
    world.idle(Duration::from_secs(15))?;
    let leader = world.leader()?;
    let node = NodeId(4);
    let changes = vec![AddLearner { node, address: "sim:4".to_owned() }, Promote { node }];
    let ticket = world.order(leader, AdminRequest::ChangeMembership { changes })?;
    let done = AdminResult::Done("the voters are 1, 2, 3; learners: 4".to_owned());
    assert_eq!(world.outcome(ticket)?, done);
    let state = world.replica(leader).and_then(|replica| replica.state()).unwrap();
    assert!(state.cluster_info().member(node).is_some_and(|member| member.is_enlisted));
    Ok(())
}

#[test]
fn a_voter_that_has_just_died_does_not_count() -> TestResult {
    let mut world = World::at_latest_version(3, 35)?;
    let leader = world.leader()?;
    let [dead, node] = [0, 1].map(|offset| NodeId((leader.0 + offset) % 3 + 1));
    world.crash(dead)?;
    world.idle(Duration::from_millis(10))?;
    let changes = vec![Remove { node }];
    let ticket = world.order(leader, AdminRequest::ChangeMembership { changes })?;
    let result = world.outcome(ticket)?;
    assert!(matches!(result, AdminResult::Refused { .. }), "{result:?}");
    world.write(3)
}
