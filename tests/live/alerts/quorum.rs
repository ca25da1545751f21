//! Alerts about leaders and quorums.

use super::alert;
use super::start_load;
use crate::support::prometheus::Prometheus;
use crate::support::{Kind, TestCluster, wait_until};

#[test]
#[ignore = "needs Prometheus"]
fn losing_members_one_by_one_fires_quorum_alerts() {
    let cluster = TestCluster::local(3);
    let prometheus = Prometheus::attach(&cluster);
    let first = cluster.follower();
    cluster.ok(&format!("chaos kill {first}"));
    prometheus.wait_for_alerts(&[alert::MemberDown, alert::QuorumAtRisk]);
    let second = (1..=3).find(|id| *id != first && *id != cluster.leader()).unwrap();
    let _load = start_load(&cluster, 4);
    cluster.ok(&format!("chaos kill {second} --yes"));
    prometheus.wait_for_alerts(&[
        alert::NotReady,
        alert::QuorumLost,
        alert::NoLeader,
        alert::RequestErrors,
    ]);
    cluster.ok("chaos heal");
    prometheus.wait_until_clear();
}

#[test]
#[ignore = "needs Prometheus"]
fn repeated_elections_fire_an_alert() {
    // The alert counts the elections within a short window.
    let cluster = TestCluster::builder(Kind::Local, 3).default_timings().start();
    let prometheus = Prometheus::attach(&cluster);
    // Pause each leader until another one is elected.
    for _ in 0..8 {
        let leader = cluster.leader();
        cluster.ok(&format!("chaos pause {leader}"));
        wait_until("no other node leads", || cluster.leader() != leader);
        cluster.ok("chaos heal");
    }
    prometheus.wait_for_alerts(&[alert::TooManyElections]);
    prometheus.wait_until_clear();
}
