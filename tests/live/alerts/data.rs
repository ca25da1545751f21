//! Alerts about corrupt or inconsistent data.

use crate::alerts::monitored_cluster::MonitoredCluster;

#[test]
#[ignore = "needs Prometheus"]
fn a_corrupt_log_fires_alerts() {
    let it = MonitoredCluster::of(3);
    it.ok("bench --clients 4 --duration 1s --warm-up 0s");
    let victim = it.follower();
    // No peer can repair the log while the node is isolated.
    it.ok(&format!("chaos isolate {victim}"));
    it.ok(&format!("chaos corrupt {victim}"));
    it.ok("chaos heal 2");
    it.wait_for_alerts(&["Corruption", "RepairStuck"]);
    it.ok("chaos heal");
    it.ok("cluster wait");
    // The corruption alert keeps firing until an operator restarts the node.
    it.ok(&format!("node restart {victim}"));
    it.wait_until_clear();
}

#[test]
#[ignore = "needs Prometheus"]
fn a_deleted_snapshot_fires_an_alert() {
    let it = MonitoredCluster::of(3);
    let victim = it.follower();
    it.ok(&format!("snapshot now --node {victim}"));
    let log = it.home.json(&["log", "inspect", &victim.to_string()]);
    let directory = std::path::Path::new(log["directory"].as_str().unwrap());
    std::fs::remove_file(directory.join(log["snapshots"][0]["file"].as_str().unwrap())).unwrap();
    it.wait_for_alerts(&["SnapshotDamaged"]);
    it.ok(&format!("node restart {victim}"));
    it.wait_until_clear();
}

#[test]
#[ignore = "needs Prometheus"]
fn a_violation_in_a_trial_fires_an_alert() {
    let it = MonitoredCluster::of(3);
    // The follower lags, so its reads are stale.
    it.home.ok("chaos delay 60ms --links leader:follower");
    let line = "verify --reads stale --workloads register --faults none --duration 3s";
    let trial = it.home.run(&Vec::from_iter(line.split(' ')));
    assert_eq!(trial.code, 4, "{}{}", trial.out, trial.err);
    it.home.ok("chaos heal");
    it.wait_for_alerts(&["TrialViolation"]);
    it.wait_until_clear();
}

#[test]
#[ignore = "needs Prometheus"]
fn a_convicted_liar_fires_an_alert() {
    let it = MonitoredCluster::cluster(
        crate::support::kvctl_home::TestCluster::start(Kind::Byzantine, 4),
        4,
    );
    it.home.convict(3);
    it.wait_for_alerts(&["LiarConvicted"]);
}
