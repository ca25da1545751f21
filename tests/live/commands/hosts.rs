//! Recoveries, restores and removals of standalone nodes, in the orders that operators use.

use std::io::{ErrorKind, Read};
use std::net::TcpStream;

use crate::support::http::{HttpClient, HttpResponse};
use crate::support::{Caller, CommandOutput, Kind, TestCluster, wait_until};

/// Starts three hosts on which `k` is `old`, and saves a backup of them.
fn cluster_with_backup() -> TestCluster {
    let cluster = TestCluster::start(Kind::Standalone, 3);
    cluster.eventually_ok("put k old");
    wait_for_value(&cluster, &[1, 2, 3], "old");
    cluster.at(1).ok(&["snapshot", "save", &cluster.file("backup.snap")]);
    cluster
}

fn start(cluster: &mut TestCluster, hosts: &[u64]) {
    hosts.iter().for_each(|host| cluster.host(*host).start());
}

fn stop(cluster: &mut TestCluster, hosts: &[u64]) {
    hosts.iter().for_each(|host| cluster.host(*host).kill());
}

fn wipe(cluster: &mut TestCluster, hosts: &[u64]) {
    stop(cluster, hosts);
    hosts.iter().for_each(|host| std::fs::remove_dir_all(cluster.node_directory(*host)).unwrap());
}

/// Stops host 1, after which the others acknowledge that `k` is `new`.
fn leave_behind(cluster: &mut TestCluster) {
    cluster.host(1).kill();
    cluster.at(2).eventually_ok("put k new");
}

fn readiness(cluster: &TestCluster, host: u64) -> Option<HttpResponse> {
    HttpClient::at(&cluster.hosts[host as usize - 1].http).send("GET", "/ready", "").ok()
}

fn wait_for_reason(cluster: &TestCluster, host: u64, reason: &str) {
    wait_until(reason, || readiness(cluster, host).is_some_and(|it| it.body.contains(reason)));
}

/// Waits until the hosts are ready voters, and `k` has `value` on each.
fn wait_for_value(cluster: &TestCluster, hosts: &[u64], value: &str) {
    for &host in hosts {
        wait_until("not ready", || readiness(cluster, host).is_some_and(|it| it.status == 200));
        wait_until(value, || cluster.at(host).run("get k").out.trim() == value);
    }
}

/// Returns a caller for commands that work on files.
fn offline(cluster: &TestCluster) -> Caller {
    cluster.without_variable("KVRAFT_ENDPOINTS").in_directory(cluster.path())
}

fn recover(cluster: &TestCluster, host: u64, options: &str) -> CommandOutput {
    let data = cluster.node_directory(host);
    offline(cluster).run(&format!("cluster recover --yes --data {} {options}", data.display()))
}

fn restore(cluster: &TestCluster, host: u64, options: &str) -> CommandOutput {
    let host = &cluster.hosts[host as usize - 1];
    let target = format!("--data {} --host {}", host.data.display(), host.peer);
    offline(cluster).run(&format!("snapshot restore backup.snap {target} {options}"))
}

#[track_caller]
fn assert_says(output: CommandOutput, code: i32, text: &str) {
    assert!(output.code == code && output.err.contains(text), "{}{}", output.out, output.err);
}

#[test]
fn a_recovery_replaces_a_serving_majority_only_with_force() {
    let mut cluster = cluster_with_backup();
    leave_behind(&mut cluster);
    assert_says(recover(&cluster, 1, "--dry-run"), 1, "--force");
    assert_says(recover(&cluster, 1, ""), 1, "nothing was changed");
    stop(&mut cluster, &[3]);
    assert_says(recover(&cluster, 1, ""), 1, "quorum");
    start(&mut cluster, &[3]);
    wait_for_value(&cluster, &[2, 3], "new");
    let forced = recover(&cluster, 1, "--force");
    assert!(forced.out.contains("(0 of 3)"), "no node is missing: {}", forced.out);
    assert_says(forced, 0, "will set it aside");
    start(&mut cluster, &[1]);
    wait_for_value(&cluster, &[1, 2, 3], "old");
}

#[test]
fn a_recovery_does_not_replace_the_newer_log_of_another_survivor() {
    let mut cluster = TestCluster::start(Kind::Standalone, 5);
    cluster.at(4).eventually_ok("put k old");
    stop(&mut cluster, &[4, 5]);
    cluster.at(1).eventually_ok("put k new");
    // Two of five hosts are no majority.
    stop(&mut cluster, &[2, 3]);
    let hint = format!("run this command on {}", cluster.host(1).peer);
    wait_until("no refusal names the newer log", || {
        recover(&cluster, 4, "--dry-run").err.contains(&hint)
    });
    assert_eq!(recover(&cluster, 4, "--dry-run --force").code, 0);
}

#[test]
fn a_recovered_host_joins_a_majority_that_has_returned() {
    let mut cluster = cluster_with_backup();
    leave_behind(&mut cluster);
    stop(&mut cluster, &[2, 3]);
    assert_says(recover(&cluster, 1, ""), 0, "no answer from");
    start(&mut cluster, &[2, 3]);
    wait_for_value(&cluster, &[2, 3], "new");
    // The operator has taken the others for lost, and no longer lists them.
    let host = cluster.host(1);
    let all_peers = std::mem::replace(&mut host.peers, host.peer.clone());
    host.start();
    wait_until("the recovered log is set aside", || !host.data.join("log").exists());
    host.peers = all_peers;
    host.start();
    wait_for_value(&cluster, &[1, 2, 3], "new");
}

#[test]
fn hosts_that_restore_one_backup_at_different_times_form_one_cluster_at_a_higher_revision() {
    let mut cluster = cluster_with_backup();
    let put = |cluster: &TestCluster| cluster.json("put k lost")["revision"].as_u64().unwrap();
    let lost = put(&cluster);
    wipe(&mut cluster, &[1, 2, 3]);
    (1..=3).for_each(|host| assert_says(restore(&cluster, host, ""), 0, "jumps ahead"));
    start(&mut cluster, &[1, 2, 3]);
    wait_for_value(&cluster, &[1, 2, 3], "old");
    assert!(put(&cluster) > lost);
}

#[test]
fn a_restore_replaces_a_serving_majority_only_with_force() {
    let mut cluster = cluster_with_backup();
    cluster.at(1).eventually_ok("put k new");
    // The restored node gets the id 1, which the others know from another host.
    wipe(&mut cluster, &[3]);
    assert_says(restore(&cluster, 3, ""), 1, "still has the data");
    assert_says(restore(&cluster, 3, "--force"), 0, "will set it aside");
    start(&mut cluster, &[3]);
    wait_for_value(&cluster, &[1, 2, 3], "old");
}

#[test]
fn a_restored_host_keeps_waiting_for_a_cluster_that_it_has_seen() {
    let mut cluster = cluster_with_backup();
    leave_behind(&mut cluster);
    wipe(&mut cluster, &[1]);
    stop(&mut cluster, &[2, 3]);
    assert_says(restore(&cluster, 1, ""), 0, "no answer from");
    start(&mut cluster, &[2, 3, 1]);
    wait_for_reason(&cluster, 1, "still has the data");
    stop(&mut cluster, &[1, 2, 3]);
    start(&mut cluster, &[1]);
    wait_for_reason(&cluster, 1, "before falling silent");
    wipe(&mut cluster, &[2, 3]);
    start(&mut cluster, &[2, 3]);
    wait_for_value(&cluster, &[1, 2, 3], "old");
}

#[test]
fn the_same_restore_again_is_refused_or_takes_effect() {
    let mut cluster = cluster_with_backup();
    wipe(&mut cluster, &[1, 2, 3]);
    assert_eq!(restore(&cluster, 1, "").code, 0);
    start(&mut cluster, &[1, 2, 3]);
    wait_for_value(&cluster, &[1, 2, 3], "old");
    leave_behind(&mut cluster);
    wipe(&mut cluster, &[1]);
    assert_says(restore(&cluster, 1, ""), 1, "would be discarded");
    stop(&mut cluster, &[2, 3]);
    assert_eq!(restore(&cluster, 1, "").code, 0);
    start(&mut cluster, &[2, 3, 1]);
    wait_for_reason(&cluster, 1, "began with the same backup");
    wait_for_value(&cluster, &[2, 3], "new");
    wipe(&mut cluster, &[1]);
    assert_eq!(restore(&cluster, 1, "--force").code, 0);
    start(&mut cluster, &[1]);
    wait_for_value(&cluster, &[1, 2, 3], "old");
}

#[test]
fn a_removed_host_ends_its_watches_and_takes_no_connections() {
    let mut cluster = cluster_with_backup();
    let address = cluster.endpoint(3);
    let request = r#"{"create_request":{"key":"aw=="}}"#;
    let mut watch = HttpClient::at(&address).open("POST", "/v3/watch", request).unwrap();
    assert_eq!(watch.status, 200);
    cluster.at(3).ok(&format!("member retain {},{}", cluster.hosts[0].peer, cluster.hosts[1].peer));
    wait_for_reason(&cluster, 3, "joins again at its next start");
    assert!(TcpStream::connect(&address).is_err());
    let end = watch.body.read_to_end(&mut Vec::new());
    assert!(!end.is_err_and(|error| error.kind() == ErrorKind::TimedOut), "the watch goes on");
    cluster.at(1).eventually_ok("put k new");
    stop(&mut cluster, &[3]);
    start(&mut cluster, &[3]);
    wait_for_value(&cluster, &[3], "new");
}

#[test]
fn a_surviving_host_gives_a_backup_even_after_a_restart() {
    let mut cluster = cluster_with_backup();
    cluster.at(1).eventually_ok("put k new");
    // A follower may pass the leader's answer on before it has applied the write itself.
    wait_until("host 1 lacks the value", || cluster.at(1).run("get k --stale").out == "new\n");
    stop(&mut cluster, &[2, 3]);
    let survivor = cluster.at(1).in_directory(cluster.path());
    assert_says(survivor.run("snapshot save live.snap --stale"), 0, "possibly behind");
    cluster.host(1).start();
    wait_for_reason(&cluster, 1, "no leader");
    assert_says(survivor.run("snapshot save logged.snap --stale"), 1, "--data");
    let save = format!("snapshot save logged.snap --data {}", cluster.node_directory(1).display());
    let caller = offline(&cluster);
    assert_says(caller.run(&save), 0, "behind");
    for name in ["live", "logged"] {
        caller.ok(&format!("snapshot restore {name}.snap --name {name} -n 1"));
        assert_eq!(caller.ok(&["get", "k", "--name", name]), "new\n");
    }
}
