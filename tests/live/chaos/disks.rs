//! Disk faults.

use std::time::{Duration, Instant};

use kvraft::testing::Cluster;
use kvraft_chaos::catalog::Corruption;
use kvraft_chaos::{FaultSpec, NodeFault, NodeSelector};
use kvraft_client::{Client, Options};
use kvraft_control::{EventKind, State};
use kvraft_storage::inspect::{Inspection, inspect};
use kvraft_storage::{DiskFaultPolicy, ReadOnlyDisk, Recovered};
use kvraft_types::{LogIndex, NodeId};

use super::support::{assert_fully_healed, node_fault, state};
use crate::support::library_cluster::start_cluster;
use crate::support::wait::wait_until;

fn disk(who: NodeSelector, policy: DiskFaultPolicy) -> FaultSpec {
    node_fault(who, NodeFault::Disk(policy))
}

fn healthy() -> DiskFaultPolicy {
    DiskFaultPolicy::default()
}

fn follower(cluster: &Cluster) -> NodeId {
    let leader = cluster.leader().unwrap();
    cluster.nodes().into_iter().find(|id| *id != leader).unwrap()
}

/// Inspects the log of a stopped node.
fn inspect_log(cluster: &Cluster, id: NodeId) -> Inspection {
    let view = ReadOnlyDisk::open(&cluster.directory().node(id).log_directory()).unwrap();
    inspect(view, &mut |_| {}).unwrap()
}

#[test]
fn slow_disks_make_writes_slow_and_full_ones_refuse_them() {
    let cluster = start_cluster(5);
    cluster.put("a", "before").unwrap();
    let delay = Duration::from_millis(60);
    cluster
        .inject(disk(NodeSelector::All, DiskFaultPolicy { delay_millis: 60, ..healthy() }))
        .unwrap();
    let begin = Instant::now();
    cluster.put("a", "slow").unwrap();
    assert!(begin.elapsed() >= delay, "{:?}", begin.elapsed());
    cluster.heal(&[]).unwrap();
    assert_fully_healed(&cluster);

    cluster.inject(disk(NodeSelector::All, DiskFaultPolicy { full: true, ..healthy() })).unwrap();
    let endpoints = cluster.endpoints().unwrap();
    let options = Options::default().with_timeout(Duration::from_millis(700));
    let client = cluster.block_on(Client::connect(&endpoints, options)).unwrap();
    cluster.block_on(client.put("a", "no room")).unwrap_err();
    wait_until("the status shows the full disks", || {
        let status = cluster.status().unwrap();
        status.nodes.iter().any(|it| it.report.as_ref().is_some_and(|report| report.disk_full))
    });
    cluster.heal(&[]).unwrap();
    wait_until("the status shows free space again", || {
        let status = cluster.status().unwrap();
        status.nodes.iter().all(|it| it.report.as_ref().is_some_and(|report| !report.disk_full))
    });
    assert_fully_healed(&cluster);
    cluster.down().unwrap();
}

#[test]
fn a_node_with_a_failing_disk_exits_and_returns_after_healing() {
    let cluster = start_cluster(5);
    let exit = |id: NodeId| cluster.status().unwrap().node(id).unwrap().last_exit.clone();
    for (policy, again) in [
        (DiskFaultPolicy { write_errors: 1.0, ..healthy() }, false),
        // The node reads its log at startup.
        (DiskFaultPolicy { read_errors: 1.0, ..healthy() }, true),
    ] {
        let victim = follower(&cluster);
        cluster.inject(disk(NodeSelector::Node(victim), policy)).unwrap();
        if again {
            // The restart fails because the node does not come up.
            cluster.restart(victim).unwrap_err();
        }
        wait_until("it was given up", || {
            cluster.put("a", "b").unwrap();
            state(&cluster, victim) == State::CrashLooping
        });
        assert!(exit(victim).unwrap().starts_with("exit code"), "{:?}", exit(victim));
        cluster.heal(&[]).unwrap();
        wait_until("it runs", || state(&cluster, victim) == State::Running);
        assert_fully_healed(&cluster);
    }
    cluster.down().unwrap();
}

#[test]
fn one_failed_sync_crashes_a_node_once() {
    let cluster = start_cluster(5);
    let leader = cluster.leader().unwrap();
    let restart_count = || cluster.status().unwrap().node(leader).unwrap().restarts;
    let before = restart_count();
    cluster
        .inject(disk(NodeSelector::Leader, DiskFaultPolicy { sync_error: true, ..healthy() }))
        .unwrap();
    wait_until("the process has exited and restarted", || {
        cluster.put("a", "b").unwrap();
        restart_count() > before && state(&cluster, leader) == State::Running
    });
    // The fault is still active, but fires only once.
    assert_eq!(cluster.faults().unwrap()[0].spent, [leader].into());
    for _ in 0..20 {
        cluster.put("a", "c").unwrap();
    }
    assert_eq!(restart_count(), before + 1);
    cluster.heal(&[]).unwrap();
    assert_fully_healed(&cluster);
    cluster.down().unwrap();
}

/// Kills a leader while it syncs an entry, and checks its log. Its disk has the given fault, and
/// syncs take `delay_millis`. `written` returns true if the file has the expected content.
fn killed_before_the_sync(
    policy: DiskFaultPolicy,
    delay_millis: u64,
    written: impl Fn(&Recovered, LogIndex) -> bool,
) {
    let cluster = start_cluster(5);
    assert_fully_healed(&cluster);
    let leader = cluster.leader().unwrap();
    let reported = |id| {
        let status = cluster.status().unwrap();
        status.node(id).and_then(|it| it.report.clone()).unwrap()
    };
    let loses = policy.lose_unsynced || policy.torn;
    cluster.inject(disk(NodeSelector::Leader, DiskFaultPolicy { delay_millis, ..policy })).unwrap();
    let before = reported(leader);
    assert_eq!(before.durable_index, before.last_index);
    cluster.put("a", "on the others' disks").unwrap();
    wait_until("the leader says that it has it", || {
        reported(leader).last_index > before.last_index
    });
    let had = reported(leader).last_index;
    wait_until("the file has the required content", || {
        inspect_log(&cluster, leader).recovered.is_ok_and(|(recovered, _)| written(&recovered, had))
    });
    cluster.inject(node_fault(NodeSelector::Node(leader), NodeFault::Kill)).unwrap();
    let (recovered, _) = inspect_log(&cluster, leader).recovered.unwrap();
    assert!(written(&recovered, had), "{recovered:?}");
    assert_eq!(recovered.last_index < had, loses, "{:?} of {had:?}", recovered.last_index);
    cluster.heal(&[]).unwrap();
    assert_eq!(cluster.get("a").unwrap().unwrap(), "on the others' disks");
    assert_fully_healed(&cluster);
    cluster.down().unwrap();
}

#[test]
fn a_killed_node_keeps_its_unsynced_writes() {
    // The cluster may have appended entries of its own after it.
    killed_before_the_sync(healthy(), 2_000, |recovered, had| recovered.last_index >= had);
}

#[test]
fn a_killed_node_loses_unsynced_writes_if_its_disk_drops_them() {
    let forgets = DiskFaultPolicy { lose_unsynced: true, ..healthy() };
    killed_before_the_sync(forgets, 60_000, |recovered, had| recovered.last_index < had);
}

#[test]
fn a_killed_node_recovers_from_a_torn_write() {
    let tears = DiskFaultPolicy { torn: true, ..healthy() };
    killed_before_the_sync(tears, 60_000, |recovered, _| recovered.tear.is_some());
}

#[test]
fn a_flipped_bit_is_found_and_repaired_from_the_others() {
    let cluster = start_cluster(5);
    for number in 0..20 {
        cluster.put(&format!("key {number}"), vec![b'x'; 2000]).unwrap();
    }
    assert_fully_healed(&cluster);
    let victim = follower(&cluster);
    cluster
        .inject(node_fault(
            NodeSelector::Node(victim),
            NodeFault::Corrupt(Corruption { segment: Some(0), ..Corruption::default() }),
        ))
        .unwrap();
    assert_eq!(state(&cluster, victim), State::Stopped);
    assert!(inspect_log(&cluster, victim).is_damaged);
    let history = cluster.events().unwrap();
    assert!(history.iter().any(|event| event.kind == EventKind::LogCorrupted), "{history:?}");
    cluster.heal(&[]).unwrap();
    wait_until("it runs", || state(&cluster, victim) == State::Running);
    assert_fully_healed(&cluster);
    cluster.stop(victim).unwrap();
    assert!(!inspect_log(&cluster, victim).is_damaged);
    cluster.start_node(victim).unwrap();
    cluster.down().unwrap();
}
