//! Requests that a follower relays to the leader.

use std::time::Duration;

use kvraft::consensus::Role;
use kvraft::kv::Outcome;
use kvraft::replica::{Event, Response};
use kvraft::types::{NodeId, Random, RequestId, Revision, Term};

use crate::clients::{TIMEOUT, put};
use crate::world::World;

type Told = Result<(), String>;

/// Timeout that no request should reach.
const LONG: Duration = Duration::from_secs(10);

/// Checks that a client can read its own writes from `id`. The node, whose state has the revision
/// `applied`, may acknowledge only writes that it has applied, unless the client has `waited` for
/// nearly its whole timeout.
pub fn is_applied_here(
    id: NodeId,
    applied: Revision,
    response: &Response,
    waited: Duration,
) -> Told {
    match written(response) {
        Ok(revision) if revision > applied && waited < TIMEOUT * 9 / 10 => Err(format!(
            "node {id} acknowledges revision {revision} after {waited:?}, at {applied}"
        )),
        _ => Ok(()),
    }
}

fn group(seed: u64) -> Result<(World, Random, NodeId), String> {
    let mut random = Random::from_seed(seed);
    let mut world = World::new(3, &mut random)?;
    world.write(&mut random, 5)?;
    let leader = world.leader(&mut random)?;
    world.idle(&mut random, Duration::from_millis(200))?;
    Ok((world, random, leader))
}

fn ask(world: &mut World, id: NodeId, value: &[u8], timeout: Duration) -> Told {
    let ticket = RequestId(u64::MAX - 1);
    world.alone = None;
    world.turn(id, Event::Client { ticket, request: put(value), timeout, trace: None })
}

fn written(response: &Response) -> Result<Revision, String> {
    let Response::Written(outcome) = response else { return Err(format!("{response:?}")) };
    Ok(Outcome::decode(outcome).map_err(|error| error.to_string())?.revision)
}

/// Delivers messages and completes disk writes, without advancing any clock, until the request is
/// answered.
fn answer_at_once(world: &mut World, random: &mut Random) -> Result<Response, String> {
    for _ in 0..1_000 {
        if let Some(response) = world.alone.take() {
            return Ok(response);
        }
        world.deliver(random, 0.0)?;
        for id in world.ids() {
            world.disk_step(id)?;
        }
    }
    Err("nothing is lost, and nobody answers".into())
}

/// Lets time pass until the request is answered.
fn answer(world: &mut World, random: &mut Random) -> Result<Response, String> {
    loop {
        if let Some(response) = world.alone.take() {
            return Ok(response);
        }
        world.idle(random, Duration::from_millis(5))?;
    }
}

/// No time passes, so no heartbeat can help.
#[test]
fn a_node_applies_a_write_before_it_acknowledges_it() -> Told {
    for seed in 0..20 {
        let (mut world, mut random, leader) = group(seed)?;
        for id in world.ids() {
            ask(&mut world, id, b"mine", LONG)?;
            let revision = written(&answer_at_once(&mut world, &mut random)?)?;
            let state = world.status(id).map(|status| status.revision);
            assert!(state >= Some(revision), "{leader} leads: {id} has {state:?} of {revision}");
        }
    }
    Ok(())
}

/// Watches and stale reads on any node see a write without waiting for a heartbeat.
#[test]
fn an_idle_cluster_applies_a_write_everywhere_at_once() -> Told {
    let (mut world, mut random, leader) = group(2)?;
    for id in world.ids() {
        world.idle(&mut random, Duration::from_millis(20))?;
        ask(&mut world, id, b"news", LONG)?;
        let revision = written(&answer_at_once(&mut world, &mut random)?)?;
        while !world.network.is_empty() {
            world.deliver(&mut random, 0.0)?;
            world.ids().into_iter().try_for_each(|id| world.disk_step(id))?;
        }
        for other in world.ids() {
            let state = world.status(other).map(|status| status.revision);
            assert_eq!(state, Some(revision), "node {other}, {leader} leads, {id} was asked");
        }
    }
    Ok(())
}

/// The follower learns that the write succeeded, but never receives the entry.
#[test]
fn a_committed_write_succeeds_even_if_the_follower_cannot_apply_it() -> Told {
    let (mut world, mut random, leader) = group(1)?;
    let follower = NodeId(leader.0 % 3 + 1);
    world.lose_entries_to = Some(follower);
    ask(&mut world, follower, b"far", LONG)?;
    let began = world.now();
    let revision = written(&answer(&mut world, &mut random)?)?;
    assert!(world.status(follower).map(|status| status.revision) < Some(revision));
    let waited = world.now().since(began);
    assert!(waited > LONG / 2 && waited < LONG, "in time for its client: {waited:?}");
    world.lose_entries_to = None;
    world.peace(&mut random)?;
    world.check()
}

/// The restarted leader has forgotten the request, so the follower must answer the client. It must
/// do so even if its first query to the leader is lost with their connection.
#[test]
fn a_restarted_and_reelected_leader_leaves_no_client_waiting() -> Told {
    let mut leads_again = 0;
    for seed in 0..40 {
        let (mut world, mut random, leader) = group(seed)?;
        let follower = NodeId(leader.0 % 3 + 1);
        ask(&mut world, follower, b"lost", LONG)?;
        // The leader has the write on its disk, and crashes before any other node has it.
        while !world.network.is_empty() {
            world.deliver(&mut random, 0.0)?;
        }
        for _ in 0..10 {
            world.disk_step(leader)?;
        }
        let (began, term) = (world.now(), term_of(&world, follower));
        world.crash(leader, &mut random);
        world.start(leader, &mut random)?;
        world.turn(leader, Event::Campaign)?;
        let mut is_intact = seed % 2 == 0;
        let response = loop {
            if let Some(response) = world.alone.take() {
                break response;
            }
            while !world.network.is_empty() {
                world.deliver(&mut random, 0.0)?;
                let follows = world.status(follower).and_then(|it| it.consensus.leader);
                if !is_intact && follows == Some(leader) && term_of(&world, follower) > term {
                    world.network.clear();
                    is_intact = true;
                }
            }
            world.idle(&mut random, Duration::from_millis(5))?;
        };
        let Response::Unknown(why) = response else { return Err(format!("{response:?}")) };
        assert!(world.now().since(began) < LONG / 10, "sooner than its client gives up");
        // Other nodes win some of the elections.
        leads_again += u32::from(why.contains("has restarted"));
        world.peace(&mut random)?;
        world.check()?;
    }
    assert!(leads_again >= 10, "only {leads_again} leaders led again");
    Ok(())
}

fn term_of(world: &World, id: NodeId) -> Term {
    world.status(id).map(|status| status.consensus.term).unwrap_or_default()
}

/// The leader loses its leadership for a moment, but still answers earlier requests.
#[test]
fn a_reelected_leader_that_did_not_restart_still_answers() -> Told {
    let (mut world, mut random, leader) = group(3)?;
    let others = [leader.0 % 3 + 1, (leader.0 + 1) % 3 + 1].map(NodeId);
    ask(&mut world, others[0], b"kept", LONG)?;
    while !world.network.is_empty() {
        world.deliver(&mut random, 0.0)?;
    }
    others.into_iter().for_each(|id| world.pause(id));
    world.idle(&mut random, Duration::from_millis(400))?;
    assert_ne!(world.status(leader).map(|status| status.consensus.role), Some(Role::Leader));
    others.into_iter().try_for_each(|id| world.resume(id))?;
    world.turn(leader, Event::Campaign)?;
    written(&answer(&mut world, &mut random)?)?;
    assert_eq!(world.leader(&mut random)?, leader);
    Ok(())
}
