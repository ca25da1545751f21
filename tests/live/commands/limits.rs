//! Limits on the data that a cluster keeps, and the hints that it gives when one is reached.

use std::path::Path;

use crate::support::runbook;
use crate::support::suggestions::commands_in;
use crate::support::wait::wait_until;
use crate::support::{Home, TestCluster};

const MIB: u64 = 1 << 20;

fn put_large(home: &Home, key: &str) -> crate::support::kvctl_home::CommandOutput {
    home.run_with(&["put", key, "-"], &vec![b'x'; MIB as usize])
}

/// Returns the total size of the files in a node's log directory.
fn disk_bytes(home: &Home, node: u64) -> u64 {
    let directory = home.path().join(format!("default/nodes/{node}/log"));
    let files = std::fs::read_dir(&directory).unwrap();
    let length = |path: &Path| std::fs::metadata(path).map_or(0, |it| it.len());
    files.map(|file| length(&file.unwrap().path())).sum()
}

/// The log may keep ten thousand entries, but fewer if they are large.
#[test]
#[ignore = "slow"]
fn a_large_key_that_is_overwritten_does_not_fill_the_disk() {
    let home = Home::new();
    let small = 4 * MIB;
    let limits = ["segment_bytes", "snapshot_log_bytes", "keep_bytes"];
    let mut limits: Vec<_> = limits.iter().map(|name| format!("{name} = {small}")).collect();
    // The history, which is part of every snapshot, may use an eighth of the quota.
    limits.push("quota = \"32MiB\"".to_owned());
    home.up_with(3, &limits.iter().map(String::as_str).collect::<Vec<_>>());
    let leader = home.leader();
    let late = (1..=3).find(|id| *id != leader).unwrap();
    home.ok(&["node", "stop", &late.to_string()]);
    // The first segment has the default size of 64 MiB, and is deleted only once it is full.
    for _ in 0..80 {
        let put = put_large(&home, "large");
        assert_eq!(put.code, 0, "{}", put.err);
    }
    let has_at_most = |segments: u64| {
        let mut others = (1..=3).filter(|id| *id != late);
        others.all(|node| disk_bytes(&home, node) <= segments * small)
    };
    // The bound covers two snapshots, the retained log, newer entries, and partly filled segments.
    wait_until("the disk fills up", || has_at_most(8));
    home.ok("put small v");
    home.ok(&["node", "start", &late.to_string()]);
    wait_until("the follower does not come back", || {
        let got = home.run(&["get", "small", "--node", &late.to_string(), "--stale"]);
        got.code == 0 && got.out == "v\n"
    });
    home.ok("compact");
    home.ok("snapshot now");
    home.ok("defrag");
    // Only a snapshot with one large value and the retained log remain.
    wait_until("overwritten values still occupy the disk", || has_at_most(5));
}

#[test]
fn the_suggested_commands_free_an_exhausted_quota() {
    let home = Home::new();
    home.up_with(1, &["quota = \"4MiB\""]);
    let mut puts = (0..5).map(|number| put_large(&home, &format!("large/{number}")));
    let err = puts.find(|put| put.code != 0).unwrap().err;
    assert!(err.contains("mvcc: database space exceeded"), "{err}");
    let suggested = commands_in(&err);
    // Writes that are refused later get the same hints.
    wait_until("the alarm is not on", || home.ok("alarm list").contains("nospace"));
    assert_eq!(commands_in(&home.fails(1, "put k v")), suggested);
    home.ok("del --prefix large/");
    runbook::follow(&home, &suggested.join("\n"));
    assert_eq!(put_large(&home, "large").code, 0, "room is available again immediately");
}

/// By default, the history is compacted enough to leave room for writes.
#[test]
fn a_key_that_is_overwritten_does_not_use_up_the_quota() {
    let home = Home::new();
    home.up_with(1, &["quota = \"4MiB\""]);
    for _ in 0..12 {
        let put = put_large(&home, "large");
        assert_eq!(put.code, 0, "{}", put.err);
    }
    assert_eq!(home.ok("alarm list"), "");
}

#[test]
fn a_bench_says_how_to_delete_what_it_wrote() {
    let cluster = TestCluster::local(1);
    let load = ["bench", "--duration", "200ms", "--warm-up", "0s", "--keys", "50"];
    let in_text = || {
        let bench = cluster.run(&load);
        assert_eq!(bench.code, 0, "{}", bench.err);
        bench.err.trim().split_once(": ").unwrap().1.to_owned()
    };
    let in_json = || cluster.json(&load)["clean_up"].as_str().unwrap().to_owned();
    for suggested in [&in_text as &dyn Fn() -> String, &in_json] {
        let command = suggested();
        assert_ne!(cluster.ok("scan --count-only"), "0\n");
        cluster.ok(&command.strip_prefix("kvctl ").unwrap().split(' ').collect::<Vec<_>>());
        assert_eq!(cluster.ok("scan --count-only"), "0\n");
    }
}

/// Together, the clients send several times as much as a leader accepts at once.
#[test]
#[ignore = "slow"]
fn many_clients_write_large_values_at_once_and_none_is_refused() {
    // On a busy machine, one turn of large writes takes an unoptimised node longer than the default
    // election timeout.
    let home = Home::new();
    home.up_with(3, &["election_timeout_min_millis = 2000", "election_timeout_max_millis = 4000"]);
    let load = ["bench", "--clients", "64", "--connections", "8", "--value-size", "1500KiB"];
    let time = ["--keys", "4", "--duration", "2s", "--warm-up", "0s", "--timeout", "60s"];
    let report = home.json(&[&load[..], &time].concat());
    assert!(report["latency_seconds"]["p50"].as_f64().unwrap() > 0.0, "{report}");
    assert_eq!(report["errors"], 0, "{report}");
}
