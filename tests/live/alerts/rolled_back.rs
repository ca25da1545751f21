//! Alerts about states that Raft rules out, unless disks lose synced data.
//!
//! 1. S1 wins term T with the votes of S2 and S3, and commits a write with them.
//! 2. The disks of S2 and S3 are rolled back to before T, as when machines are restored from
//!    snapshots. Both lose their votes and the write.
//! 3. S1 is cut off, and still believes that it leads. S2 starts an election for term T.
//!
//! Term T now has two leaders, and each side has a different write at the same index and term. The
//! Log Matching property (paper §5.3) rules this out, so Raft notices nothing when they reconnect.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::alert;
use super::start_load;
use crate::support::prometheus::Prometheus;
use crate::support::{TestCluster, wait_until};

/// Election timeouts with which node 1 is slow to step down, and node 2 campaigns before node 3.
const TIMEOUTS: &str = "
[node.1]
election_timeout_min_millis = 15000
election_timeout_max_millis = 16000
[node.3]
election_timeout_min_millis = 1500
election_timeout_max_millis = 3000
";

fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-r").arg(from).arg(to).status().unwrap();
    assert!(copied.success(), "{}", from.display());
}

#[test]
#[ignore = "needs Prometheus"]
fn rolled_back_disks_cause_two_leaders_and_diverged_replicas() {
    let cluster = TestCluster::local(3);
    cluster.ok("cluster down");
    cluster.edit_settings(TIMEOUTS);
    // Without syncs, the supervisor notes no progress, so it does not notice the older logs.
    cluster.ok("config set durability=none");
    cluster.ok("cluster up");
    let prometheus = Prometheus::attach(&cluster);
    cluster.ok("put a before");
    let log = |node: u64| cluster.node_directory(node).join("log");
    let kept = |node: u64| cluster.path().join(format!("log-{node}"));
    for node in [2, 3] {
        copy(&log(node), &kept(node));
    }
    cluster.ok("leader transfer 1");
    cluster.ok("put a lost");
    cluster.ok("chaos cut 1-2,1-3");
    cluster.ok("node stop 2 3 --yes");
    for node in [2, 3] {
        fs::remove_dir_all(log(node)).unwrap();
        fs::rename(kept(node), log(node)).unwrap();
    }
    cluster.ok("node start 2 3");
    prometheus.wait_for_alerts(&[alert::TwoLeaders]);
    let has_event = |kind: &str| {
        let events = cluster.json("cluster events -n 1000");
        let mut events = events["events"].as_array().unwrap().iter();
        let about = |event: &serde_json::Value| {
            event["detail"].as_str().is_some_and(|detail| detail.starts_with("KvraftTwoLeaders"))
        };
        events.any(|event| event["kind"] == kind && about(event))
    };
    wait_until("the alert is missing from the events", || has_event("alert-fires"));

    let other = cluster.address(2, "client");
    cluster.ok(&format!("put a kept --timeout 20s --endpoints {other}"));
    cluster.ok("chaos heal");
    let roles = || {
        let status = cluster.json("cluster status");
        let role = |node: usize| status["nodes"][node]["report"]["role"].clone();
        [role(0), role(1)]
    };
    wait_until("the first does not give up", || roles() == ["follower", "leader"]);
    prometheus.wait_until_clear();
    wait_until("the end of the alert is missing from the events", || has_event("alert-over"));

    // With three nodes, the one in the minority would exit. Two cannot tell which is right.
    cluster.ok("member remove 3");
    let load = start_load(&cluster, 8);
    prometheus.wait_for_alerts(&[alert::ReplicaDisagreement]);
    drop(load);
    // The operator decides which node is right.
    cluster.ok("cluster down");
    cluster.ok("cluster recover --from 2 --yes --force");
    cluster.ok("cluster up");
    wait_until("Prometheus does not come back", || {
        cluster.json("ops status")["side_cars"][0]["state"] == "running"
    });
    prometheus.wait_until_clear();
    assert_eq!(cluster.ok("get a"), "kept\n");
}
