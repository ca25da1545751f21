//! An import across elections, and the facts of the build.

use serde_json::Value;

use crate::support::{TestCluster, wait_until};

#[test]
fn an_import_survives_its_leaders_and_every_node_exports_the_same() {
    let cluster = TestCluster::local(3);
    let records = 3_000;
    let mut text = String::new();
    for i in 0..records {
        text.push_str(&format!("{{\"key\":\"k{i:05}\",\"value\":\"v{i}\"}}\n"));
    }
    let file = cluster.file("records.jsonl");
    std::fs::write(&file, &text).unwrap();
    let import = cluster.spawn(&["import", &file, "--rate", "1000", "--batch", "10", "-o", "json"]);
    for loaded in [500, 1_500] {
        wait_until("the import continues", || {
            cluster.run("scan --count-only").out.trim().parse().unwrap_or(0) > loaded
        });
        cluster.ok("node kill leader");
    }
    let import = import.wait_for_exit();
    assert_eq!(import.code, 0, "{}{}", import.out, import.err);
    let done: Value = serde_json::from_str(&import.out).unwrap();
    assert_eq!((&done["loaded"], &done["complete"]), (&records.into(), &true.into()));
    cluster.ok("cluster wait");
    let scanned = cluster.json("scan --limit 1");
    assert_eq!(scanned["count"], records);
    // Duplicated writes would have used more revisions.
    assert_eq!(scanned["revision"], 1 + records / 10);
    let text = text.replacen('}', &format!(",\"export_records\":{records}}}"), 1);
    for node in ["1", "2", "3"] {
        let export = || cluster.run(&["export", "--node", node, "--stale"]).out;
        wait_until("each node has it all", || export() == text);
    }
}

#[test]
fn the_version_and_a_benchmark_name_the_build() {
    let profile = env!("KVRAFT_PROFILE");
    let cluster = TestCluster::local(1);
    let version = cluster.ok("--version");
    assert!(version.contains(&format!("({profile} build, commit ")), "{version}");
    assert_eq!(cluster.ok("version"), version);
    assert_eq!(cluster.json("version")["version"], env!("CARGO_PKG_VERSION"));
    let report = cluster.json("bench --duration 100ms --warm-up 0s --clients 1");
    assert_eq!(report["profile"], profile);
}
