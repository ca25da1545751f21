//! `snapshot restore --engine etcd`, compared with a restore by hand.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::kvctl_etcd::{etcdctl, try_etcdctl};
use crate::support::programs::{self, etcd};
use crate::support::{CommandOutput, Home, Kind, TestCluster};

const QUOTA: &str = "--quota-backend-bytes=2000000";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    TakesWrites,
    IsFull,
    NotRestored,
}

fn outcome_of_a_put(endpoint: &str) -> Outcome {
    let put = try_etcdctl(endpoint, "put b 1");
    match put.code {
        0 => Outcome::TakesWrites,
        _ if put.err.contains("database space exceeded") => Outcome::IsFull,
        _ => panic!("{}", put.err),
    }
}

fn restore_by_hand(file: &Path) -> Outcome {
    let builder = TestCluster::builder(Kind::ExternalEtcd, 1).etcd_flags(QUOTA);
    let mut cluster = builder.without_starting();
    let mut restore = Command::new(Path::new(&etcd()).with_file_name("etcdutl"));
    restore
        .args(["snapshot", "restore"])
        .arg(file)
        .arg("--data-dir")
        .arg(cluster.node_directory(1));
    if !restore.output().unwrap().status.success() {
        return Outcome::NotRestored;
    }
    cluster.start_missing_nodes();
    cluster.eventually_ok("get a");
    outcome_of_a_put(&cluster.endpoint(1))
}

fn restore_with_kvctl(home: &Home, file: &Path, more: &str) -> (Outcome, CommandOutput) {
    let engine = format!("--engine etcd --binary {} --etcd-flag={QUOTA}", etcd());
    let line = format!("snapshot restore {} -n 1 -o json {engine}", file.display());
    let restored = home.run(&format!("{line} {more}"));
    if restored.code != 0 {
        assert!(!home.path().join("default").exists(), "{}", restored.err);
        return (Outcome::NotRestored, restored);
    }
    let outcome = outcome_of_a_put(home.ok("env -o name").trim());
    home.ok("cluster down --purge");
    (outcome, restored)
}

#[test]
#[ignore = "needs etcd"]
fn a_restore_has_the_same_outcome_as_etcdutl() {
    let cluster = TestCluster::builder(Kind::Etcd, 1).start();
    let path = |name: &str| cluster.path().join(format!("{name}.db"));
    let save = |name: &str| cluster.ok(&["snapshot", "save", path(name).to_str().unwrap()]);
    cluster.ok("put a precious");
    save("healthy");
    for _ in 0..3 {
        assert_eq!(cluster.run_with("put big -", &[b'x'; 900_000]).code, 0);
    }
    // The space is free again, but the file keeps its size.
    let revision = cluster.json("put big small")["revision"].to_string();
    etcdctl(&cluster, &format!("compact --physical {revision}"));
    save("oversized");
    cluster.ok("cluster down --purge");
    let mut bytes = fs::read(path("healthy")).unwrap();
    fs::write(path("cut"), &bytes[..3 * 4096]).unwrap();
    let value = bytes.windows(8).position(|window| window == b"precious").unwrap();
    bytes[value] = b'P';
    fs::write(path("flipped"), bytes).unwrap();

    for (name, expected, message) in [
        ("healthy", Outcome::TakesWrites, "/etcd --data-dir"),
        ("oversized", Outcome::IsFull, "the cluster refuses writes"),
        ("flipped", Outcome::NotRestored, "expected sha256"),
        ("cut", Outcome::NotRestored, "snapshot missing hash"),
    ] {
        let (outcome, output) = restore_with_kvctl(&cluster, &path(name), "--keep-revisions");
        assert_eq!([outcome, restore_by_hand(&path(name))], [expected; 2], "{}", output.err);
        let file = path(name).canonicalize().unwrap();
        let command = format!("/etcdutl snapshot restore {} --name=node1 ", file.display());
        assert!(output.err.contains(message) && output.err.contains(&command), "{}", output.err);
    }
    let options = "--defrag --bump-revision 100 --mark-compacted";
    let (outcome, output) = restore_with_kvctl(&cluster, &path("oversized"), options);
    assert_eq!(outcome, Outcome::TakesWrites, "{}", output.err);
    let commands = &serde_json::from_str::<Value>(&output.out).unwrap()["commands"];
    assert!(commands[0].as_str().unwrap().contains("--bump-revision=100"), "{commands}");
    assert!(commands[1].as_str().unwrap().contains("etcdutl defrag"), "{commands}");
    let (outcome, _) = restore_with_kvctl(&cluster, &path("flipped"), "--skip-hash-check");
    assert_eq!(outcome, Outcome::TakesWrites);

    let older = format!("--no-start -n 1 --engine etcd --binary {}", programs::etcd_of("3.4"));
    let restored = cluster.run(&format!("snapshot restore {} {older}", path("healthy").display()));
    assert!(restored.err.contains(", which is newer than etcd 3.4"), "{}", restored.err);
}
