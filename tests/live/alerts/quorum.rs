//! Alerts about leaders and quorums.

use crate::alerts::monitored_cluster::MonitoredCluster;
use crate::support::Home;
use crate::support::wait::wait_until;

#[test]
#[ignore = "needs Prometheus"]
fn losing_members_one_by_one_fires_quorum_alerts() {
    let it = MonitoredCluster::of(3);
    let first = it.follower();
    it.ok(&format!("chaos kill {first}"));
    it.wait_for_alerts(&["MemberDown", "QuorumAtRisk"]);
    let second = (1..=3).find(|id| *id != first && *id != it.leader()).unwrap();
    let _load = it.load(4);
    it.ok(&format!("chaos kill {second} --yes"));
    it.wait_for_alerts(&["QuorumLost", "NoLeader", "RequestErrors"]);
    it.ok("chaos heal");
    it.wait_until_clear();
}

#[test]
#[ignore = "needs Prometheus"]
fn repeated_elections_fire_an_alert() {
    // The alert counts the elections within a short window.
    let home = Home::with_default_timings();
    home.ok("cluster up -n 3");
    let it = MonitoredCluster::cluster(home, 3);
    // Pause each leader until another one is elected.
    for _ in 0..8 {
        let leader = it.leader();
        it.ok(&format!("chaos pause {leader}"));
        wait_until("no other node leads", || {
            let status = it.home.json("cluster status");
            status["leader"].as_u64().is_some_and(|id| id != leader)
        });
        it.ok("chaos heal");
    }
    it.wait_for_alerts(&["TooManyElections"]);
    it.wait_until_clear();
}
