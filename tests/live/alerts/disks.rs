//! Alerts about slow or full disks, and about the quota.

use super::alert;
use super::start_load;
use crate::support::prometheus::Prometheus;
use crate::support::{Kind, TestCluster, wait_until};

/// etcd's alert `etcdDatabaseQuotaLowSpace`, without its ten-minute delay and with a threshold of
/// 80 instead of 95.
const ETCD_QUOTA_LOW: &str = "(last_over_time(etcd_mvcc_db_total_size_in_bytes[5m]) \
     / last_over_time(etcd_server_quota_backend_bytes[5m])) * 100 > 80";

#[test]
#[ignore = "needs Prometheus"]
fn slow_disks_fire_alerts() {
    let cluster = TestCluster::local(3);
    let prometheus = Prometheus::attach(&cluster);
    let _load = start_load(&cluster, 4);
    cluster.ok("chaos disk slow all 400ms");
    prometheus.wait_for_alerts(&[alert::SlowFsync, alert::SlowCommit]);
    cluster.ok("chaos heal");
    prometheus.wait_until_clear();
}

#[test]
#[ignore = "needs Prometheus"]
fn a_full_disk_fires_alerts() {
    let cluster = TestCluster::local(3);
    let prometheus = Prometheus::attach(&cluster);
    let victim = cluster.follower();
    let _load = start_load(&cluster, 4);
    cluster.ok(&format!("chaos disk full {victim}"));
    for _ in 0..4 {
        // The snapshot is expected to fail on the node whose disk is full.
        cluster.run("snapshot now");
    }
    prometheus.wait_for_alerts(&[alert::DiskFull, alert::SnapshotFailing]);
    cluster.ok("chaos heal");
    prometheus.wait_until_clear();
}

#[test]
#[ignore = "needs Prometheus"]
fn a_nearly_exhausted_quota_fires_an_alert() {
    let cluster = TestCluster::builder(Kind::Local, 1).quota(1 << 20).start();
    let prometheus = Prometheus::attach(&cluster);
    let put = cluster.run_with("put large -", &vec![b'x'; 900 << 10]);
    assert_eq!(put.code, 0, "{}", put.err);
    prometheus.wait_for_alerts(&[alert::QuotaNearlyUsed]);
    let is_low = || !prometheus.query(ETCD_QUOTA_LOW).as_array().unwrap().is_empty();
    wait_until("etcd's alert does not fire", is_low);
    cluster.ok("del large");
    cluster.ok("compact");
    prometheus.wait_until_clear();
    wait_until("etcd's alert does not clear", || !is_low());
}
