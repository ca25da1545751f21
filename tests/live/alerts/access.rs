//! Alerts about users and the audit log.

use super::alert;
use crate::support::prometheus::Prometheus;
use crate::support::{TestCluster, node_limit};

#[test]
#[ignore = "needs Prometheus"]
fn wrong_passwords_and_an_unwritable_audit_log_fire_alerts() {
    // The alert needs more than one refusal per second.
    node_limit::reserve_a_core();
    let cluster = TestCluster::local(1);
    let prometheus = Prometheus::attach(&cluster);
    let audit = cluster.node_directory(1).join("audit");
    std::fs::write(&audit, "a file instead of the directory").unwrap();
    cluster.ok("user add root --no-password");
    cluster.ok("auth enable");
    let waiting = std::thread::spawn(move || {
        prometheus.wait_for_alerts(&[alert::AccessRefused, alert::AuditRecordsLost]);
        prometheus
    });
    let guesser = cluster.with_variable("KVRAFT_USER", "root:wrong");
    while !waiting.is_finished() {
        guesser.fails(1, "get k", "authentication failed");
    }
    let prometheus = waiting.join().unwrap();
    std::fs::remove_file(audit).unwrap();
    prometheus.wait_until_clear();
}
