//! Individual scenarios: snapshots, operator requests, diverged states, upgrades.

use std::collections::BTreeSet;

use kvraft_core_api::{MembershipChange, Role};
use kvraft_kv::protocol::{AdminRequest, AdminResult, RefusalReason, Response};
use kvraft_kv::version::LATEST_VERSION;
use kvraft_replica::{Event, Replica};
use kvraft_types::known_bugs::{Bug, EnabledBug};
use kvraft_types::{LogIndex, NodeId};

use crate::replica::clients;
use crate::replica::world::{MILLI, TestResult, World};

fn is_done(result: &AdminResult) -> bool {
    matches!(result, AdminResult::Done(_))
}

#[test]
fn a_requested_snapshot_compacts_the_log() -> TestResult {
    let mut world = World::new(3, 1)?;
    world.write(10)?;
    for id in world.ids() {
        let applied = world.status(id).map(|status| status.machine_applied);
        let ticket = world.order(id, AdminRequest::TakeSnapshot)?;
        let result = world.outcome(ticket)?;
        assert!(is_done(&result), "{result:?}");
        world.run_until(100, |world| {
            let status = world.status(id);
            status.is_some_and(|s| s.consensus.first_index.0 + 5 > s.snapshot_index.0)
        })?;
        let covered = world.status(id).map(|status| status.snapshot_index);
        assert!(covered >= applied && covered > Some(LogIndex(0)));
        // The node has written nothing since, so it answers at once.
        world.heal()?;
        let ticket = world.order(id, AdminRequest::TakeSnapshot)?;
        assert!(is_done(&world.outcome(ticket)?));
    }
    world.heal()?;
    world.check()
}

#[test]
fn a_restart_resumes_from_the_snapshot() -> TestResult {
    let mut world = World::new(3, 2)?;
    world.write(100)?;
    world.heal()?;
    world.idle(1_000 * MILLI)?;
    let states = |world: &World| -> Vec<_> {
        world.statuses().map(|status| (status.revision, status.state_hash)).collect()
    };
    let before = states(&world);
    for id in world.ids() {
        world.crash(id)?;
    }
    for id in world.ids() {
        world.start(id)?;
        let status = world.status(id).ok_or("it is up")?;
        assert!(status.snapshot_index > LogIndex(20), "it has a snapshot");
        assert!(status.machine_applied >= status.snapshot_index, "and begins with it");
    }
    // No client writes, so the snapshot and the rest of the log must restore the same state.
    world.idle(1_000 * MILLI)?;
    assert_eq!(states(&world), before);
    world.heal()?;
    world.check()
}

/// A follower that was down for long gets a snapshot. If it or the leader crashes during the
/// transfer, the next attempt succeeds.
#[test]
fn a_snapshot_transfer_survives_a_crash_of_either_side() -> TestResult {
    for seed in 0..40 {
        let mut world = World::new(3, seed)?;
        let leader = world.leader()?;
        let late = NodeId(leader.0 % 3 + 1);
        world.crash(late)?;
        world.write(150)?;
        world.start(late)?;
        let own_log = world.status(late).ok_or("it is up")?.consensus.last_index;
        // Somewhere between the first chunk and the last entry.
        let steps = world.random.below(25) as u32;
        world.run(steps)?;
        let victim = if world.random.chance(0.7) { late } else { leader };
        world.crash(victim)?;
        world.start(victim)?;
        // A snapshot that was durable before the crash is loaded at the start, and not counted.
        let loaded = world.status(late).ok_or("it is up")?.snapshot_index > own_log;
        world.heal()?;
        world.check()?;
        assert!(loaded || world.total(|counters| counters.snapshots_installed) > 0, "seed {seed}");
    }
    Ok(())
}

#[test]
fn a_membership_change_returns_the_new_configuration() -> TestResult {
    let mut world = World::new(5, 3)?;
    let leader = world.leader()?;
    let node = NodeId(leader.0 % 5 + 1);
    let change = |change| AdminRequest::ChangeMembership { changes: vec![change] };
    let ticket = world.order(node, change(MembershipChange::Demote { node }))?;
    let AdminResult::Refused { leader: Some(named), message } = world.outcome(ticket)? else {
        panic!("a follower changes no members");
    };
    assert!(named == leader && message.contains("ask the leader"), "{message}");

    let ticket = world.order(leader, change(MembershipChange::Demote { node }))?;
    let second = world.order(leader, change(MembershipChange::Promote { node }))?;
    let result = world.outcome(ticket)?;
    let AdminResult::Done(members) = &result else { panic!("{result:?}") };
    assert!(members.ends_with(&format!("learners: {node}")), "{members}");
    let result = world.outcome(second)?;
    assert!(matches!(result, AdminResult::Refused { .. }), "one after the other: {result:?}");
    world.run_until(100, |world| {
        world.status(node).is_some_and(|status| status.consensus.role == Role::Learner)
    })?;

    let ticket = world.order(leader, AdminRequest::Transfer { to: Some(node) })?;
    let result = world.outcome(ticket)?;
    assert!(matches!(result, AdminResult::Refused { .. }), "a learner cannot lead: {result:?}");
    let ticket = world.order(leader, change(MembershipChange::Promote { node }))?;
    let result = world.outcome(ticket)?;
    assert!(is_done(&result), "{result:?}");
    world.heal()?;
    world.check()
}

#[test]
fn the_leadership_is_transferred_to_the_requested_node() -> TestResult {
    let mut world = World::new(3, 4)?;
    for _ in 0..6 {
        let leader = world.leader()?;
        world.write(3)?;
        let to = NodeId(leader.0 % 3 + 1);
        let ticket = world.order(leader, AdminRequest::Transfer { to: Some(to) })?;
        let result = world.outcome(ticket)?;
        assert!(is_done(&result), "{result:?}");
        assert_eq!(world.leader()?, to);
    }
    world.heal()?;
    world.check()
}

/// A leader that transfers its leadership holds back new requests. It must not answer that a held
/// write had no effect, because it proposes the write if the transfer fails.
#[test]
fn a_write_that_is_held_during_a_transfer_is_not_refused() -> TestResult {
    let mut world = World::new(3, 10)?;
    let leader = world.leader()?;
    world.write(3)?;
    let dead = NodeId(leader.0 % 3 + 1);
    world.crash(dead)?;
    let applied = world.status(leader).map(|status| status.revision);
    world.order(leader, AdminRequest::Transfer { to: Some(dead) })?;
    let brief = std::time::Duration::from_millis(20);
    let response = world.ask_within(leader, clients::put(b"held"), brief)?;
    assert!(matches!(response, Response::Unknown(_)), "{response:?}");
    world.run_until(200, |world| world.status(leader).map(|status| status.revision) > applied)
}

/// The other nodes need not wait for an election timeout to notice that their leader is gone.
#[test]
fn a_leader_that_stops_hands_over_first() -> TestResult {
    let mut world = World::new(3, 5)?;
    let leader = world.leader()?;
    world.write(3)?;
    world.turn(leader, Event::Stop)?;
    let is_handing_over =
        |world: &World| world.replica(leader).is_some_and(Replica::is_handing_over);
    assert!(is_handing_over(&world));
    // This is shorter than any election timeout.
    world.run_until(20, |world| {
        world.status(leader).is_some_and(|it| it.consensus.leader.is_some_and(|id| id != leader))
    })?;
    world.run_until(200, |world| !is_handing_over(world))?;
    let response = world.ask(leader, clients::put(b"too late"))?;
    let Response::Refused { why, .. } = response else { panic!("{response:?}") };
    assert_eq!(why, RefusalReason::Stopping);
    Ok(())
}

#[test]
fn a_replica_in_the_minority_stops_and_says_why() -> TestResult {
    let mut world = World::new(3, 6)?;
    diverge(&mut world)?;
    // Two of three nodes have odd numbers, and the same wrong state.
    let error = world.write(200).expect_err("node 2 must notice");
    assert!(error.contains("node 2 stops: at index") && error.contains("has diverged"), "{error}");
    Ok(())
}

#[test]
fn divergence_without_a_majority_stops_writes_but_not_reads() -> TestResult {
    let mut world = World::new(2, 7)?;
    diverge(&mut world)?;
    // The usual clients would fail the test, because they notice that the revisions differ.
    let ask = |world: &mut World, id, request| {
        world.send(id, request, clients::TIMEOUT)?;
        world.receive(2 * clients::TIMEOUT)
    };
    for _ in 0..200 {
        ask(&mut world, NodeId(1), clients::put(b"value"))?;
        world.idle(10 * MILLI)?;
    }
    for id in world.ids() {
        let alarmed = world.status(id).and_then(|status| status.disagreed_at);
        assert!(alarmed.is_some(), "node {id} raises the alarm");
        let response = ask(&mut world, id, clients::put(b"no"))?;
        let Response::Refused { why, message } = response else { panic!("{response:?}") };
        assert_eq!(why, RefusalReason::Disagreement);
        assert!(message.contains("an operator"), "{message}");
        let response = ask(&mut world, id, clients::get())?;
        assert!(matches!(response, Response::Answer(_)), "{response:?}");
    }
    Ok(())
}

/// Restarts every replica with a bug that makes odd-numbered ones differ from even-numbered ones.
fn diverge(world: &mut World) -> TestResult {
    world.settings().bugs = EnabledBug::with(Bug::DivergentApply);
    world.script().allow_divergence = true;
    for id in world.ids() {
        world.crash(id)?;
        world.start(id)?;
    }
    Ok(())
}

/// Returns the versions of all state machines.
fn versions(world: &World) -> BTreeSet<u16> {
    world.statuses().map(|status| status.machine_version).collect()
}

/// A raise would wait for the absent member, and leave the cluster without transactions and leases.
#[test]
fn a_new_cluster_has_the_latest_version_although_a_founder_is_absent() -> TestResult {
    for (founded_at, expected) in [(LATEST_VERSION, LATEST_VERSION), (1, 1)] {
        let mut world = World::founded_at(founded_at, 3, 8)?;
        world.crash(NodeId(3))?;
        world.write(5)?;
        assert_eq!(versions(&world), [expected].into());
    }
    Ok(())
}

#[test]
fn the_version_is_raised_only_when_all_nodes_support_it() -> TestResult {
    let mut world = World::founded_at(1, 3, 8)?;
    let old = NodeId(2);
    world.crash(old)?;
    world.node(old).supports = 1;
    world.start(old)?;
    let raised = world.reaches(2000, |world| versions(world).contains(&2))?;
    assert!(!raised, "an old version is still a member after ten seconds");
    world.crash(old)?;
    world.node(old).supports = 2;
    world.start(old)?;
    world.run_until(1000, |world| versions(world) == [2].into())?;
    world.write(5)?;
    // A node that returns with the old program finds a state that it does not support.
    world.crash(old)?;
    world.node(old).supports = 1;
    let ends = world.start(old).and_then(|()| world.write(5));
    let error = ends.expect_err("it must not continue");
    assert!(error.contains("version 2"), "{error}");
    Ok(())
}

/// Every node answers reads itself, without forwarding them.
#[test]
fn a_follower_serves_linearizable_reads_itself() -> TestResult {
    let mut world = World::new(3, 9)?;
    let leader = world.leader()?;
    world.write(5)?;
    let forwarded = world.total(|counters| counters.forwarded);
    for id in world.ids() {
        let response = world.ask(id, clients::get())?;
        assert!(matches!(response, Response::Answer(_)), "{leader}: {response:?}");
    }
    assert_eq!(world.total(|counters| counters.forwarded), forwarded);
    Ok(())
}

/// Each bug that the replicas can simulate must be detected.
#[test]
fn known_bugs_are_detected() {
    for bug in [Bug::NoSessions, Bug::SnapshotAheadOfState, Bug::DivergentApply] {
        let noticed = (0..60u64).find(|seed| {
            let life = || {
                let mut world = World::new(3, *seed)?;
                world.settings().bugs = EnabledBug::with(bug);
                for id in world.ids() {
                    world.crash(id)?;
                    world.start(id)?;
                }
                world.run_with_faults(2_500 * MILLI)?;
                world.heal()?;
                world.check()
            };
            let lived = std::panic::catch_unwind(life);
            lived.unwrap_or_else(|_| Err("an invariant broke".into())).is_err()
        });
        assert!(noticed.is_some(), "sixty runs did not detect {bug:?}");
    }
}
