//! The doctor's findings about this machine. Each appears, and its advice makes it go away.

use super::clusters::with_only;
use super::following::{finding, follow_check};
use crate::support::background::kill_process;
use crate::support::{Home, Kind, TestCluster};

#[test]
fn a_cluster_without_its_nodes() {
    let home = Home::new();
    let user = home.with_options("--name mine");
    user.ok("cluster up -n 3");
    for (steps, verdict) in [
        (["node stop 1", "node pause 2"], "fail"),
        (["chaos isolate 1", "node stop 2"], "fail"),
        (["node stop 3", "cluster wait"], "warn"),
    ] {
        steps.into_iter().for_each(|step| drop(user.ok(step)));
        follow_check(&user, &finding(&user, "cluster", verdict));
        finding(&user, "cluster", "ok");
        user.eventually_ok("put key value");
    }
}

#[test]
fn leftovers_and_certificates() {
    let home = Home::new();
    let user = home.with_options("--name mine");
    user.ok("cluster up -n 1 --tls");
    user.ok("certs rotate --valid 2d");
    follow_check(&user, &finding(&user, "certificates", "warn"));
    finding(&user, "certificates", "ok");
    user.eventually_ok("put key value");

    kill_process(&user.status()["supervisor_pid"]);
    follow_check(&home, &finding(&home, "leftovers", "warn"));
    finding(&home, "leftovers", "ok");
}

#[test]
#[ignore = "slow"]
fn a_host_whose_node_is_stopped_or_has_no_leader() {
    let mut cluster = TestCluster::start(Kind::Standalone, 3);
    let user = with_only(&cluster, "").with_variable("KVRAFT_DATA", cluster.node_directory(1));
    cluster.host(2).kill();
    cluster.host(3).kill();
    assert!(finding(&user, "node", "fail")["finding"].to_string().contains("is not ready"));
    cluster.host(1).kill();
    assert!(finding(&user, "node", "fail")["finding"].to_string().contains("none answers"));
    cluster.host(1).start();
    cluster.host(2).start();
    finding(&user, "node", "ok");

    let status = cluster.at(1).status();
    let pid = &status["nodes"][0]["pid"];
    let limit = |files: &str| user.shell(&format!("prlimit --pid {pid} --nofile={files}:")).code;
    assert_eq!(limit(&format!("$(($(ls /proc/{pid}/fd | wc -l) + 4))")), 0);
    finding(&user, "open-files", "warn");
    assert_eq!(limit("1000"), 0);
    finding(&user, "open-files", "ok");
}
