//! Alerts about certificates.

use super::alert;
use crate::support::prometheus::Prometheus;
use crate::support::{Kind, TestCluster};

#[test]
#[ignore = "needs Prometheus"]
fn a_short_lived_certificate_and_a_damaged_key_fire_alerts_until_a_rotation() {
    let cluster = TestCluster::start(Kind::Tls, 1);
    let prometheus = Prometheus::attach(&cluster);
    cluster.ok("certs rotate node-1 --valid 2d");
    prometheus.wait_for_alerts(&[alert::CertificateExpiring]);
    std::fs::write(cluster.path().join("default/tls/node-1/tls.key"), "").unwrap();
    prometheus.wait_for_alerts(&[alert::CertificateFilesUnusable]);
    cluster.ok("certs rotate");
    prometheus.wait_until_clear();
}
