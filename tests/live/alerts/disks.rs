//! Alerts about slow or full disks, and about the quota.

use crate::alerts::monitored_cluster::MonitoredCluster;
use crate::support::Home;
use crate::support::wait::wait_until;

/// etcd's alert `etcdDatabaseQuotaLowSpace`, without its ten-minute delay and with a threshold of
/// 80 instead of 95.
const ETCD_QUOTA_LOW: &str = "(last_over_time(etcd_mvcc_db_total_size_in_bytes[5m]) \
     / last_over_time(etcd_server_quota_backend_bytes[5m])) * 100 > 80";

#[test]
#[ignore = "needs Prometheus"]
fn slow_disks_fire_alerts() {
    let it = MonitoredCluster::of(3);
    let _load = it.load(4);
    it.ok("chaos disk slow all 400ms");
    it.wait_for_alerts(&["SlowFsync", "SlowCommit"]);
    it.ok("chaos heal");
    it.wait_until_clear();
}

#[test]
#[ignore = "needs Prometheus"]
fn a_full_disk_fires_alerts() {
    let it = MonitoredCluster::of(3);
    let victim = it.follower();
    let _load = it.load(4);
    it.ok(&format!("chaos disk full {victim}"));
    for _ in 0..4 {
        // The snapshot is expected to fail on the node whose disk is full.
        it.home.run("snapshot now");
    }
    it.wait_for_alerts(&["DiskFull", "SnapshotFailing"]);
    it.ok("chaos heal");
    it.wait_until_clear();
}

#[test]
#[ignore = "needs Prometheus"]
fn a_nearly_exhausted_quota_fires_an_alert() {
    let home = Home::new();
    home.up_with(1, &["quota = \"1MiB\""]);
    let it = MonitoredCluster::cluster(home, 1);
    let put = it.home.run_with("put large -", &vec![b'x'; 900 << 10]);
    assert_eq!(put.code, 0, "{}", put.err);
    it.wait_for_alerts(&["QuotaNearlyUsed"]);
    let is_low = || !it.prometheus.query(ETCD_QUOTA_LOW).as_array().unwrap().is_empty();
    wait_until("etcd's alert does not fire", is_low);
    it.ok("del large");
    it.ok("compact");
    it.wait_until_clear();
    wait_until("etcd's alert does not clear", || !is_low());
}
