//! Each test triggers alerts with a real fault on a running cluster, and checks that they clear
//! after the repair. Prometheus uses windows of seconds instead of minutes here.

mod access;
mod certificates;
mod clients;
mod data;
mod disks;
mod members;
mod quorum;
mod replication;
mod rolled_back;

use crate::support::{Background, TestCluster};

/// Starts clients that put keys.
fn start_load(cluster: &TestCluster, clients: u32) -> Background {
    cluster.spawn(&format!("bench --clients {clients} --duration 10m --timeout 1s"))
}

/// Declares the names of the alerts. The compiler refuses a name that no test uses.
macro_rules! alerts {
    ($($name:ident)*) => {
        #[deny(dead_code)]
        #[expect(non_upper_case_globals, reason = "the names are those of Prometheus")]
        pub mod alert {
            $(pub const $name: &str = stringify!($name);)*
        }
        const TESTED: &[&str] = &[$(stringify!($name)),*];
    };
}

alerts! {
    AccessRefused AuditRecordsLost CertificateExpiring CertificateFilesUnusable Corruption
    CrashLooping DiesOften DiskFull FaultLeftInForce FileDescriptors FollowerFarBehind HostsDisagree
    LaggingFollower LiarConvicted MalformedPeer ManyRequestsPending MemberDown MemberWithoutLeader
    NoLeader NotReady PeerDisconnected QuorumAtRisk QuorumLost QuotaExhausted QuotaNearlyUsed
    RepairStuck ReplicaDisagreement RequestErrors SlowCommit SlowFsync SnapshotDamaged
    SnapshotFailing SupervisorDown TooManyElections TrialViolation TwoLeaders
}

#[test]
fn every_alert_has_a_test() {
    let alerts = include_str!("../../../ops/prometheus/alerts.yml");
    for name in alerts.lines().filter_map(|line| line.trim().strip_prefix("- alert: Kvraft")) {
        assert!(TESTED.contains(&name), "no test makes {name} fire");
    }
}
