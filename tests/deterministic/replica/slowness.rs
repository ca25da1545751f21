//! Timeouts that follow slow links and disks. All times are virtual.

use std::time::Duration;

use kvraft_chaos::link::Policy;
use kvraft_core_api::{Consensus, Role, Timeouts};
use kvraft_kv::protocol::{AdminRequest, Response};
use kvraft_replica::Event;
use kvraft_sim::schedule::{CrashLoss, SimFault, Target};
use kvraft_types::{NodeId, Term};

use crate::replica::clients::{get, put};
use crate::replica::world::{FOREVER, MILLI, TestResult, World};

pub const SECOND: Duration = Duration::from_secs(1);

/// Shortest election timeout as configured.
const CONFIGURED: Duration = Duration::from_millis(150);

/// Time in which a healthy group replaces a silent leader, with one split vote.
const QUICK: Duration = Duration::from_millis(700);

pub const SEEDS: std::ops::Range<u64> = 0..8;

pub fn group(size: u64, seed: u64) -> TestResult<(World, NodeId)> {
    let mut world = World::at_latest_version(size, seed)?;
    let leader = world.leader()?;
    world.idle(SECOND)?;
    Ok((world, leader))
}

pub fn delay(millis: u32) -> Policy {
    Policy { delay: millis * MILLI, ..Policy::default() }
}

pub fn slow_links(world: &mut World, policy: Policy) -> TestResult<usize> {
    world.fault(SimFault::Noise { policy }, FOREVER)
}

pub fn slow_disk(world: &mut World, id: NodeId, millis: u32) -> TestResult<usize> {
    let latency = millis * MILLI..(millis + 1) * MILLI;
    world.fault(SimFault::SlowDisk { target: Target::Node(id), latency }, FOREVER)
}

fn kill(world: &mut World, id: NodeId) -> TestResult<usize> {
    world.fault(SimFault::Crash { target: Target::Node(id), loss: CrashLoss::Nothing }, FOREVER)
}

fn timeouts(world: &World, id: NodeId) -> Timeouts {
    world.replica(id).and_then(|it| it.core().timeouts()).expect("the node adapts its timeouts")
}

/// Returns the leader of the newest term that has committed an entry of that term.
pub fn established(world: &World) -> Option<(Term, NodeId)> {
    let cores = world.ids().into_iter().filter_map(|id| Some(world.replica(id)?.core()));
    let has_committed = |core: &&_| Consensus::group_commit(*core).unwrap().is_of_this_term;
    let statuses = cores.filter(has_committed).map(Consensus::status);
    statuses.filter(|it| it.role == Role::Leader).map(|it| (it.term, it.id)).max()
}

/// Waits for an established leader of a newer term, and returns it.
pub fn successor(world: &mut World, limit: Duration) -> TestResult<NodeId> {
    let began = world.now();
    let term = world.statuses().map(|it| it.consensus.term).max().unwrap();
    loop {
        if let Some((_, leader)) = established(world).filter(|(newest, _)| *newest > term) {
            return Ok(leader);
        }
        if !world.step(began + limit)? {
            let seed = world.sim.schedule.seed;
            return Err(format!("seed {seed}: no leader in {limit:?}:\n{}", world.sim.describe()));
        }
    }
}

/// Returns the number of nodes that have handed over.
pub fn handovers(world: &World) -> usize {
    let speed = |id| world.replica(id).unwrap().core().speed(world.now()).unwrap();
    world.ids().into_iter().filter(|id| speed(*id).handover.is_some()).count()
}

pub fn assert_leader_stays(world: &mut World, time: Duration) -> TestResult {
    let before = established(world);
    world.idle(time)?;
    assert!(before.is_some() && established(world) == before, "{}", world.sim.describe());
    Ok(())
}

/// The nodes have no measurement yet when they lose their leader. A pre-vote, a vote and the first
/// entry need three round trips, so the limit leaves no room for a split vote.
#[test]
fn slow_links_elect_a_leader_without_a_split_vote_and_keep_it() -> TestResult {
    for (seed, millis) in SEEDS.zip([200, 200, 1_000, 1_000].into_iter().cycle()) {
        let (mut world, old) = group(3 + 2 * (seed % 2), seed)?;
        slow_links(&mut world, delay(millis))?;
        kill(&mut world, old)?;
        successor(&mut world, 3 * 2 * millis * MILLI + 400 * MILLI)?;
        assert_leader_stays(&mut world, 60 * SECOND)?;
    }
    Ok(())
}

#[test]
fn irregular_heartbeats_depose_no_leader() -> TestResult {
    for seed in SEEDS {
        let (mut world, _) = group(3, seed)?;
        slow_links(&mut world, Policy { jitter: 400 * MILLI, ..delay(500) })?;
        world.idle(15 * SECOND)?;
        let (term, _) = established(&world).unwrap();
        world.idle(60 * SECOND)?;
        // Pings queue behind late heartbeats, so the leader may hand over once, even just now.
        if established(&world).is_none() {
            world.idle(10 * SECOND)?;
        }
        let elections = established(&world).unwrap().0.0 - term.0;
        assert!(elections as usize <= handovers(&world).min(1), "seed {seed}");
    }
    Ok(())
}

#[test]
fn slow_disks_elect_a_leader() -> TestResult {
    for seed in SEEDS {
        let (mut world, old) = group(3 + 2 * (seed % 2), seed)?;
        for id in world.ids() {
            slow_disk(&mut world, id, 200)?;
        }
        kill(&mut world, old)?;
        successor(&mut world, 6 * SECOND)?;
        assert_leader_stays(&mut world, 20 * SECOND)?;
    }
    Ok(())
}

#[test]
fn a_fast_candidate_waits_for_the_slow_disk_of_the_only_voter() -> TestResult {
    for seed in SEEDS {
        let (mut world, old) = group(3, seed)?;
        slow_disk(&mut world, NodeId(old.0 % 3 + 1), 500)?;
        kill(&mut world, old)?;
        successor(&mut world, 8 * SECOND)?;
    }
    Ok(())
}

/// A stalled link delivers all old probes at its end, as TCP does after a partition.
#[test]
fn a_long_partition_does_not_slow_the_next_election() -> TestResult {
    for seed in SEEDS {
        let (mut world, _) = group(3, seed)?;
        let policy = match seed % 2 {
            0 => Policy { cut: true, ..Policy::default() },
            _ => Policy { stall: true, ..Policy::default() },
        };
        for (from, to) in [(0, 1), (1, 0), (0, 2), (2, 0), (1, 2), (2, 1)] {
            world.sim.set_policy(from, to, policy.clone());
        }
        world.idle(30 * SECOND)?;
        assert_eq!(established(&world), None);
        world.sim.apply_policies();
        successor(&mut world, QUICK)?;
    }
    Ok(())
}

#[test]
fn one_slow_follower_does_not_slow_the_fail_over_of_the_others() -> TestResult {
    for seed in SEEDS {
        let (mut world, old) = group(5, seed)?;
        let slow = NodeId(old.0 % 5 + 1);
        let target = Target::Node(slow);
        world.fault(SimFault::NoiseAround { target, policy: delay(1_000) }, FOREVER)?;
        slow_disk(&mut world, slow, 400)?;
        world.idle(10 * SECOND)?;
        assert!(timeouts(&world, slow).election.start >= 4 * SECOND);
        assert_eq!(timeouts(&world, old).election.start, CONFIGURED);
        // The followers of a deaf leader wait until it has stepped down.
        let target = Target::Node(old);
        let (fault, limit) = match seed % 2 {
            0 => (SimFault::Pause { target }, QUICK),
            _ => (SimFault::Deafen { target }, QUICK + 350 * MILLI),
        };
        world.fault(fault, FOREVER)?;
        successor(&mut world, limit)?;
    }
    Ok(())
}

#[test]
fn timeouts_shrink_when_the_slowness_ends_even_in_an_idle_group() -> TestResult {
    for seed in SEEDS {
        let (mut world, _) = group(3, seed)?;
        let mut faults = vec![slow_links(&mut world, delay(1_000))?];
        for id in world.ids() {
            faults.push(slow_disk(&mut world, id, 400)?);
        }
        let leader = successor(&mut world, 30 * SECOND)?;
        assert!(timeouts(&world, leader).election.start > 4 * SECOND);
        faults.into_iter().try_for_each(|fault| world.end_fault(fault))?;
        world.idle(10 * SECOND)?;
        for id in world.ids() {
            assert_eq!(timeouts(&world, id).election.start, CONFIGURED, "node {id}");
        }
        world.fault(SimFault::Pause { target: Target::Leader }, FOREVER)?;
        successor(&mut world, QUICK)?;
    }
    Ok(())
}

#[test]
fn a_node_does_not_take_its_own_pause_for_a_round_trip() -> TestResult {
    let (mut world, leader) = group(3, 1)?;
    slow_links(&mut world, delay(30))?;
    let follower = NodeId(leader.0 % 3 + 1);
    // One of these pauses begins while a probe is on its way.
    for offset in 0..12 {
        world.idle(SECOND + offset * 45 * MILLI)?;
        let pause = world.fault(SimFault::Pause { target: Target::Node(follower) }, FOREVER)?;
        world.idle(5 * SECOND)?;
        world.end_fault(pause)?;
        assert_eq!(timeouts(&world, follower).election.start, CONFIGURED, "offset {offset}");
    }
    Ok(())
}

#[test]
fn a_rival_that_cannot_win_is_let_first_only_once() -> TestResult {
    for seed in SEEDS {
        let (mut world, old) = group(5, seed)?;
        let best = world.ids().into_iter().find(|id| *id != old).unwrap();
        slow_links(&mut world, delay(200))?;
        world.fault(SimFault::Deafen { target: Target::Node(best) }, FOREVER)?;
        kill(&mut world, old)?;
        successor(&mut world, 10 * SECOND)?;
    }
    Ok(())
}

#[test]
fn timeouts_have_an_upper_bound() -> TestResult {
    let (mut world, _) = group(3, 1)?;
    slow_links(&mut world, delay(8_000))?;
    world.idle(20 * SECOND)?;
    let longest = world.ids().into_iter().map(|id| timeouts(&world, id).election.start).max();
    assert_eq!(longest, Some(64 * CONFIGURED));
    Ok(())
}

#[test]
fn a_lease_does_not_grow_with_the_timeouts() -> TestResult {
    let mut world = World::new(3, 1)?;
    world.settings().lease = true;
    for id in world.ids() {
        world.crash(id)?;
        world.start(id)?;
    }
    world.leader()?;
    slow_links(&mut world, delay(500))?;
    world.idle(20 * SECOND)?;
    let (_, leader) = established(&world).unwrap();
    assert!(timeouts(&world, leader).election.start > SECOND);
    // A lease of the grown timeout would outlast the round trip, and the read would need none.
    world.send(leader, get(), 10 * SECOND)?;
    let began = world.now();
    assert!(matches!(world.receive(10 * SECOND)?, Response::Answer(_)));
    assert!(world.now().since(began) >= SECOND);
    Ok(())
}

#[test]
fn nodes_with_fixed_and_with_adaptive_timeouts_elect_a_leader() -> TestResult {
    for seed in SEEDS {
        let (mut world, old) = group(3, seed)?;
        let fixed = NodeId(old.0 % 3 + 1);
        world.script().adapt_timeouts = false;
        world.crash(fixed)?;
        world.start(fixed)?;
        world.idle(SECOND)?;
        assert_eq!(world.replica(fixed).unwrap().core().timeouts(), None);
        kill(&mut world, old)?;
        successor(&mut world, QUICK)?;
    }
    Ok(())
}

/// The follower repeats its question many times before the first answer arrives.
#[test]
fn a_follower_learns_over_a_slow_link_that_its_leader_has_restarted() -> TestResult {
    let (mut world, _) = group(3, 1)?;
    slow_links(&mut world, delay(200))?;
    let leader = successor(&mut world, 10 * SECOND)?;
    world.idle(2 * SECOND)?;
    world.send(NodeId(leader.0 % 3 + 1), put(b"lost"), 60 * SECOND)?;
    world.idle(250 * MILLI)?;
    world.crash(leader)?;
    world.start(leader)?;
    world.turn(leader, Event::Campaign)?;
    assert!(matches!(world.receive(5 * SECOND)?, Response::Unknown(_)));
    world.idle(2 * SECOND)?;
    assert_eq!(established(&world).map(|(_, id)| id), Some(leader));
    Ok(())
}

/// A transfer holds back all writes, and the quorum's timeout would allow it three seconds.
#[test]
fn a_transfer_to_a_silent_node_ends_after_the_configured_timeout() -> TestResult {
    let (mut world, _) = group(5, 1)?;
    slow_links(&mut world, delay(400))?;
    let leader = successor(&mut world, 10 * SECOND)?;
    let target = NodeId(leader.0 % 5 + 1);
    kill(&mut world, target)?;
    world.idle(10 * SECOND)?;
    let ticket = world.order(leader, AdminRequest::Transfer { to: Some(target) })?;
    world.idle(400 * MILLI)?;
    assert!(world.orders.contains_key(&ticket));
    Ok(())
}
