//! A slow leader makes way for a faster node, and no other leader does. All times are virtual.

use std::time::Duration;

use kvraft_chaos::link::Policy;
use kvraft_core_api::Consensus;
use kvraft_kv::protocol::{AdminRequest, AdminResult, Response};
use kvraft_replica::Event;
use kvraft_sim::schedule::{SimFault, Target};
use kvraft_types::NodeId;

use crate::replica::clients::put;
use crate::replica::slowness::{
    SECOND, SEEDS, assert_leader_stays, delay, established, group, handovers, slow_disk,
    slow_links, successor,
};
use crate::replica::world::{FOREVER, MILLI, TestResult, World};

const PROMPTLY: Duration = Duration::from_secs(5);

fn around(world: &mut World, id: NodeId, policy: Policy) -> TestResult<usize> {
    world.fault(SimFault::NoiseAround { target: Target::Node(id), policy }, FOREVER)
}

fn loss(loss: f64) -> Policy {
    Policy { loss, ..Policy::default() }
}

fn next(world: &World, id: NodeId) -> NodeId {
    NodeId(id.0 % world.ids().len() as u64 + 1)
}

/// A node notices its full disk with the next write.
fn fill_disks(world: &mut World, ids: &[NodeId], leader: NodeId) -> TestResult {
    ids.iter().for_each(|id| world.node(*id).disk.set_writes_full(true));
    world.send(leader, put(b"one too many"), SECOND)
}

fn impaired(world: &World) -> Vec<NodeId> {
    let speed = |id| world.replica(id).unwrap().core().speed(world.now()).unwrap();
    world.ids().into_iter().filter(|id| speed(*id).impairment.is_some()).collect()
}

fn transfer(world: &mut World, from: NodeId, to: NodeId) -> TestResult {
    let ticket = world.order(from, AdminRequest::Transfer { to: Some(to) })?;
    assert_eq!(successor(world, SECOND)?, to);
    assert!(matches!(world.outcome(ticket)?, AdminResult::Done(_)));
    Ok(())
}

#[test]
fn a_healthy_node_takes_over_once_and_only_the_sick_ones_call_themselves_slow() -> TestResult {
    let narrow = Policy { rate: Some(4 << 10), ..Policy::default() };
    for (seed, policy) in (0..12).zip([delay(20), narrow, loss(0.2)].iter().cycle()) {
        let (mut world, old) = group(3 + 2 * (seed % 2), seed)?;
        let mut sick = vec![old, next(&world, old)];
        sick.truncate(world.ids().len() / 2);
        sick.sort();
        for id in &sick {
            around(&mut world, *id, policy.clone())?;
        }
        assert!(!sick.contains(&successor(&mut world, PROMPTLY)?), "seed {seed}");
        assert_leader_stays(&mut world, 10 * SECOND)?;
        assert_eq!(impaired(&world), sick, "seed {seed}");
        world.heal()?;
        assert_leader_stays(&mut world, 3 * SECOND)?;
        assert_eq!(impaired(&world), [], "seed {seed}");
    }
    Ok(())
}

#[test]
fn a_leader_with_a_full_disk_leaves_only_if_a_majority_has_space() -> TestResult {
    let cases = [(2, 1), (3, 1), (3, 2), (3, 3), (5, 2), (5, 3)];
    for (seed, (size, full)) in (0..60).zip(cases.into_iter().cycle()) {
        let (mut world, old) = group(size, seed)?;
        let ids = Vec::from_iter((0..full).map(|step| NodeId((old.0 - 1 + step) % size + 1)));
        fill_disks(&mut world, &ids, old)?;
        if 2 * full < size {
            assert!(!ids.contains(&successor(&mut world, 2 * SECOND)?));
        }
        assert_leader_stays(&mut world, PROMPTLY)?;
    }
    Ok(())
}

#[test]
fn a_slow_disk_moves_no_leader_but_one_that_hangs_does() -> TestResult {
    let (mut world, old) = group(3, 1)?;
    slow_disk(&mut world, old, 100)?;
    for _ in 0..50 {
        world.send(old, put(b"v"), SECOND)?;
        assert_leader_stays(&mut world, 200 * MILLI)?;
    }
    assert_eq!(impaired(&world), [old]);
    slow_disk(&mut world, old, 60_000)?;
    world.send(old, put(b"v"), SECOND)?;
    assert_ne!(successor(&mut world, 2 * PROMPTLY)?, old);
    Ok(())
}

#[test]
fn uniform_slowness_causes_at_most_one_handover() -> TestResult {
    let jitter = |millis: u32, of| Policy { jitter: millis * MILLI, ..delay(of) };
    let distant = Policy { loss: 0.1, ..delay(10) };
    let policies = [jitter(50, 200), jitter(30, 30), loss(0.05), loss(0.1), loss(0.2), distant];
    for (seed, policy) in (0..).zip(policies) {
        let (mut world, _) = group(3 + 2 * (seed % 2), seed)?;
        slow_links(&mut world, policy)?;
        world.idle(120 * SECOND)?;
        assert!(handovers(&world) <= 1, "seed {seed}");
    }
    Ok(())
}

#[test]
fn short_slowness_moves_a_leader_only_if_it_recurs_often() -> TestResult {
    for (pause, hands_over) in [(9, false), (1, true)] {
        let (mut world, leader) = group(3, 1)?;
        for _ in 0..12 {
            let fault = around(&mut world, leader, delay(40))?;
            world.idle(SECOND)?;
            world.end_fault(fault)?;
            world.idle(pause * SECOND)?;
        }
        assert_eq!(established(&world).unwrap().1 != leader, hands_over);
    }
    Ok(())
}

/// Returns a group with the limits of a real cluster, and with links that delay by 1 ms.
fn group_for_load(rate: Option<u64>) -> TestResult<(World, NodeId)> {
    let (mut world, leader) = group(3, 1)?;
    for id in world.ids() {
        world.settings().segment_bytes = 1 << 20;
        world.settings().max_message_bytes = 1 << 20;
        world.settings().snapshot_log_bytes = 1 << 30;
        world.crash(id)?;
        world.start(id)?;
    }
    world.turn(leader, Event::Campaign)?;
    slow_links(&mut world, Policy { rate, ..delay(1) })?;
    world.idle(SECOND)?;
    Ok((world, leader))
}

fn term(world: &World) -> u64 {
    established(world).unwrap().0.0
}

/// Keeps `clients` puts of `bytes` in flight at node 1, until `count` of them have succeeded.
fn keep_busy(world: &mut World, clients: u32, bytes: usize, count: u32) -> TestResult {
    for sent in 0..count + clients {
        if sent >= clients {
            let limit = world.now() + 2 * PROMPTLY;
            while world.responses.is_empty() {
                assert!(world.step(limit)?, "a put has no response");
            }
            assert!(matches!(world.responses.remove(0), Response::Written(_)));
        }
        if sent < count {
            world.send(NodeId(1), put(&vec![7; bytes]), 2 * PROMPTLY)?;
        }
    }
    Ok(())
}

#[test]
fn entries_that_fill_all_links_cause_one_handover_but_hide_no_later_sickness() -> TestResult {
    let (mut world, _) = group_for_load(Some(128 << 10))?;
    let before = term(&world);
    for clients in [4, 12, 2] {
        keep_busy(&mut world, clients, 2_500, 600)?;
        assert_eq!((handovers(&world), term(&world)), (1, before + 1), "{clients} clients");
    }
    let (_, leader) = established(&world).unwrap();
    around(&mut world, leader, delay(140))?;
    assert_ne!(successor(&mut world, 2 * PROMPTLY)?, leader);
    Ok(())
}

#[test]
fn a_leader_whose_links_are_too_narrow_for_its_entries_hands_over() -> TestResult {
    let (mut world, _) = group_for_load(None)?;
    for _ in 0..2 {
        let (term_before, old) = established(&world).unwrap();
        let narrow = Policy { rate: Some(64 << 10), ..Policy::default() };
        let fault = around(&mut world, old, narrow)?;
        while term(&world) == term_before.0 {
            assert!(world.now().0 < 60 * SECOND, "node {old} stays");
            keep_busy(&mut world, 2, 10_000, 4)?;
        }
        world.end_fault(fault)?;
        // The successor proves faster, so the same fault moves it too.
        assert_leader_stays(&mut world, 13 * SECOND)?;
    }
    Ok(())
}

#[test]
fn much_traffic_hides_neither_a_slow_leader_nor_a_slow_follower() -> TestResult {
    let (mut world, old) = group_for_load(None)?;
    around(&mut world, old, delay(20))?;
    for _ in 0..500 {
        world.send(old, put(&[7; 3_000]), SECOND)?;
        world.idle(20 * MILLI)?;
    }
    assert_ne!(established(&world).unwrap().1, old);
    assert_eq!(impaired(&world), [old]);
    Ok(())
}

#[test]
fn a_few_large_values_do_not_shield_a_slow_leader() -> TestResult {
    let (mut world, old) = group_for_load(None)?;
    around(&mut world, old, delay(60))?;
    for _ in 0..20 {
        world.send(old, put(&[7; 40_000]), SECOND)?;
        world.idle(300 * MILLI)?;
    }
    assert_ne!(established(&world).unwrap().1, old);
    Ok(())
}

#[test]
fn slowness_that_follows_the_leader_causes_one_handover_in_ten_minutes() -> TestResult {
    let (mut world, old) = group(3, 1)?;
    let fault = around(&mut world, old, delay(30))?;
    let leader = successor(&mut world, PROMPTLY)?;
    world.end_fault(fault)?;
    around(&mut world, leader, delay(30))?;
    assert_leader_stays(&mut world, 590 * SECOND)?;
    assert_eq!(impaired(&world), [leader]);
    assert_ne!(successor(&mut world, 20 * SECOND)?, leader);
    Ok(())
}

#[test]
fn a_leader_that_stays_slow_as_a_follower_leaves_no_memory() -> TestResult {
    let (mut world, mut leader) = group(3, 1)?;
    for _ in 0..4 {
        let fault = around(&mut world, leader, delay(30))?;
        leader = successor(&mut world, PROMPTLY)?;
        assert_leader_stays(&mut world, PROMPTLY)?;
        world.end_fault(fault)?;
        assert_leader_stays(&mut world, 2 * SECOND)?;
    }
    Ok(())
}

#[test]
fn a_chosen_distant_leader_stays_while_a_follower_restarts() -> TestResult {
    for seed in SEEDS {
        let (mut world, old) = group(3, seed)?;
        let chosen = next(&world, old);
        let other = next(&world, chosen);
        around(&mut world, chosen, delay(45))?;
        world.idle(PROMPTLY)?;
        if seed % 2 == 0 {
            transfer(&mut world, old, chosen)?;
            world.idle(PROMPTLY)?;
        }
        world.crash(other)?;
        world.idle(PROMPTLY)?;
        if seed % 2 == 1 {
            transfer(&mut world, old, chosen)?;
            world.idle(PROMPTLY)?;
        }
        world.start(other)?;
        assert_leader_stays(&mut world, 20 * SECOND)?;
        assert_eq!(impaired(&world), [chosen], "seed {seed}");
    }
    Ok(())
}

#[test]
fn a_slow_node_that_an_operator_has_chosen_stays_until_its_disk_is_full() -> TestResult {
    for seed in SEEDS {
        let (mut world, old) = group(3, seed)?;
        let chosen = next(&world, old);
        around(&mut world, chosen, delay(30))?;
        // The operator may act before any node has measured the delay.
        world.idle((seed % 4) as u32 * SECOND)?;
        transfer(&mut world, old, chosen)?;
        assert_leader_stays(&mut world, 30 * SECOND)?;
        fill_disks(&mut world, &[chosen], chosen)?;
        assert_ne!(successor(&mut world, PROMPTLY)?, chosen);
    }
    Ok(())
}

#[test]
fn a_chosen_node_that_falls_sick_later_hands_over() -> TestResult {
    for seed in SEEDS {
        let (mut world, old) = group(3, seed)?;
        let chosen = next(&world, old);
        if seed % 2 == 0 {
            transfer(&mut world, old, chosen)?;
        } else {
            let earlier = around(&mut world, chosen, delay(30))?;
            transfer(&mut world, old, chosen)?;
            world.end_fault(earlier)?;
            world.idle(3 * SECOND)?;
        }
        around(&mut world, chosen, delay(30))?;
        assert_ne!(successor(&mut world, PROMPTLY)?, chosen);
    }
    Ok(())
}

#[test]
fn a_slow_node_that_has_won_an_election_hands_over() -> TestResult {
    let (mut world, old) = group(3, 1)?;
    let slow = next(&world, old);
    around(&mut world, slow, delay(30))?;
    world.idle(PROMPTLY)?;
    world.turn(slow, Event::Campaign)?;
    world.idle(SECOND / 2)?;
    assert_eq!(established(&world).unwrap().1, slow);
    assert_ne!(successor(&mut world, 2 * SECOND)?, slow);
    Ok(())
}

#[test]
fn a_transfer_and_a_shutdown_choose_a_fast_successor() -> TestResult {
    for seed in SEEDS {
        let (mut world, old) = group(3, seed)?;
        let mut followers = world.ids();
        followers.retain(|id| *id != old);
        followers.rotate_left(seed as usize % 2);
        around(&mut world, followers[0], delay(30))?;
        world.idle(2 * SECOND)?;
        match seed / 2 % 2 {
            0 => world.turn(old, Event::Stop)?,
            _ => drop(world.order(old, AdminRequest::Transfer { to: None })?),
        }
        assert_eq!(successor(&mut world, SECOND)?, followers[1], "seed {seed}");
    }
    Ok(())
}

#[test]
fn a_leader_that_cannot_deliver_its_entries_steps_down() -> TestResult {
    let (mut world, old) = group(3, 1)?;
    around(&mut world, old, Policy { rate: Some(3 << 10), ..Policy::default() })?;
    for _ in 0..100 {
        world.send(old, put(&[7; 300]), SECOND)?;
        world.idle(10 * MILLI)?;
    }
    assert_ne!(successor(&mut world, 2 * PROMPTLY)?, old);
    Ok(())
}

#[test]
fn a_handover_fails_no_write() -> TestResult {
    for seed in SEEDS {
        let (mut world, old) = group(3, seed)?;
        let follower = next(&world, old);
        around(&mut world, old, delay(50))?;
        for _ in 0..30 {
            world.send(follower, put(b"v"), PROMPTLY)?;
            let response = world.receive(SECOND)?;
            assert!(matches!(response, Response::Written(_)), "seed {seed}: {response:?}");
        }
        assert_ne!(established(&world).unwrap().1, old);
    }
    Ok(())
}

#[test]
fn a_leader_with_fixed_timeouts_stays() -> TestResult {
    let (mut world, leader) = group(3, 1)?;
    world.script().adapt_timeouts = false;
    world.crash(leader)?;
    world.start(leader)?;
    world.turn(leader, Event::Campaign)?;
    assert_eq!(world.leader()?, leader);
    world.idle(SECOND)?;
    around(&mut world, leader, delay(30))?;
    assert_leader_stays(&mut world, 20 * SECOND)
}
