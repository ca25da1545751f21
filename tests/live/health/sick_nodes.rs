//! A sick node gives up its leadership, and the status and its own `/ready` name it.

use super::{assert_health, status};
use crate::support::http::HttpClient;
use crate::support::{Kind, TestCluster, wait_for, wait_until};

fn wait_for_problem(cluster: &TestCluster, kind: &str, node: u64) {
    wait_for(|| {
        let status = status(cluster, "");
        let mut problems = status["problems"].as_array().unwrap().iter();
        let is_named = problems.any(|it| it["kind"] == kind && it["nodes"][0] == node);
        is_named.then_some(()).ok_or(format!("{status:#}"))
    });
}

fn wait_for_readiness(cluster: &TestCluster, node: u64, code: u16) {
    let status = status(cluster, "");
    let http = HttpClient::at(status["nodes"][node as usize - 1]["http"].as_str().unwrap());
    wait_until(&format!("/ready does not answer {code}"), || http.get("/ready").status == code);
}

/// Returns a cluster in which a busy machine causes no election, and a handover takes seconds.
fn cluster() -> TestCluster {
    TestCluster::builder(Kind::Local, 3)
        .setting("timings.election_timeout_min_millis = 1000")
        .setting("timings.election_timeout_max_millis = 2000")
        .start()
}

/// Makes the leader sick until it hands over for `reason`, and returns it.
fn hand_over(cluster: &TestCluster, fault: impl Fn(u64) -> String, reason: &str) -> u64 {
    let sick = cluster.leader();
    cluster.ok(&format!("chaos {}", fault(sick)));
    wait_for(|| {
        cluster.run("put k v");
        let events = cluster.ok("cluster events");
        (cluster.leader() != sick && events.contains(reason)).then_some(sick).ok_or(events)
    })
}

#[test]
#[ignore = "slow"]
fn a_slow_leader_hands_over_and_keeps_serving() {
    let cluster = cluster();
    let sick =
        hand_over(&cluster, |id| format!("delay 200ms --links {id}-all"), "to commit an entry");
    wait_for_problem(&cluster, "slow", sick);
    wait_for_readiness(&cluster, sick, 200);
    cluster.ok(&format!("get k --node {sick} --timeout 30s"));
    cluster.ok("cluster wait");
    cluster.ok("chaos heal");
    assert_health(&cluster, "", "ready", "after the delay");
}

#[test]
fn a_leader_with_a_full_disk_hands_over_and_is_not_ready() {
    let cluster = cluster();
    let sick = hand_over(&cluster, |id| format!("disk full {id}"), "because its disk is full");
    assert_health(&cluster, "", "degraded", "a full disk");
    wait_for_readiness(&cluster, sick, 503);
    assert_ne!(cluster.run(&format!("put k v --node {sick}")).code, 0);
    cluster.ok("chaos heal");
    wait_for_readiness(&cluster, sick, 200);
}

#[test]
#[ignore = "slow"]
fn an_idle_follower_that_cannot_send_is_not_ready() {
    let cluster = cluster();
    let mute = cluster.follower();
    let others = Vec::from_iter((1..=3).filter(|id| *id != mute).map(|id| id.to_string()));
    cluster.ok(&format!("chaos one-way {mute} {}", others.join(",")));
    wait_for_readiness(&cluster, mute, 503);
    wait_for_problem(&cluster, "stalled", mute);
    assert_ne!(cluster.run(&format!("get k --node {mute} --timeout 1s")).code, 0);
    cluster.ok("chaos heal");
    wait_for_readiness(&cluster, mute, 200);
}

/// The first renewal is due after 1.3 s, and the lease counts as lost after 3 s.
#[test]
#[ignore = "slow"]
fn a_lock_is_renewed_through_another_node() {
    let cluster = TestCluster::builder(Kind::Local, 3).steady_leader().start();
    let mute = cluster.follower();
    let mut endpoints = cluster.endpoints();
    endpoints.swap(0, mute as usize - 1);
    let endpoints = endpoints.join(",");
    let locked = cluster.file("locked");
    let work = format!("touch {locked}; sleep 8");
    let holder = cluster.spawn(&[
        "lock",
        "job",
        "--ttl",
        "4s",
        "--endpoints",
        &endpoints,
        "--",
        "sh",
        "-c",
        &work,
    ]);
    wait_until("the lock is not taken", || std::path::Path::new(&locked).exists());
    cluster.ok(&format!("chaos one-way {mute} leader"));
    let ended = holder.wait_for_exit();
    assert_eq!(ended.code, 0, "{}", ended.err);
}
