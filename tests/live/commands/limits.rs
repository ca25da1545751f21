//! Limits on the data that a node keeps on its disk.

use std::path::Path;

use crate::support::{Kind, TestCluster, wait_until};

const MIB: u64 = 1 << 20;

/// Returns the total size of the files in a node's log directory.
fn disk_bytes(cluster: &TestCluster, node: u64) -> u64 {
    let directory = cluster.node_directory(node).join("log");
    let files = std::fs::read_dir(&directory).unwrap();
    let length = |path: &Path| std::fs::metadata(path).map_or(0, |it| it.len());
    files.map(|file| length(&file.unwrap().path())).sum()
}

/// The log may keep ten thousand entries, but fewer if they are large.
#[test]
#[ignore = "slow"]
fn a_large_key_that_is_overwritten_does_not_fill_the_disk() {
    let small = 4 * MIB;
    // The history, which is part of every snapshot, may use an eighth of the quota.
    let mut builder = TestCluster::builder(Kind::Local, 3).quota(32 << 20);
    for name in ["segment_bytes", "snapshot_log_bytes", "keep_bytes"] {
        builder = builder.setting(&format!("storage.{name} = {small}"));
    }
    let cluster = builder.start();
    let late = cluster.follower();
    cluster.ok(&["node", "stop", &late.to_string()]);
    // The first segment has the default size of 64 MiB, and is deleted only once it is full.
    for _ in 0..80 {
        let put = cluster.run_with("put large -", &vec![b'x'; MIB as usize]);
        assert_eq!(put.code, 0, "{}", put.err);
    }
    let has_at_most = |segments: u64| {
        let mut others = (1..=3).filter(|id| *id != late);
        others.all(|node| disk_bytes(&cluster, node) <= segments * small)
    };
    // The bound covers two snapshots, the retained log, newer entries, and partly filled segments.
    wait_until("the disk fills up", || has_at_most(8));
    cluster.ok("put small v");
    cluster.ok(&["node", "start", &late.to_string()]);
    wait_until("the follower does not come back", || {
        let got = cluster.run(&["get", "small", "--node", &late.to_string(), "--stale"]);
        got.code == 0 && got.out == "v\n"
    });
    cluster.ok("compact");
    cluster.ok("snapshot now");
    cluster.ok("defrag");
    // Only a snapshot with one large value and the retained log remain.
    wait_until("overwritten values still occupy the disk", || has_at_most(5));
}
