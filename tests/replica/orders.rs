//! Requests that go to the leader, whichever node receives them: membership changes and
//! keep-alives.

use std::time::Duration;

use kvraft::kv::{Command, Operation};
use kvraft::replica::{Event, LeaseRequest, MemberRequest, MemberResult, Request, Response};
use kvraft::types::{LeaseId, NodeId, Random, RequestId};

use crate::world::World;

/// Starts three replicas, and waits until their states have the newest version.
fn newest(seed: u64) -> Result<(World, Random), String> {
    let mut random = Random::from_seed(seed);
    let mut world = World::new(3, &mut random)?;
    world.calm(&mut random, 3000, |world| {
        let mut versions = world.ids().into_iter().filter_map(|id| world.status(id));
        versions.all(|status| status.machine_version == status.machine_supports)
    })?;
    Ok((world, random))
}

/// A leader may have been replaced without knowing it. So a majority must confirm even that a
/// member already has the requested address.
#[test]
fn a_member_update_without_effect_still_needs_a_majority() -> Result<(), String> {
    let (mut world, mut random) = newest(31)?;
    let leader = world.leader(&mut random)?;
    let (node, address) = (NodeId(1), "unix:/new".to_owned());
    let update = Request::Member(MemberRequest::Update { node, address });
    let done = Response::Member(MemberResult::Done { node });
    for _ in ["it moves", "it is there"] {
        assert_eq!(world.ask(&mut random, leader, update.clone())?, done);
    }
    let others = world.ids().into_iter().filter(|id| *id != leader);
    others.for_each(|id| world.crash(id, &mut random));
    let brief = Duration::from_millis(20);
    let response = world.ask_within(&mut random, leader, update, brief)?;
    assert!(matches!(response, Response::Refused { .. } | Response::Unknown(_)), "{response:?}");
    Ok(())
}

/// A leader that restarts, and is elected again before any other node, does not remember earlier
/// requests.
#[test]
fn a_request_is_resent_to_a_restarted_and_reelected_leader() -> Result<(), String> {
    let (mut world, mut random) = newest(32)?;
    let leader = world.leader(&mut random)?;
    let (id, ask) = (LeaseId(7), LeaseRequest::KeepAlive);
    let grant = Command { session: None, operation: Operation::LeaseGrant { id, ttl: 60 } };
    world.ask(&mut random, leader, Request::Write { command: grant.encode() })?;
    let other = NodeId(leader.0 % 3 + 1);
    world.network.clear();
    let (ticket, timeout) = (RequestId(u64::MAX - 1), Duration::from_secs(5));
    let request = Request::Lease { id, ask };
    world.turn(other, Event::Client { ticket, request, timeout, trace: None })?;
    world.network.clear();
    world.crash(leader, &mut random);
    world.start(leader, &mut random)?;
    world.turn(leader, Event::Campaign)?;
    world.calm(&mut random, 100, |world| world.alone.is_some())?;
    let answer = world.alone.take();
    assert!(matches!(answer, Some(Response::Answer(_))), "{answer:?}");
    assert_eq!(world.leader(&mut random)?, leader, "or it was not about that");
    Ok(())
}
