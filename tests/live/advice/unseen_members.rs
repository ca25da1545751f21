//! "I cannot see it" is not "it is down", and the reverse.

use serde_json::Value;

use super::clusters::{external_etcd, start_behind_tunnel};
use super::following::{doctor, finding};
use crate::support::cluster::hosts::free_address;
use crate::support::{Caller, Kind, TestCluster, wait_for};

/// Words of advice that a healthy cluster must never get.
const DRASTIC: [&str; 6] = ["disaster", "recover", "restore", "lost", "are down", "replace"];

/// Waits until the status has this health and these kinds of problems.
fn assert_status(user: &Caller, health: &str, kinds: &[&str]) -> Value {
    wait_for(|| {
        let status = user.status();
        let problems = status["problems"].as_array().cloned().unwrap_or_default();
        let is_right =
            status["health"] == health && problems.iter().map(|it| &it["kind"]).eq(kinds);
        if is_right { Ok(status) } else { Err(format!("{}: {problems:#?}", status["health"])) }
    })
}

fn assert_only_unseen(user: &Caller) {
    let status = assert_status(user, "degraded", &["unreachable", "unreachable"]);
    assert!(status["leader"].is_u64(), "{status:#}");
    user.eventually_ok("put key value");
    assert!(user.ok("cluster status").contains("1 of 3 nodes answering"));
    user.ok("cluster wait --leader");
    let advice = finding(user, "cluster", "warn")["advice"].to_string();
    assert!(advice.contains("has a quorum"), "{advice}");
    assert!(!DRASTIC.iter().any(|word| advice.contains(word)), "{advice}");
}

#[test]
fn a_kvraft_behind_a_tunnel_has_its_quorum_until_it_loses_it() {
    let nowhere = format!("--advertise-client {}", free_address());
    let mut cluster = TestCluster::builder(Kind::Standalone, 3).options(&nowhere).start();
    let status = assert_status(&cluster, "ready", &[]);
    let leader = status["leader"].as_u64().unwrap();
    let follower = leader % 3 + 1;
    let third = follower % 3 + 1;
    assert_only_unseen(&cluster.at(leader));
    assert_only_unseen(&cluster.at(follower));

    cluster.host(third).kill();
    let user = cluster.at(follower);
    assert_status(&user, "degraded", &["node-not-ready", "unreachable"]);

    cluster.host(leader).kill();
    finding(&user, "cluster", "fail");
    assert_eq!(user.status()["health"], "not-ready");
}

#[test]
#[ignore = "needs etcd"]
fn an_etcd_behind_a_tunnel_has_its_quorum_until_it_loses_it() {
    let mut cluster = start_behind_tunnel(external_etcd(3));
    assert_only_unseen(&cluster.at(1));

    cluster.host(3).kill();
    let user = cluster.at(1);
    assert_status(&user, "degraded", &["node-not-ready", "unreachable"]);

    cluster.host(2).kill();
    let check = finding(&user, "cluster", "fail");
    assert!(check["finding"].to_string().contains("its peers do not reach it"), "{check}");

    cluster.host(2).start();
    cluster.host(3).start();
    let everyone = format!("--endpoints {}", cluster.endpoints().join(","));
    finding(&cluster.with_options(&everyone), "cluster", "ok");
}

#[test]
#[ignore = "needs etcd"]
fn at_a_learner_the_doctor_asks_for_a_voter() {
    let cluster = external_etcd(1).start().with_learner();
    let user = cluster.at(2);
    let check = finding(&user, "cluster", "warn");
    assert!(check["advice"].to_string().contains("name a voter"), "{check}");
    assert!(user.run("cluster status").err.contains("name a voter"));
    finding(&cluster.at(1), "cluster", "ok");
}

#[test]
#[ignore = "needs etcd"]
fn without_a_login_the_doctor_still_finds_a_lost_quorum() {
    for etcd in [external_etcd(2).etcd("3.4"), external_etcd(2)] {
        let mut cluster = etcd.start().with_users();
        let program = cluster.host(1).program.clone();
        let user = cluster.at(1);
        assert_eq!(doctor(&user,).0, 0, "{program}");

        // The leader takes a while to notice, but no read succeeds from this moment on.
        cluster.host(2).kill();
        let (code, checks) = doctor(&user);
        assert!(code == 1 && checks[0]["verdict"] == "fail", "{program}: {checks:#?}");
    }
}
