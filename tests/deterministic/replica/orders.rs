//! Requests that go to the leader, whichever node receives them: membership changes and
//! keep-alives.

use std::time::Duration;

use kvraft_kv::{Command, Operation};
use kvraft_protocol::{LeaseRequest, MemberRequest, MemberResult, Request, Response};
use kvraft_replica::Event;
use kvraft_types::{LeaseId, NodeId};

use crate::replica::world::{TestResult, World};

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
