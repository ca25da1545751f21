//! Alerts about corrupt or inconsistent data.

use super::alert;
use crate::support::prometheus::Prometheus;
use crate::support::{Kind, TestCluster};

#[test]
#[ignore = "needs Prometheus"]
fn a_corrupt_log_fires_alerts() {
    let cluster = TestCluster::local(3);
    let prometheus = Prometheus::attach(&cluster);
    cluster.ok("bench --clients 4 --duration 1s --warm-up 0s");
    let victim = cluster.follower();
    // No peer can repair the log while the node is isolated.
    cluster.ok(&format!("chaos isolate {victim}"));
    cluster.ok(&format!("chaos corrupt {victim}"));
    cluster.ok("chaos heal 2");
    prometheus.wait_for_alerts(&[alert::Corruption, alert::RepairStuck]);
    cluster.ok("chaos heal");
    cluster.ok("cluster wait");
    // The corruption alert keeps firing until an operator restarts the node.
    cluster.ok(&format!("node restart {victim}"));
    prometheus.wait_until_clear();
}

#[test]
#[ignore = "needs Prometheus"]
fn a_deleted_snapshot_fires_an_alert() {
    let cluster = TestCluster::local(3);
    let prometheus = Prometheus::attach(&cluster);
    let victim = cluster.follower();
    cluster.ok(&format!("snapshot now --node {victim}"));
    let log = cluster.json(&["log", "inspect", &victim.to_string()]);
    let directory = std::path::Path::new(log["directory"].as_str().unwrap());
    std::fs::remove_file(directory.join(log["snapshots"][0]["file"].as_str().unwrap())).unwrap();
    prometheus.wait_for_alerts(&[alert::SnapshotDamaged]);
    cluster.ok(&format!("node restart {victim}"));
    prometheus.wait_until_clear();
}

#[test]
#[ignore = "needs Prometheus"]
fn a_violation_in_a_trial_fires_an_alert() {
    let cluster = TestCluster::local(3);
    let prometheus = Prometheus::attach(&cluster);
    // The follower lags, so its reads are stale.
    cluster.ok("chaos delay 60ms --links leader:follower");
    let line = "verify --reads stale --workloads register --faults none --duration 3s";
    let trial = cluster.run(line);
    assert_eq!(trial.code, 4, "{}{}", trial.out, trial.err);
    cluster.ok("chaos heal");
    prometheus.wait_for_alerts(&[alert::TrialViolation]);
    prometheus.wait_until_clear();
}

#[test]
#[ignore = "needs Prometheus"]
fn a_convicted_liar_fires_an_alert() {
    let cluster = TestCluster::start(Kind::Byzantine, 4);
    let prometheus = Prometheus::attach(&cluster);
    cluster.convict(3);
    prometheus.wait_for_alerts(&[alert::LiarConvicted]);
}
