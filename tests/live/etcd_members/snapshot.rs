//! Restoring a kvraft snapshot with etcd's own programs.

use std::process::{Child, Command, Stdio};

use kvraft::grpc::pb::etcdserverpb as pb;
use serde_json::Value;

use crate::etcd_members::client::{Client, cluster};
use crate::etcd_members::etcdctl::{etcdctl_at, program_from_env};
use crate::etcd_members::members::{Process, free_port};
use crate::support::Home;
use crate::support::wait::wait_until;

/// Starts an etcd of one member with the data of a snapshot.
fn restored(home: &Home, snapshot: &str) -> (Process, String) {
    let directory = home.path().join("restored.etcd");
    let [peer, client] = [free_port(), free_port()].map(|port| format!("http://127.0.0.1:{port}"));
    let cluster = format!("one={peer}");
    let common = ["--name", "one", "--initial-cluster", &cluster];
    let common = [&common[..], &["--initial-advertise-peer-urls", &peer, "--data-dir"]].concat();
    let mut restore = vec!["snapshot", "restore", snapshot];
    restore.extend(&common);
    restore.push(directory.to_str().unwrap());
    let done = etcdctl_at(&client, &restore);
    assert!(done.status.success(), "{done:?}");
    let child: Child = Command::new(program_from_env("ETCD", "etcd"))
        .args(&common)
        .arg(&directory)
        .args(["--listen-peer-urls", &peer, "--listen-client-urls", &client])
        .args(["--advertise-client-urls", &client])
        // Without this, older etcd versions refuse to run on CPUs other than x86.
        .env("ETCD_UNSUPPORTED_ARCH", "arm64")
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .expect("an etcd (`make test-system` fetches one)");
    (Process(child), client)
}

#[test]
#[ignore = "needs etcdctl"]
fn etcd_starts_from_a_converted_snapshot() {
    let (home, clients) = cluster(1);
    let lease = home.ok("lease grant 1h -o name");
    home.ok(&["put", "leased", "x", "--lease", lease.trim()]);
    // More than one page of keys, and a value that is longer than a page.
    for key in 0..300 {
        clients[0].put(&format!("key-{key:03}"), &"v".repeat(key)).unwrap();
    }
    clients[0].put("long", &"v".repeat(100_000)).unwrap();
    home.ok("del key-007");
    let file = |name: &str| home.path().join(name).to_str().unwrap().to_owned();
    let (saved, converted) = (file("backup.snap"), file("etcd.db"));
    home.ok(&["snapshot", "save", &saved]);
    let report = home.json(&["snapshot", "convert", &saved, &converted]);
    assert_eq!((&report["keys"], &report["leases"]), (&301.into(), &1.into()));
    assert!(home.fails(2, &["snapshot", "convert", &saved, &converted]).contains("--force"));

    let status = etcdctl_at("", &["snapshot", "status", &converted, "-w", "json"]);
    assert!(status.status.success(), "{status:?}");
    let status: Value = serde_json::from_slice(&status.stdout).unwrap();
    // The deletion was the last change, and only present keys are in the file.
    assert_eq!(status["revision"].as_u64().unwrap() + 1, report["revision"].as_u64().unwrap());

    let (_etcd, address) = restored(&home, &converted);
    wait_until("etcd answers", || etcdctl_at(&address, &["get", "x"]).status.success());
    let etcd = Client::connect(address.trim_start_matches("http://"));
    let everything = |client: &Client| {
        let all =
            pb::RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
        let answer: pb::RangeResponse = client.call("/etcdserverpb.KV/Range", all).unwrap();
        (answer.header.unwrap().revision, answer.kvs)
    };
    let ours = everything(&clients[0]);
    assert_eq!(everything(&etcd), ours);
    let left = etcdctl_at(&address, &["lease", "list"]);
    assert!(String::from_utf8(left.stdout).unwrap().contains("found 1 leases"));
    assert_eq!(etcd.put("next", "x").unwrap().header.unwrap().revision, ours.0 + 1);
}
