//! Recording and replay of a running cluster's cores, through faults and membership changes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use kvraft::testing::Cluster;
use kvraft_chaos::{FaultSpec, NodeSelector};
use kvraft_consensus::raft::{Message, Raft};
use kvraft_core_api::{Input, Payload};
use kvraft_host::node_files::ring;
use kvraft_replica::record::{
    Divergence, Ending, Header, Reader, Record, Replayed, begin_file, block, replay, write_record,
};
use kvraft_types::NodeId;
use serde_json::Value;

use crate::support::library_cluster::start_cluster_with;
use crate::support::{Kind, TestCluster};

fn recording_directory(cluster: &Cluster, node: NodeId) -> PathBuf {
    cluster.directory().node(node).record_directory()
}

/// Replays a recording. Returns its header, the result, and the number of inputs of each kind.
fn replay_file(path: &Path) -> (Header, Replayed, BTreeMap<&'static str, usize>) {
    let file = std::fs::read(path).unwrap();
    let (header, reader) = Reader::<Raft>::open(&file).unwrap();
    let mut told = BTreeMap::new();
    let replayed = replay(reader, &mut |seen| {
        let kind = match seen.input {
            Input::Receive { message: Message::InstallSnapshot { .. }, .. } => "a snapshot's part",
            Input::Receive { .. } => "a message",
            Input::Propose(_) => "proposals",
            Input::ChangeMembership { .. } => "a change of members",
            Input::SnapshotSaved { .. } => "a snapshot saved",
            Input::SnapshotReceived { .. } => "a snapshot received",
            _ => "something else",
        };
        *told.entry(kind).or_default() += 1;
    });
    (header, replayed, told)
}

fn files(cluster: &Cluster, node: NodeId) -> Vec<PathBuf> {
    ring::files(&recording_directory(cluster, node))
        .unwrap_or_default()
        .into_iter()
        .map(|(_, path)| path)
        .collect()
}

#[test]
fn the_recording_of_every_node_can_be_replayed() {
    let cluster = start_cluster_with(3, |builder| {
        builder.configure(|config| {
            config.record = true;
            config.storage.snapshot_log_bytes = 64 << 10;
            config.storage.keep_entries = 1;
        })
    });
    cluster.put("a", "1").unwrap();
    // A kill loses the part of the recording that is not written yet.
    let leader = cluster.leader().unwrap();
    let written = |path: &PathBuf| replay_file(path).1.steps > 5;
    cluster
        .wait_until("its record has begun", |_| files(&cluster, leader).iter().any(written))
        .unwrap();
    cluster.kill(leader).unwrap();
    let killed = leader;
    cluster.put("b", "2").unwrap();
    cluster.wait_ready().unwrap();
    // The other nodes continue, and compact the entries that the isolated one lacks.
    let isolated = killed;
    let fault =
        cluster.inject(FaultSpec::Isolate { nodes: vec![NodeSelector::Node(isolated)] }).unwrap();
    let others: Vec<_> = cluster.nodes().into_iter().filter(|node| *node != isolated).collect();
    for _ in 0..10 {
        cluster.put("large", vec![b'x'; 16 << 10]).unwrap();
    }
    cluster
        .wait_until("a leader among the others", |status| status.leader != Some(isolated))
        .unwrap();
    for node in &others {
        cluster.take_snapshot(Some(*node)).unwrap();
    }
    cluster.heal(&[fault.fault.id]).unwrap();
    cluster.wait_ready().unwrap();
    let joined = cluster.add_voter().unwrap();
    cluster.put("c", "3").unwrap();
    cluster.transfer(None).unwrap();
    cluster.put("d", "4").unwrap();
    // A graceful shutdown completes each recording.
    let mut nodes = cluster.nodes();
    nodes.push(joined);
    for node in &nodes {
        cluster.stop(*node).unwrap();
    }
    let mut all = BTreeMap::new();
    for node in nodes {
        let files = files(&cluster, node);
        let incarnations = if node == killed { 2 } else { 1 };
        assert_eq!(files.len(), incarnations, "node {node}");
        for (at, path) in files.iter().enumerate() {
            let (header, replayed, told) = replay_file(path);
            assert_eq!((header.node, header.first_step), (node, 0));
            let killed_here = node == killed && at == 0;
            let ends_well = match &replayed.ending {
                Ending::Whole => !killed_here,
                Ending::Open | Ending::Damaged(_) => killed_here,
                Ending::Died { .. } | Ending::Diverged(_) => false,
            };
            assert!(ends_well, "node {node}, file {at}: {replayed:?}");
            // States are recorded periodically and at shutdown, so the killed node may have none.
            let stated = killed_here || replayed.states > 0;
            assert!(replayed.steps > 5 && stated, "node {node}: {replayed:?}");
            told.into_iter().for_each(|(kind, count)| *all.entry(kind).or_default() += count);
        }
    }
    // Check that the test produced every intended kind of input.
    for kind in [
        "a message",
        "proposals",
        "a change of members",
        "a snapshot saved",
        "a snapshot's part",
        "a snapshot received",
    ] {
        assert!(all.get(kind).is_some_and(|count: &usize| *count > 0), "{kind}: {all:?}");
    }
    cluster.down().unwrap();
}

/// Changes a value that the recorded node received, and recomputes all checksums.
fn falsify(path: &Path, told: &[u8]) {
    let file = std::fs::read(path).unwrap();
    let (header, reader) = Reader::<Raft>::open(&file).unwrap();
    let mut forged = begin_file(&header);
    let mut found = 0;
    for record in reader {
        let mut record = record.unwrap();
        let entries = match &mut record {
            Record::Step {
                input: Input::Receive { message: Message::AppendEntries { entries, .. }, .. },
                ..
            } => &mut entries[..],
            _ => &mut [],
        };
        for entry in entries {
            let Payload::Command(command) = &mut entry.payload else { continue };
            let Some(at) = command.windows(told.len()).position(|part| part == told) else {
                continue;
            };
            let mut bytes = command.to_vec();
            bytes[at] ^= 1;
            *command = bytes.into();
            found += 1;
        }
        let mut bytes = Vec::new();
        write_record(&record, &mut bytes);
        forged.extend_from_slice(&block(&bytes));
        forged.extend_from_slice(&bytes);
    }
    assert_eq!(found, 1, "the value was not delivered");
    std::fs::write(path, forged).unwrap();
}

#[test]
fn replay_prints_a_recording_and_detects_a_falsified_one() {
    let cluster = TestCluster::builder(Kind::Local, 3).options("--record").start();
    cluster.ok("put greeting hello");
    // Replay while the cluster is running.
    for node in ["1", "2", "3"] {
        let out = cluster.ok(&["replay", node]);
        assert!(out.contains("all effects match"), "{out}");
    }
    let leader = cluster.leader();
    cluster.ok("cluster down");
    let follower = if leader == 1 { "2" } else { "1" };
    let told = cluster.ok(&["replay", &leader.to_string(), "--at", "-30s", "--around", "30s"]);
    for words in ["leads term", "greeting := hello", "commits up to", "all effects match"] {
        assert!(told.contains(words), "{words}: {told}");
    }
    let json = cluster.json(&["replay", follower, "--trace"]);
    assert_eq!((&json["open"], &json["divergence"]), (&Value::Bool(false), &Value::Null));
    let told = json["story"].as_array().unwrap().iter();
    assert!(told.clone().any(|line| line["says"].as_str().unwrap().contains("hello")), "{json}");

    let directory = cluster.path().join("default/nodes").join(follower).join("record");
    let (_, path) = ring::files(&directory).unwrap().pop().unwrap();
    falsify(&path, b"hello");
    let ended = cluster.run(&["replay", follower]);
    assert_eq!(ended.code, 4, "{}{}", ended.out, ended.err);
    assert!(ended.out.contains("differs: its effects"), "{}", ended.out);
    let (_, replayed, _) = replay_file(&path);
    let differs = matches!(replayed.ending, Ending::Diverged(Divergence::Effects { .. }));
    assert!(differs, "{replayed:?}");
    cluster.ok("cluster down --purge");
    assert!(!directory.exists());
}
