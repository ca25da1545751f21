//! Alerts about users and the audit log.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::alerts::monitored_cluster::MonitoredCluster;

/// Ends the client's loop when the test's thread stops waiting, even by a panic.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
#[ignore = "needs Prometheus"]
fn wrong_passwords_and_an_unwritable_audit_log_fire_alerts() {
    let it = MonitoredCluster::of(1);
    let audit = it.home.path().join("default/nodes/1/audit");
    std::fs::write(&audit, "a file instead of the directory").unwrap();
    it.ok("user add root --no-password");
    it.ok("auth enable");
    let (is_over, home) = (AtomicBool::new(false), &it.home);
    std::thread::scope(|scope| {
        let _stop = StopOnDrop(&is_over);
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                assert_eq!(home.run("get k --user root:wrong").code, 1);
            }
        });
        it.wait_for_alerts(&["AccessRefused", "AuditRecordsLost"]);
    });
    std::fs::remove_file(audit).unwrap();
    it.wait_until_clear();
}
