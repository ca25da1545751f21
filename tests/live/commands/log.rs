//! `kvctl log` on a directory: its findings and exit codes. It must not change any file.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::mpsc::channel;

use bytes::Bytes;
use kvraft_config::Durability;
use kvraft_consensus::raft::HardState;
use kvraft_core_api::{Configuration, Entry, Payload, Persist};
use kvraft_storage::{FileDisk, Identity, LogEvent, LogOptions, SegmentLog};
use kvraft_types::{ClusterId, Instant, LogIndex, NodeId, Term, WriteId};
use serde_json::Value;

use crate::support::wait::TIMEOUT;
use crate::support::{CommandOutput, Home};

/// Writes a log of node 3 with entries 1–41, and returns it still open.
fn write_log(directory: &Path) -> SegmentLog<FileDisk> {
    let (sender, wakes) = channel();
    let waker = Box::new(move || {
        // The test may have finished already.
        let _ = sender.send(());
    });
    let mut disk = FileDisk::open(directory, Durability::Fsync, waker).unwrap();
    let identity = Identity { cluster: ClusterId(0xc1), node: NodeId(3) };
    let members =
        Configuration { voters: (1..=3).map(NodeId).collect(), ..Configuration::default() };
    SegmentLog::create(&mut disk, identity, &members, &[]).unwrap();
    let options = LogOptions { segment_bytes: 4096, ..LogOptions::default() };
    let (mut log, _) = SegmentLog::open(disk, identity, options).unwrap();
    for seq in 1..=40 {
        let payload = Payload::Command(Bytes::from(vec![seq as u8; 200]));
        let entry = Entry { term: Term(1), index: LogIndex(seq + 1), payload };
        log.append(&Persist::<HardState> {
            seq: WriteId(seq),
            snapshot: None,
            discard_log: false,
            hard_state: None,
            truncate_from: None,
            entries: vec![entry],
        });
        log.flush();
        let mut durable = false;
        while !durable {
            wakes.recv_timeout(TIMEOUT).expect("the disk answers");
            let events = log.poll(Instant::from_millis(1)).unwrap();
            durable = events.contains(&LogEvent::Durable(WriteId(seq)));
        }
    }
    log
}

fn files(directory: &Path) -> BTreeMap<String, Vec<u8>> {
    let entries = std::fs::read_dir(directory).unwrap().map(Result::unwrap);
    entries
        .map(|entry| {
            let name = entry.file_name().into_string().unwrap();
            (name, std::fs::read(entry.path()).unwrap())
        })
        .collect()
}

#[test]
fn intact_and_damaged_logs_are_inspected_without_changes() {
    let home = Home::new();
    let directory = home.path().join("log");
    let log = write_log(&directory);
    let node = home.path().to_str().unwrap();
    // The log is still open and locked.
    let before = files(&directory);
    let out = home.ok(&["log", "verify", node]);
    assert!(out.contains("the log of node 3 of cluster 193 is intact"), "{out}");
    assert!(out.contains("entries 1 to 41"), "{out}");
    drop(log);

    let json = home.json(&["log", "inspect", node, "--records", "--from", "7", "--to", "8"]);
    assert_eq!(json["last_index"], 41);
    let records = json["records"].as_array().unwrap();
    assert!(records.iter().any(|r| r["index"] == 7 && r["kind"] == "command"), "{json}");
    assert!(json["segments"].as_array().unwrap().len() > 2, "{json}");

    // The payload of entry 6 is 200 fives.
    let (name, bytes) = before.iter().next().unwrap();
    let at = bytes.windows(100).position(|window| window == [5; 100]).unwrap();
    let mut damaged = bytes.clone();
    damaged[at] ^= 1;
    std::fs::write(directory.join(name), &damaged).unwrap();
    let now = files(&directory);
    let CommandOutput { code, out, .. } = home.run(&["log", "verify", directory.to_str().unwrap()]);
    assert_eq!(code, 4, "{out}");
    assert!(out.contains("1 entries cannot be read"), "{out}");
    let CommandOutput { code, out, .. } = home.run(&["log", "inspect", node, "-o", "json"]);
    let json: Value = serde_json::from_str(&out).unwrap();
    assert_eq!((code, &json["damage"][0]["index"]), (4, &6.into()), "{out}");
    assert_eq!(json["damage"][0]["term"], 1);
    assert_eq!(json["damage"][0]["file"], name.as_str());
    assert_eq!(home.run(&["log", "inspect", node]).code, 4);
    assert_eq!(files(&directory), now, "nothing was changed");
}

#[test]
fn a_directory_without_a_log_is_an_error() {
    let home = Home::new();
    home.fails(1, &["log", "inspect", &home.file("")], "there is no log");
    home.fails(2, &["log", "inspect", &home.file("nowhere")], "neither a node ID nor a directory");
    assert_eq!(std::fs::read_dir(home.path()).unwrap().count(), 0);
}
