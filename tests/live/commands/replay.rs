//! Recording and replay of a running cluster's cores, through faults and membership changes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use kvraft::chaos::{FaultSpec, NodeSelector};
use kvraft::consensus::raft::{Message, Raft};
use kvraft::consensus::{Input, Payload};
use kvraft::node::recorder::ring;
use kvraft::record::{
    Divergence, Ending, Header, Reader, Record, Replayed, begin_file, block, replay, write_record,
};
use kvraft::testing::Cluster;
use kvraft::types::NodeId;
use serde_json::Value;

use crate::support::Home;
use crate::support::library_cluster::start_cluster_with;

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
    let home = Home::new();
    home.ok("cluster up -n 3 --record");
    home.ok("put greeting hello");
    // Replay while the cluster is running.
    for node in ["1", "2", "3"] {
        let ended = home.run(&["replay", node]);
        assert_eq!(ended.code, 0, "{}{}", ended.out, ended.err);
        assert!(ended.out.contains("all effects match"), "{}", ended.out);
    }
    let leader = home.json("cluster status")["leader"].as_u64().unwrap();
    home.ok("cluster down");
    let follower = if leader == 1 { "2" } else { "1" };
    let told = home.ok(&["replay", &leader.to_string(), "--at", "-30s", "--around", "30s"]);
    for words in ["leads term", "greeting := hello", "commits up to", "all effects match"] {
        assert!(told.contains(words), "{words}: {told}");
    }
    let json = home.json(&["replay", follower, "--trace"]);
    assert_eq!((&json["open"], &json["divergence"]), (&Value::Bool(false), &Value::Null));
    let told = json["story"].as_array().unwrap().iter();
    assert!(told.clone().any(|line| line["says"].as_str().unwrap().contains("hello")), "{json}");

    let directory = home.path().join("default/nodes").join(follower).join("record");
    let (_, path) = ring::files(&directory).unwrap().pop().unwrap();
    falsify(&path, b"hello");
    let ended = home.run(&["replay", follower]);
    assert_eq!(ended.code, 4, "{}{}", ended.out, ended.err);
    assert!(ended.out.contains("differs: its effects"), "{}", ended.out);
    let (_, replayed, _) = replay_file(&path);
    let differs = matches!(replayed.ending, Ending::Diverged(Divergence::Effects { .. }));
    assert!(differs, "{replayed:?}");
    home.ok("cluster down --purge");
    assert!(!directory.exists());
}

#[test]
fn a_node_that_is_killed_is_recorded_up_to_what_its_clients_saw() {
    let home = Home::new();
    home.ok("cluster up -n 1 --record");
    for value in ["first", "second", "third"] {
        home.ok(&["put", "greeting", value]);
        home.ok("node kill 1");
        home.ok("cluster wait");
    }
    let json = home.json("replay 1 --trace");
    let told = json["story"].to_string();
    for value in ["first", "second", "third"] {
        assert!(told.contains(&format!("greeting := {value}")), "{value} is missing: {json}");
    }
    let gaps = json["gaps"].as_array().unwrap();
    assert!(gaps.len() == 3 && gaps.iter().all(|gap| gap["why"] == "the node was killed"));
    // Nothing is recorded between two incarnations, or before the first.
    let told = home.ok("replay 1");
    let gap = told.lines().find_map(|line| line.strip_prefix("nothing is recorded from ")).unwrap();
    let (_, next_start) = gap.split_once(" to ").unwrap();
    let within = next_start.strip_suffix(": the node was killed").unwrap();
    let before = "2001-09-09T01:46:40.000Z";
    for (at, says) in [(within, "the node was killed"), (before, "the recording begins at")] {
        let told = home.run(&["replay", "1", "--at", at]);
        assert!(told.code == 0 && told.err.contains(says), "{at}: {}{}", told.out, told.err);
    }
}

#[test]
fn replay_explains_missing_and_unsupported_recordings() {
    let home = Home::new();
    home.ok("cluster up -n 1");
    home.ok("cluster down");
    let stderr = home.fails(1, "replay 1");
    assert!(stderr.contains("has no recording") && stderr.contains("--record"), "{stderr}");
    let stderr = home.fails(2, "replay 9");
    assert!(stderr.contains("there is no node 9"), "{stderr}");
    // The flag does not change an existing cluster.
    let stderr = home.fails(2, "cluster up --record");
    assert!(stderr.contains("`record = true`"), "{stderr}");
    let directory = home.path().join("of-another");
    std::fs::create_dir(&directory).unwrap();
    std::fs::write(directory.join("00000000000000000001.rec"), b"kvrafrec\x09\0\0\0").unwrap();
    let stderr = home.fails(1, &["replay", directory.to_str().unwrap()]);
    assert!(stderr.contains("format is version 9"), "{stderr}");
}
