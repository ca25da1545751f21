//! Clusters of real nodes: failures, restarts, and cleanup.

use std::time::Duration;

use kvraft::testing::Cluster;
use kvraft_config::Transport;
use kvraft_control::State;
use kvraft_supervisor::leak_check;
use kvraft_types::NodeId;

use super::supervisor::processes;
use crate::support::background::kill_process;

#[test]
fn data_survives_a_leader_crash_and_down_removes_everything() {
    let cluster = Cluster::start(3).unwrap();
    cluster.put("greeting", "hello").unwrap();
    let before = cluster.status().unwrap();
    let first = cluster.kill_leader().unwrap();
    assert_eq!(cluster.get("greeting").unwrap().unwrap(), "hello");
    let status = cluster.wait_ready().unwrap();
    // The same node may have been elected again, but in a new term.
    assert!(status.term > before.term, "{} {}", status.term, before.term);
    let killed = status.node(first).unwrap();
    assert_eq!((killed.restarts, killed.state), (0, State::Running));
    let directory = cluster.directory().clone();
    let receipt = cluster.down().unwrap();
    assert_eq!(receipt.stopped.len(), 3);
    assert!(receipt.stopped.iter().all(|node| node.how == "stopped"), "{receipt:?}");
    assert!(!directory.path().exists());
}

#[test]
fn a_new_supervisor_adopts_nodes_without_interrupting_them() {
    let cluster = Cluster::builder(3).transport(Transport::Tcp).start().unwrap();
    let before = cluster.status().unwrap();
    assert_eq!(before.nodes.iter().filter_map(|node| node.pid).count(), 3);
    cluster.kill_supervisor().unwrap();
    cluster.put("while", "unsupervised").unwrap();
    let after = cluster.wait_ready().unwrap();
    assert_ne!(after.supervisor_pid, before.supervisor_pid);
    assert_eq!((after.leader, after.term), (before.leader, before.term));
    for (before, after) in before.nodes.iter().zip(&after.nodes) {
        assert_eq!((before.pid, &before.client), (after.pid, &after.client));
        assert!(after.adopted);
    }

    // An adopted node is monitored like a child, except that its exit status is unknown.
    let killed = before.nodes[0].pid.unwrap();
    kill_process(&killed.into());
    let status = cluster.wait_until("node 1 is back", |status| {
        status.nodes[0].state == State::Running && status.nodes[0].pid != Some(killed)
    });
    let node = &status.unwrap().nodes[0];
    assert_eq!(node.last_exit.as_deref(), Some("unknown"));
    assert_eq!((node.restarts, node.adopted), (1, false));

    let directory = cluster.directory().clone();
    let stopped = cluster.down().unwrap().stopped;
    assert!(stopped.iter().all(|it| it.how == "stopped"), "{stopped:?}");
    assert!(leak_check::find_leaks(&directory).unwrap().is_clean());
    assert!(processes(&directory).is_empty());
}

#[test]
fn stopped_paused_and_started_nodes_are_reported() {
    let cluster = Cluster::start(3).unwrap();
    let leader = cluster.leader().unwrap();
    let follower = cluster.nodes().into_iter().find(|node| *node != leader).unwrap();
    cluster.pause(follower).unwrap();
    cluster.put("a", "1").unwrap();
    assert_eq!(cluster.status().unwrap().node(follower).unwrap().state, State::Paused);
    cluster.resume(follower).unwrap();
    cluster.stop(follower).unwrap();
    let status = cluster.wait_ready().unwrap();
    assert_eq!(status.node(follower).unwrap().state, State::Stopped);
    cluster.put("b", "2").unwrap();
    cluster.start_node(follower).unwrap();
    cluster.restart(leader).unwrap();
    cluster.wait_ready().unwrap();
    assert_eq!(cluster.get("b").unwrap().unwrap(), "2");
    let kinds: Vec<String> =
        cluster.events().unwrap().into_iter().map(|event| event.kind.to_string()).collect();
    for kind in ["node-paused", "node-resumed", "node-stopped", "leader-changed"] {
        assert!(kinds.iter().any(|it| it == kind), "{kind}: {kinds:?}");
    }
}

#[test]
fn a_panicking_test_cleans_up_its_cluster() {
    let (sender, receiver) = std::sync::mpsc::channel();
    let panicked = std::thread::spawn(move || {
        let cluster = Cluster::start(1).unwrap();
        let node = cluster.directory().node(NodeId(1)).node_toml();
        sender.send((cluster.directory().clone(), node)).unwrap();
        panic!("as tests do (this one is on purpose)");
    });
    assert!(panicked.join().is_err());
    let (directory, node) = receiver.recv_timeout(Duration::from_secs(1)).unwrap();
    assert!(kvraft_host::process::running("kvnode", &node).unwrap().is_empty());
    assert!(leak_check::find_leaks(&directory).unwrap().is_clean());
    assert!(!directory.path().exists());
}

#[test]
fn a_corrupt_segment_is_named_and_repaired_from_the_others() {
    let cluster = Cluster::start(3).unwrap();
    for i in 0..50 {
        cluster.put(&format!("key-{i}"), "value").unwrap();
    }
    let follower = cluster.nodes().into_iter().find(|id| Some(*id) != cluster.leader().ok());
    let follower = follower.unwrap();
    cluster.stop(follower).unwrap();
    // Corrupt an entry in the middle of the synced data.
    let log = cluster.directory().node(follower).log_directory();
    let segment = std::fs::read_dir(&log)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "seg"))
        .min()
        .unwrap();
    let mut bytes = std::fs::read(&segment).unwrap();
    let offset = bytes.windows(6).position(|window| window == b"key-20").unwrap();
    bytes[offset] ^= 1;
    std::fs::write(&segment, bytes).unwrap();

    cluster.start_node(follower).unwrap();
    cluster
        .wait_until("be repaired", |status| {
            let report = status.node(follower).and_then(|node| node.report.as_ref());
            report.is_some_and(|report| report.ready && report.keys == 50)
        })
        .unwrap();
    let node_log = std::fs::read_to_string(cluster.directory().node(follower).log_file()).unwrap();
    let name = segment.file_name().unwrap().to_string_lossy().into_owned();
    let line = node_log.lines().rfind(|line| line.contains("are damaged")).unwrap();
    assert!(line.contains(&name) && line.contains("index"), "{line}");
    assert!(!segment.exists(), "the healed log has replaced the damaged one");
    assert_eq!(cluster.get("key-20").unwrap().unwrap(), "value");
    cluster.down().unwrap();
}

#[test]
fn a_supervisor_is_replaced_although_its_socket_outlived_it() {
    let cluster = Cluster::start(1).unwrap();
    let socket = cluster.status().unwrap().directory.join("supervisor.sock");
    cluster.kill_supervisor().unwrap();
    // This listener acts as a child between fork and exec: it closes without an answer.
    std::fs::remove_file(&socket).unwrap();
    let listener =
        crate::support::at_socket(&socket, std::os::unix::net::UnixListener::bind).unwrap();
    let child = std::thread::spawn(move || {
        let connection = listener.accept().unwrap();
        drop((listener, connection));
    });
    assert_eq!(cluster.status().unwrap().nodes.len(), 1);
    child.join().unwrap();
}
