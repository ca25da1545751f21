//! The doctor's findings about this machine. Each appears, and its advice makes it go away.

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::standalone_hosts::StandaloneHosts;
use super::user::User;
use crate::support::Home;

/// Checks that the shell code `cause` provokes a finding, and that its commands, or else the step
/// `by_hand`, clear it in the same shell.
fn provoke_and_clear(cause: &str, name: &str, verdict: &str, by_hand: &str) {
    let home = Home::new();
    let check = User::new(&home, "").with_profile(cause).finding(name, verdict);
    let commands = check["commands"].as_array().unwrap().iter().filter_map(|it| it.as_str());
    let cure = Vec::from_iter(commands).join("\n") + by_hand;
    User::new(&home, "").with_profile(&format!("{cause}\n{cure}")).finding(name, "ok");
}

#[test]
fn settings_of_the_shell() {
    provoke_and_clear("ulimit -S -n 200", "open-files", "warn", "");
    provoke_and_clear(
        "touch file; export KVRAFT_HOME=$PWD/file",
        "home",
        "fail",
        "KVRAFT_HOME=$PWD",
    );
    let alone = "cp $(type -P kvctl) . 2>/dev/null; programs=${PATH%%:*}; PATH=$PWD:/bin:/usr/bin";
    provoke_and_clear(alone, "programs", "fail", "export KVRAFT_BIN_DIR=$programs");

    // A kernel without Landlock has its own warning.
    let home = Home::new();
    let sandbox = |profile: &str| {
        let (_, checks) = User::new(&home, "").with_profile(profile).doctor();
        checks.into_iter().find(|check| check["name"] == "sandbox").unwrap()
    };
    let off = sandbox("export KVRAFT_SANDBOX=off");
    assert_eq!(off["verdict"], "warn");
    let cure = off["commands"][0].as_str().unwrap();
    assert_eq!(sandbox(&format!("export KVRAFT_SANDBOX=off; {cure}")), sandbox(""));
}

#[test]
#[ignore = "needs namespaces"]
fn a_small_disk_in_memory() {
    let home = Home::new();
    let user = User::new(&home, "");
    let findings = |mounts: &str| {
        let script = format!("{mounts} && KVRAFT_HOME=$PWD/disk kvctl doctor -o name");
        user.shell(&format!("mkdir -p disk; unshare --map-root-user --mount sh -c '{script}'")).out
    };
    let small = findings("mount -t tmpfs -o size=100m none disk");
    assert!(small.contains("disk\n") && small.contains("fsync\n"), "{small}");
    let large = findings("mount -t tmpfs -o size=2g none disk");
    assert!(!large.contains("disk\n") && large.contains("fsync\n"), "{large}");
}

#[test]
fn a_cluster_without_its_nodes() {
    let home = Home::new();
    let user = User::new(&home, "--name mine");
    user.ok("cluster up -n 3");
    for (steps, verdict) in [
        (["node stop 1", "node pause 2"], "fail"),
        (["chaos isolate 1", "node stop 2"], "fail"),
        (["node stop 3", "cluster wait"], "warn"),
    ] {
        steps.iter().for_each(|step| drop(user.ok(step)));
        user.follow_check(&user.finding("cluster", verdict));
        user.finding("cluster", "ok");
        user.insist("put key value");
    }
}

#[test]
fn leftovers_and_certificates() {
    let home = Home::new();
    let user = User::new(&home, "--name mine");
    user.ok("cluster up -n 1 --tls");
    user.ok("certs rotate --valid 2d");
    user.follow_check(&user.finding("certificates", "warn"));
    user.finding("certificates", "ok");
    user.insist("put key value");

    let supervisor = user.status()["supervisor_pid"].as_i64().unwrap();
    kill(Pid::from_raw(supervisor as i32), Signal::SIGKILL).unwrap();
    let other = User::new(&home, "");
    other.follow_check(&other.finding("leftovers", "warn"));
    other.finding("leftovers", "ok");
}

#[test]
#[ignore = "slow"]
fn a_host_whose_node_is_stopped_or_has_no_leader() {
    let mut hosts = StandaloneHosts::start(3, "", &[]);
    let profile = format!("export KVRAFT_DATA=$PWD/{}", hosts.names[0]);
    let verdict = |hosts: &StandaloneHosts, verdict| {
        User::new(&hosts.home, "").with_profile(&profile).finding("node", verdict)
    };
    hosts.stop(2);
    hosts.stop(3);
    assert!(verdict(&hosts, "fail")["finding"].to_string().contains("is not ready"));
    hosts.stop(1);
    assert!(verdict(&hosts, "fail")["finding"].to_string().contains("none answers"));
    hosts.restart(1, "");
    hosts.restart(2, "");
    verdict(&hosts, "ok");

    let user = User::new(&hosts.home, "").with_profile(&profile);
    let status = User::new(&hosts.home, &hosts.option(1)).status();
    let pid = &status["nodes"][0]["pid"];
    let limit = |files: &str| user.shell(&format!("prlimit --pid {pid} --nofile={files}:")).code;
    assert_eq!(limit(&format!("$(($(ls /proc/{pid}/fd | wc -l) + 4))")), 0);
    user.finding("open-files", "warn");
    assert_eq!(limit("1000"), 0);
    user.finding("open-files", "ok");
}
