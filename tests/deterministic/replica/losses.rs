//! A lost message costs a few round trips, and no write takes effect twice. All times are virtual.

use std::time::Duration;

use kvraft_chaos::link::Policy;
use kvraft_consensus::raft::Message;
use kvraft_kv::protocol::{Request, Response};
use kvraft_replica::{Event, PeerMessage};
use kvraft_types::NodeId;

use crate::replica::clients::{get, put};
use crate::replica::slowness::{SECOND, SEEDS, delay, group, slow_links};
use crate::replica::world::{MILLI, TestResult, World};

const LONG: Duration = Duration::from_secs(10);

fn revision(world: &World, id: NodeId) -> u64 {
    world.status(id).unwrap().revision.0
}

/// Sends a request and returns the time until its success.
fn time(world: &mut World, id: NodeId, request: Request) -> TestResult<Duration> {
    let began = world.now();
    world.send(id, request, LONG)?;
    match world.receive(LONG)? {
        Response::Written(_) | Response::Answer(_) => Ok(world.now().since(began)),
        response => Err(format!("{response:?}")),
    }
}

/// Runs until a forward is on its way, and takes it from the network.
fn intercept_forward(world: &mut World) -> TestResult<PeerMessage<Message>> {
    let limit = world.now() + SECOND;
    loop {
        let messages = &mut world.sim.at_once;
        if let Some(at) = messages.iter().position(|it| matches!(it.2, PeerMessage::Forward { .. }))
        {
            return Ok(messages.remove(at).unwrap().2);
        }
        assert!(world.step(limit)?, "no forward is sent");
    }
}

#[test]
fn requests_take_less_than_a_heartbeat_interval_on_lossy_links() -> TestResult {
    for seed in SEEDS {
        let (mut world, leader) = group(3 + 2 * (seed % 2), seed)?;
        let follower = NodeId(leader.0 % 3 + 1);
        slow_links(&mut world, Policy { loss: 0.05, ..delay(1) })?;
        world.idle(5 * SECOND)?;
        for request in [put(b"v"), get()] {
            let times = (0..100).map(|_| time(&mut world, follower, request.clone()));
            let mut times = times.collect::<TestResult<Vec<_>>>()?;
            times.sort();
            assert!(times[95] < 50 * MILLI, "seed {seed}: {:?}", &times[90..]);
        }
    }
    Ok(())
}

#[test]
fn each_write_without_a_session_is_applied_once_on_a_bad_network() -> TestResult {
    for seed in SEEDS {
        let (mut world, leader) = group(3, seed)?;
        let follower = NodeId(leader.0 % 3 + 1);
        let reorder_hold = 60 * MILLI;
        let policy = Policy { loss: 0.1, duplicate: 0.2, reorder: 0.1, reorder_hold, ..delay(1) };
        slow_links(&mut world, policy)?;
        let before = revision(&world, leader);
        for _ in 0..100 {
            time(&mut world, follower, put(b"v"))?;
        }
        world.idle(SECOND)?;
        assert_eq!(revision(&world, leader), before + 100, "seed {seed}");
    }
    Ok(())
}

#[test]
fn a_forward_that_arrives_after_its_replacement_is_ignored_even_after_a_restart() -> TestResult {
    let (mut world, leader) = group(3, 1)?;
    let from = NodeId(leader.0 % 3 + 1);
    let before = revision(&world, leader);
    world.send(from, put(b"v"), LONG)?;
    let late = Event::Peer { from, message: intercept_forward(&mut world)? };
    assert!(matches!(world.receive(SECOND / 5)?, Response::Written(_)));
    world.turn(leader, late.clone())?;
    world.idle(SECOND)?;

    world.crash(leader)?;
    world.start(leader)?;
    world.turn(leader, Event::Campaign)?;
    world.idle(SECOND)?;
    assert_eq!(world.status(leader).unwrap().consensus.leader, Some(leader));
    world.turn(leader, late)?;
    world.idle(SECOND)?;
    assert_eq!(revision(&world, leader), before + 1);
    Ok(())
}
