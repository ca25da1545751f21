//! Process faults: kills, crash loops, and limits on CPU and memory.

use std::collections::BTreeSet;
use std::time::Duration;

use kvraft::testing::Cluster;
use kvraft_chaos::catalog::{Corruption, CrashLoop, Memory, SlowCpu};
use kvraft_chaos::{FaultSpec, Injection, NodeFault, NodeSelector};
use kvraft_control::State;
use kvraft_host::process::Identity;
use kvraft_types::NodeId;

use super::support::{assert_fully_healed, node_fault, state};
use crate::support::library_cluster::start_cluster;
use crate::support::wait::wait_until;

fn pid(cluster: &Cluster, id: NodeId) -> Option<u32> {
    cluster.status().unwrap().node(id).unwrap().pid
}

/// Checks that a node stays down until the fault ends, while the others keep serving.
fn assert_stays_down(cluster: &Cluster, kind: NodeFault) {
    let leader = cluster.leader().unwrap();
    let fault = cluster.inject(node_fault(NodeSelector::Leader, kind.clone())).unwrap().fault;
    assert_eq!(fault.nodes, [leader].into(), "{kind}");
    assert_eq!((state(cluster, leader), pid(cluster, leader)), (State::Stopped, None), "{kind}");
    cluster.put("without", "the old leader").unwrap();
    assert_ne!(cluster.leader().unwrap(), leader);
    // With a second fault, the node stays down until both are healed.
    let second =
        cluster.inject(node_fault(NodeSelector::Node(leader), NodeFault::Kill)).unwrap().fault;
    // A new supervisor knows that the node must stay down.
    cluster.kill_supervisor().unwrap();
    let receipt = cluster.heal(&[fault.id]).unwrap();
    assert_eq!((receipt.healed.len(), receipt.healed[0].at_begin.leader), (1, Some(leader)));
    assert_eq!(state(cluster, leader), State::Stopped, "{kind}");
    cluster.heal(&[second.id]).unwrap();
    wait_until("it runs", || state(cluster, leader) == State::Running);
    assert_fully_healed(cluster);
}

#[test]
fn a_killed_or_terminated_node_stays_down_until_healed() {
    let cluster = start_cluster(5);
    assert_stays_down(&cluster, NodeFault::Kill);
    assert_stays_down(&cluster, NodeFault::Terminate);

    // The fault expires although its supervisor is gone.
    let victim = cluster.leader().unwrap();
    cluster
        .inject_for(node_fault(NodeSelector::Leader, NodeFault::Kill), Duration::from_millis(300))
        .unwrap();
    cluster.kill_supervisor().unwrap();
    wait_until("it runs again", || state(&cluster, victim) == State::Running);
    assert_eq!(cluster.faults().unwrap(), []);

    // Starting the node manually ends the fault.
    cluster.inject(node_fault(NodeSelector::Node(victim), NodeFault::Kill)).unwrap();
    cluster.start_node(victim).unwrap();
    wait_until("the status shows that the node is running", || {
        cluster.faults().unwrap().is_empty()
    });

    // A fault neither kills nor starts a node that an operator has stopped.
    cluster.stop(victim).unwrap();
    let refused = cluster
        .inject(node_fault(NodeSelector::Node(victim), NodeFault::Kill))
        .unwrap_err()
        .to_string();
    assert!(refused.contains("no process"), "{refused}");
    assert_eq!(state(&cluster, victim), State::Stopped);
    cluster.start_node(victim).unwrap();

    // That holds even if a fault had stopped the node first.
    cluster.inject(node_fault(NodeSelector::Node(victim), NodeFault::Kill)).unwrap();
    cluster.stop(victim).unwrap();
    cluster.heal(&[]).unwrap();
    assert_eq!(state(&cluster, victim), State::Stopped);
    cluster.start_node(victim).unwrap();

    let injected = cluster.inject(node_fault(NodeSelector::All, NodeFault::Kill)).unwrap();
    assert!(injected.warning.unwrap().contains("no majority"));
    cluster.heal(&[]).unwrap();
    assert_fully_healed(&cluster);
    cluster.down().unwrap();
}

#[test]
fn the_supervisor_keeps_restarting_a_node_in_an_injected_crash_loop() {
    let cluster = start_cluster(5);
    let victim = NodeId(3);
    let fault = NodeFault::CrashLoop(CrashLoop { every_millis: 100 });
    cluster.inject(node_fault(NodeSelector::Node(victim), fault)).unwrap();
    let mut pids = BTreeSet::new();
    wait_until("the node has started eight times", || {
        pids.extend(pid(&cluster, victim));
        pids.len() >= 8
    });
    cluster.kill_supervisor().unwrap();
    let so_far = pids.len();
    wait_until("the next supervisor continues it", || {
        pids.extend(pid(&cluster, victim));
        pids.len() >= so_far + 2
    });
    let healed = cluster.heal(&[]).unwrap().healed;
    let starts = healed[0].at_end.starts - healed[0].at_begin.starts;
    assert!(starts + 1 >= pids.len() as u64, "{healed:?}, {pids:?}");
    wait_until("it runs", || state(&cluster, victim) == State::Running);
    let last = pid(&cluster, victim);
    assert_fully_healed(&cluster);
    for _ in 0..20 {
        cluster.put("a", "b").unwrap();
    }
    assert_eq!(pid(&cluster, victim), last);
    cluster.down().unwrap();
}

/// Returns the state letter of a process; `T` if it is paused.
fn process_state(pid: u32) -> char {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap();
    stat.rsplit_once(") ").unwrap().1.chars().next().unwrap()
}

/// Reads the supervisor's state file.
fn state_file(cluster: &Cluster) -> serde_json::Value {
    let text = std::fs::read_to_string(cluster.directory().supervisor_json()).unwrap();
    serde_json::from_str(&text).unwrap()
}

/// Returns the guards in the supervisor's state file.
fn guards(cluster: &Cluster) -> Vec<Identity> {
    let state = state_file(cluster);
    let guards = state["chaos"]["guards"].as_array().unwrap();
    guards.iter().map(|guard| serde_json::from_value(guard["process"].clone()).unwrap()).collect()
}

#[test]
fn a_slow_node_is_paused_part_of_the_time() {
    let cluster = start_cluster(5);
    let victim = NodeId(2);
    cluster
        .inject(node_fault(NodeSelector::Node(victim), NodeFault::SlowCpu(SlowCpu { share: 0.4 })))
        .unwrap();
    let comes_and_goes = |cluster: &Cluster| {
        let pid = pid(cluster, victim).unwrap();
        for _ in 0..3 {
            wait_until("it stands still", || process_state(pid) == 'T');
            wait_until("it continues", || process_state(pid) != 'T');
        }
    };
    comes_and_goes(&cluster);
    // The node still answers, so it does not count as paused.
    cluster.put("a", "b").unwrap();
    assert_ne!(state(&cluster, victim), State::Paused);
    let refused =
        cluster.inject(node_fault(NodeSelector::Node(victim), NodeFault::Pause)).unwrap_err();
    assert!(refused.to_string().contains("slowed down"), "{refused}");
    // The fault survives restarts of the node and of the supervisor.
    cluster.kill(victim).unwrap();
    wait_until("it runs", || state(&cluster, victim) == State::Running);
    comes_and_goes(&cluster);
    cluster.kill_supervisor().unwrap();
    wait_until("it is known to run", || state(&cluster, victim) == State::Running);
    comes_and_goes(&cluster);

    // Kill the guard while the node is paused. The supervisor must notice, although its predecessor
    // started that guard.
    let guard = guards(&cluster).into_iter().find(|guard| guard.is_alive().unwrap()).unwrap();
    wait_until("it stands still", || process_state(pid(&cluster, victim).unwrap()) == 'T');
    let number = nix::unistd::Pid::from_raw(guard.pid as i32);
    nix::sys::signal::kill(number, nix::sys::signal::Signal::SIGKILL).unwrap();
    wait_until("it continues", || process_state(pid(&cluster, victim).unwrap()) != 'T');

    cluster.heal(&[]).unwrap();
    assert_eq!(guards(&cluster), []);
    cluster
        .inject(node_fault(NodeSelector::Node(victim), NodeFault::SlowCpu(SlowCpu { share: 0.1 })))
        .unwrap();
    let guard = guards(&cluster).remove(0);
    wait_until("it stands still", || process_state(pid(&cluster, victim).unwrap()) == 'T');
    cluster.heal(&[]).unwrap();
    assert!(!guard.is_alive().unwrap());
    assert_ne!(process_state(pid(&cluster, victim).unwrap()), 'T');
    assert_fully_healed(&cluster);
    cluster.down().unwrap();
}

/// The first fault must hand the node over to the second.
#[test]
fn a_new_fault_takes_over_a_node_from_one_that_is_being_healed() {
    let cluster = start_cluster(5);
    let victim = NodeId(2);
    for (kind, held) in [
        (NodeFault::Kill, State::Stopped),
        (NodeFault::Terminate, State::Stopped),
        (NodeFault::Pause, State::Paused),
    ] {
        let spec = || node_fault(NodeSelector::Node(victim), kind.clone());
        let first = cluster.inject(spec()).unwrap().fault;
        let mut injection = Injection::new(spec(), "a test");
        injection.duration_millis = Some(60_000);
        // Send both requests at once, so that the second fault is recorded but not yet applied when
        // the first is healed.
        let (second, healed) = cluster.block_on(async {
            let supervisor = cluster.supervisor().await.unwrap();
            let (first, ids) = (supervisor.inject(&injection, true), [first.id]);
            tokio::join!(first, supervisor.heal(&ids))
        });
        assert_eq!(healed.unwrap().healed.len(), 1, "{kind}");
        let second = second.unwrap().fault;
        assert_eq!(cluster.faults().unwrap().len(), 1, "{kind}");
        assert_eq!(state(&cluster, victim), held, "{kind}");
        cluster.heal(&[second.id]).unwrap();
        wait_until("it runs", || state(&cluster, victim) == State::Running);
    }
    assert_fully_healed(&cluster);
    cluster.down().unwrap();
}

/// The supervisor records a fault before it applies it, and may crash in between.
#[test]
fn a_recorded_but_unapplied_fault_is_applied_later_or_ended() {
    let cluster = start_cluster(5);
    let (slow, spared) = (NodeId(2), NodeId(3));
    let killed =
        cluster.inject(node_fault(NodeSelector::Node(spared), NodeFault::Kill)).unwrap().fault;
    let written = state_file(&cluster)["chaos"]["faults"][0].clone();
    cluster.heal(&[killed.id]).unwrap();
    wait_until("it runs", || state(&cluster, spared) == State::Running);
    cluster
        .inject(node_fault(NodeSelector::Node(slow), NodeFault::SlowCpu(SlowCpu { share: 0.3 })))
        .unwrap();
    let guard = guards(&cluster).remove(0);
    let before = pid(&cluster, spared);

    cluster.kill_supervisor().unwrap();
    let number = nix::unistd::Pid::from_raw(guard.pid as i32);
    nix::sys::signal::kill(number, nix::sys::signal::Signal::SIGKILL).unwrap();
    let mut state_of_old = state_file(&cluster);
    state_of_old["chaos"]["guards"] = serde_json::json!([]);
    state_of_old["chaos"]["faults"].as_array_mut().unwrap().push(written);
    let path = cluster.directory().supervisor_json();
    std::fs::write(path, serde_json::to_vec(&state_of_old).unwrap()).unwrap();

    // The kill fault ends because its node is running. The slow-CPU fault is applied.
    wait_until("only one is in force", || cluster.faults().unwrap().len() == 1);
    assert_eq!(cluster.faults().unwrap()[0].nodes, [slow].into());
    assert_eq!((state(&cluster, spared), pid(&cluster, spared)), (State::Running, before));
    let number = pid(&cluster, slow).unwrap();
    for _ in 0..3 {
        wait_until("it stands still", || process_state(number) == 'T');
        wait_until("it continues", || process_state(number) != 'T');
    }
    cluster.heal(&[]).unwrap();
    assert_ne!(process_state(number), 'T');
    assert_fully_healed(&cluster);
    cluster.down().unwrap();
}

/// Returns the limit on the data size of a process.
fn limit(pid: u32) -> String {
    let limits = std::fs::read_to_string(format!("/proc/{pid}/limits")).unwrap();
    let line = limits.lines().find(|line| line.starts_with("Max data size")).unwrap();
    line.split_ascii_whitespace().nth(3).unwrap().to_owned()
}

#[test]
fn a_node_that_exceeds_its_memory_limit_exits_and_restarts() {
    let cluster = start_cluster(5);
    let victim = cluster.nodes().into_iter().find(|id| *id != cluster.leader().unwrap()).unwrap();
    let before = limit(pid(&cluster, victim).unwrap());
    let of = |bytes| node_fault(NodeSelector::Node(victim), NodeFault::Memory(Memory { bytes }));
    let generous = cluster.inject(of(1 << 30)).unwrap().fault;
    assert_eq!(limit(pid(&cluster, victim).unwrap()), (1 << 30).to_string());
    let first = pid(&cluster, victim);
    cluster.inject(of(1 << 20)).unwrap();
    // The lower limit applies, to this process and to the next.
    wait_until("it has ended", || {
        for _ in 0..4 {
            cluster.put("large", vec![7; 256 << 10]).unwrap();
        }
        pid(&cluster, victim) != first
    });
    cluster.heal(&[]).unwrap();
    assert!(cluster.heal(&[generous.id]).is_err());
    wait_until("it runs", || state(&cluster, victim) == State::Running);
    wait_until("it may have what it had", || {
        pid(&cluster, victim).is_some_and(|pid| limit(pid) == before)
    });
    assert_fully_healed(&cluster);
    cluster.down().unwrap();
}

#[test]
fn a_node_that_starts_with_a_memory_limit_has_backtraces_disabled() {
    let cluster = start_cluster(1);
    let node = NodeId(1);
    let limit = NodeFault::Memory(Memory { bytes: 1 << 30 });
    cluster.inject(node_fault(NodeSelector::Node(node), limit)).unwrap();
    cluster.restart(node).unwrap();
    wait_until("it runs", || state(&cluster, node) == State::Running);
    let environment = std::fs::read(format!("/proc/{}/environ", pid(&cluster, node).unwrap()));
    assert!(environment.unwrap().split(|byte| *byte == 0).any(|it| it == b"RUST_BACKTRACE=0"));
    cluster.down().unwrap();
}

#[test]
fn invalid_faults_are_refused_without_effect() {
    let cluster = start_cluster(3);
    for (wrong, why) in [
        (NodeFault::SlowCpu(SlowCpu { share: 1.5 }), "1 % to 99 %"),
        (NodeFault::CrashLoop(CrashLoop { every_millis: 0 }), "from 10 ms to 1 h"),
        (NodeFault::Memory(Memory { bytes: 0 }), "must be above zero"),
        (
            NodeFault::Corrupt(Corruption { segment: Some(77), ..Corruption::default() }),
            "no segment 77",
        ),
    ] {
        let refused = cluster
            .inject(node_fault(NodeSelector::Node(NodeId(1)), wrong))
            .unwrap_err()
            .to_string();
        assert!(refused.contains(why), "{refused}");
    }
    let several = FaultSpec::Node {
        nodes: vec![NodeSelector::All],
        fault: NodeFault::Corrupt(Corruption::default()),
    };
    let refused = cluster.inject(several).unwrap_err().to_string();
    assert!(refused.contains("one node at a time"), "{refused}");
    assert_eq!(cluster.faults().unwrap(), []);
    cluster.wait_ready().unwrap();
    cluster.down().unwrap();
}
