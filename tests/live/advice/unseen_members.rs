//! "I cannot see it" is not "it is down", and the reverse.

use serde_json::Value;

use super::own_etcd::OwnEtcd;
use super::standalone_hosts::StandaloneHosts;
use super::user::User;
use crate::support::standalone_node::{CLIENT_PORT, new_host};
use crate::support::wait::wait_for;

/// Words of advice that a healthy cluster must never get.
const DRASTIC: [&str; 6] = ["disaster", "recover", "restore", "lost", "are down", "replace"];

/// Waits until the status has this health and these kinds of problems.
fn assert_status(user: &User<'_>, health: &str, kinds: &[&str]) -> Value {
    wait_for(|| {
        let status = user.status();
        let problems = status["problems"].as_array().cloned().unwrap_or_default();
        let is_right =
            status["health"] == health && problems.iter().map(|it| &it["kind"]).eq(kinds);
        if is_right { Ok(status) } else { Err(format!("{}: {problems:#?}", status["health"])) }
    })
}

fn assert_only_unseen(user: &User<'_>) {
    let status = assert_status(user, "degraded", &["unreachable", "unreachable"]);
    assert!(status["leader"].is_u64(), "{status:#}");
    user.insist("put key value");
    assert!(user.ok("cluster status").contains("1 of 3 nodes answering"));
    user.ok("cluster wait --leader");
    let advice = user.finding("cluster", "warn")["advice"].to_string();
    assert!(advice.contains("has a quorum"), "{advice}");
    assert!(!DRASTIC.iter().any(|word| advice.contains(word)), "{advice}");
}

#[test]
fn a_kvraft_behind_a_tunnel_has_its_quorum_until_it_loses_it() {
    let nowhere = format!("{}:{CLIENT_PORT}", new_host());
    let mut hosts = StandaloneHosts::start(3, "", &["--advertise-client", &nowhere]);
    let all = Vec::from_iter((1..=3).map(|node| hosts.endpoint(node))).join(",");
    let status =
        assert_status(&User::new(&hosts.home, &format!("--endpoints {all}")), "ready", &[]);
    let leader = status["leader"].as_u64().unwrap() as usize;
    let follower = leader % 3 + 1;
    let third = follower % 3 + 1;
    assert_only_unseen(&User::new(&hosts.home, &hosts.option(leader)));
    assert_only_unseen(&User::new(&hosts.home, &hosts.option(follower)));

    hosts.stop(third);
    let user = User::new(&hosts.home, &hosts.option(follower));
    assert_status(&user, "degraded", &["node-not-ready", "unreachable"]);

    hosts.stop(leader);
    let user = User::new(&hosts.home, &hosts.option(follower));
    user.finding("cluster", "fail");
    assert_eq!(user.status()["health"], "not-ready");
}

#[test]
#[ignore = "needs etcd"]
fn an_etcd_behind_a_tunnel_has_its_quorum_until_it_loses_it() {
    let mut etcd = OwnEtcd::new("ETCD", 3, "");
    etcd.advertise_first_only();
    etcd.start_all();
    etcd.wait_for_reads();
    assert_only_unseen(&User::new(&etcd.home, &etcd.option(1)));

    etcd.stop(3);
    let user = User::new(&etcd.home, &etcd.option(1));
    assert_status(&user, "degraded", &["node-not-ready", "unreachable"]);

    etcd.stop(2);
    let user = User::new(&etcd.home, &etcd.option(1));
    let check = user.finding("cluster", "fail");
    assert!(check["finding"].to_string().contains("its peers do not reach it"), "{check}");

    etcd.start(2, "");
    etcd.start(3, "");
    let everyone = format!("--endpoints {}", etcd.clients.join(","));
    User::new(&etcd.home, &everyone).finding("cluster", "ok");
}

#[test]
#[ignore = "needs etcd"]
fn at_a_learner_the_doctor_asks_for_a_voter() {
    let etcd = OwnEtcd::ready("ETCD", 1, "");
    let (_learner, address) = etcd.add_learner("");
    let user = User::new(&etcd.home, &format!("--endpoints {address}"));
    let check = user.finding("cluster", "warn");
    assert!(check["advice"].to_string().contains("name a voter"), "{check}");
    assert!(user.run("cluster status").err.contains("name a voter"));
    User::new(&etcd.home, &etcd.option(1)).finding("cluster", "ok");
}

#[test]
#[ignore = "needs etcd"]
fn without_a_login_the_doctor_still_finds_a_lost_quorum() {
    for program in ["ETCD", "NEWEST_ETCD"] {
        let mut etcd = OwnEtcd::ready(program, 2, "");
        let option = etcd.option(1);
        let user = User::new(&etcd.home, &option);
        assert_eq!(user.shell(&format!("echo s3cret | kvctl {option} user add root")).code, 0);
        user.ok("auth enable");
        assert_eq!(user.doctor().0, 0, "{program}");

        // The leader takes a while to notice, but no read succeeds from this moment on.
        etcd.stop(2);
        let (code, checks) = User::new(&etcd.home, &option).doctor();
        assert!(code == 1 && checks[0]["verdict"] == "fail", "{program}: {checks:#?}");
    }
}
