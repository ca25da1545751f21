//! Alerts about certificates.

use crate::alerts::monitored_cluster::MonitoredCluster;
use crate::support::Home;

#[test]
#[ignore = "needs Prometheus"]
fn a_short_lived_certificate_and_a_damaged_key_fire_alerts_until_a_rotation() {
    let home = Home::new();
    home.ok("cluster up -n 1 --tls");
    let it = MonitoredCluster::cluster(home, 1);
    it.ok("certs rotate node-1 --valid 2d");
    it.wait_for_alerts(&["CertificateExpiring"]);
    std::fs::write(it.home.path().join("default/tls/node-1/tls.key"), "").unwrap();
    it.wait_for_alerts(&["CertificateFilesUnusable"]);
    it.ok("certs rotate");
    it.wait_until_clear();
}
