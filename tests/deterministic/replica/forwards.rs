//! Requests that a follower forwards to the leader.

use std::time::Duration;

use kvraft_core_api::Role;
use kvraft_kv::Outcome;
use kvraft_kv::protocol::Response;
use kvraft_replica::{Event, Replica};
use kvraft_sim::schedule::{SimFault, Target};
use kvraft_types::{NodeId, Revision, Term};

use crate::replica::clients::put;
use crate::replica::world::{FOREVER, MILLI, TestResult, World};

/// Timeout that no request should reach.
const LONG: Duration = Duration::from_secs(10);

/// Checks that a client can read its own writes from `id`. The node, whose state has the revision
/// `applied`, may acknowledge only writes that it has applied.
pub fn is_applied_here(id: NodeId, applied: Revision, response: &Response) -> TestResult {
    match written(response) {
        Ok(revision) if revision > applied => {
            Err(format!("node {id} acknowledges revision {revision} at {applied}"))
        }
        _ => Ok(()),
    }
}

fn group(seed: u64) -> TestResult<(World, NodeId)> {
    let mut world = World::new(3, seed)?;
    world.write(5)?;
    let leader = world.leader()?;
    world.idle(Duration::from_millis(200))?;
    Ok((world, leader))
}

fn written(response: &Response) -> Result<Revision, String> {
    let Response::Written(outcome) = response else { return Err(format!("{response:?}")) };
    Ok(Outcome::decode(outcome).map_err(|error| error.to_string())?.revision)
}

/// Lets the disk of `id` complete its operations in no time. Returns the index of that fault.
fn instant_disk(world: &mut World, id: NodeId) -> TestResult<usize> {
    let (target, latency) = (Target::Node(id), Duration::ZERO..Duration::ZERO);
    let fault = world.fault(SimFault::SlowDisk { target, latency }, FOREVER)?;
    // An operation in progress still takes its time.
    world.idle(5 * MILLI)?;
    Ok(fault)
}

/// No time passes, so no heartbeat can help.
#[test]
fn a_node_applies_a_write_before_it_acknowledges_it() -> TestResult {
    for seed in 0..20 {
        let (mut world, leader) = group(seed)?;
        for id in world.ids() {
            instant_disk(&mut world, id)?;
        }
        for id in world.ids() {
            world.send(id, put(b"mine"), LONG)?;
            let revision = written(&world.receive(Duration::ZERO)?)?;
            let state = world.status(id).map(|status| status.revision);
            assert!(state >= Some(revision), "{leader} leads: {id} has {state:?} of {revision}");
        }
    }
    Ok(())
}

/// Watches and stale reads on any node see a write without waiting for a heartbeat.
#[test]
fn an_idle_cluster_applies_a_write_everywhere_at_once() -> TestResult {
    let (mut world, leader) = group(2)?;
    for id in world.ids() {
        instant_disk(&mut world, id)?;
    }
    for id in world.ids() {
        world.idle(Duration::from_millis(20))?;
        world.send(id, put(b"news"), LONG)?;
        let revision = written(&world.receive(Duration::ZERO)?)?;
        world.idle(Duration::ZERO)?;
        for other in world.ids() {
            let state = world.status(other).map(|status| status.revision);
            assert_eq!(state, Some(revision), "node {other}, {leader} leads, {id} was asked");
        }
    }
    Ok(())
}

/// The follower learns that the write succeeded, but never receives the entry.
#[test]
fn a_follower_does_not_acknowledge_a_write_that_it_cannot_apply() -> TestResult {
    let (mut world, leader) = group(1)?;
    let follower = NodeId(leader.0 % 3 + 1);
    world.script().lose_entries_to = Some(follower);
    world.send(follower, put(b"far"), LONG)?;
    let response = world.receive(2 * LONG)?;
    assert!(
        matches!(&response, Response::Unknown(why) if why.contains("has made the change")),
        "{response:?}"
    );
    world.script().lose_entries_to = None;
    world.heal()?;
    world.check()
}

/// The restarted leader has forgotten the request, so the follower must answer the client. It must
/// do so even if its first query to the leader is lost with their connection.
#[test]
fn a_restarted_and_reelected_leader_leaves_no_client_waiting() -> TestResult {
    let mut leads_again = 0;
    for seed in 0..40 {
        let (mut world, leader) = group(seed)?;
        let follower = NodeId(leader.0 % 3 + 1);
        let fast_disk = instant_disk(&mut world, leader)?;
        world.send(follower, put(b"lost"), LONG)?;
        // The leader has the write on its disk, and crashes before any other node has it.
        world.idle(Duration::ZERO)?;
        world.end_fault(fast_disk)?;
        let (began, term) = (world.now(), term_of(&world, follower));
        world.crash(leader)?;
        world.start(leader)?;
        world.turn(leader, Event::Campaign)?;
        let mut is_intact = seed % 2 == 0;
        let response = loop {
            if let Some(response) = world.response.take() {
                break response;
            }
            assert!(world.step(began + LONG)?, "seed {seed}: no response");
            let follows = world.status(follower).and_then(|it| it.consensus.leader);
            if !is_intact && follows == Some(leader) && term_of(&world, follower) > term {
                world.sim.at_once.clear();
                is_intact = true;
            }
        };
        let Response::Unknown(why) = response else { return Err(format!("{response:?}")) };
        assert!(world.now().since(began) < LONG / 10, "before the client's timeout");
        // Other nodes win some of the elections.
        leads_again += u32::from(why.contains("has restarted"));
        world.heal()?;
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
fn a_reelected_leader_that_did_not_restart_still_answers() -> TestResult {
    let (mut world, leader) = group(3)?;
    let others = [leader.0 % 3 + 1, (leader.0 + 1) % 3 + 1].map(NodeId);
    world.send(others[0], put(b"kept"), LONG)?;
    world.idle(Duration::ZERO)?;
    let pauses =
        others.map(|id| world.fault(SimFault::Pause { target: Target::Node(id) }, FOREVER));
    world.idle(Duration::from_millis(400))?;
    assert_ne!(world.status(leader).map(|status| status.consensus.role), Some(Role::Leader));
    pauses.into_iter().try_for_each(|pause| world.end_fault(pause?))?;
    world.turn(leader, Event::Campaign)?;
    written(&world.receive(2 * LONG)?)?;
    assert_eq!(world.leader()?, leader);
    Ok(())
}

/// The write is sent at each moment around the stop: it is in the old leader's log, on its way
/// there, or sent to a leader that has handed over already.
#[test]
fn a_follower_fails_no_write_while_its_leader_stops() -> TestResult {
    for seed in 0..40 {
        let (mut world, leader) = group(seed)?;
        let mut followers = world.ids();
        followers.retain(|id| *id != leader);
        let follower = followers[seed as usize % 2];
        let before = world.status(leader).map(|status| status.revision.0);
        let offset = MILLI * (seed as u32 / 4);
        if seed / 2 % 2 == 0 {
            world.send(follower, put(b"kept"), LONG)?;
            world.idle(offset)?;
            world.turn(leader, Event::Stop)?;
        } else {
            world.turn(leader, Event::Stop)?;
            world.idle(offset)?;
            world.send(follower, put(b"kept"), LONG)?;
        }
        while world.replica(leader).is_some_and(Replica::is_handing_over) {
            world.idle(MILLI)?;
        }
        world.crash(leader)?;
        let revision = written(&world.receive(LONG)?).map_err(|why| format!("{seed}: {why}"))?;
        assert_eq!(Some(revision.0 - 1), before, "seed {seed}: it was applied twice");
    }
    Ok(())
}
