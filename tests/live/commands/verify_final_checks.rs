//! The checks at the end of `kvctl verify` fail on a live cluster that breaks them.

use std::fs;
use std::process::{Child, Command, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use crate::support::wait::wait_until;
use crate::support::{CommandOutput, Home, Kind, TestCluster, decode_output};
use crate::users::user_cluster::UserCluster;

const VERIFY: &str = "verify --faults none --workloads register --rate 50 --duration 2m -o json";

/// Election timeouts with which node 2 always campaigns first.
const TIMEOUTS: &str = "
[node.1]
election_timeout_min_millis = 15000
election_timeout_max_millis = 16000
[node.2]
election_timeout_min_millis = 1500
election_timeout_max_millis = 2000
[node.3]
election_timeout_min_millis = 4000
election_timeout_max_millis = 16000
";

fn ok(home: &Home, line: &str) -> String {
    home.ok(&line.split(' ').collect::<Vec<_>>())
}

fn start(home: &Home) -> Child {
    start_with(home, "")
}

/// Starts a run with further options.
fn start_with(home: &Home, options: &str) -> Child {
    let line = format!("{VERIFY} {options}");
    start_as(home, home.command(&line.split_whitespace().collect::<Vec<_>>()))
}

fn start_as(home: &Home, mut command: Command) -> Child {
    let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    wait_for_progress(home);
    child
}

fn wait_for_progress(home: &Home) {
    let revision = || {
        let status = home.json("cluster status");
        let nodes = status["nodes"].as_array().unwrap().iter();
        let running = nodes.filter(|it| it["state"] == "running");
        running.filter_map(|it| it["report"]["revision"].as_u64()).max().unwrap_or(0)
    };
    let before = revision();
    wait_until("the clients do not write", || revision() > before + 30);
}

fn assert_broken(verify: Child, checks: &[&str]) {
    assert_checks(verify, 4, "no", checks);
}

fn assert_undecided(verify: Child, checks: &[&str]) {
    assert_checks(verify, 5, "unknown", checks);
}

fn assert_checks(verify: Child, code: i32, held: &str, checks: &[&str]) {
    kill(Pid::from_raw(verify.id() as i32), Signal::SIGTERM).unwrap();
    assert_results(&decode_output(verify.wait_with_output().unwrap()), code, held, checks);
}

fn assert_results(ended: &CommandOutput, code: i32, held: &str, checks: &[&str]) {
    assert_eq!(ended.code, code, "{}{}", ended.out, ended.err);
    let all = &serde_json::from_str::<Value>(&ended.out).unwrap()["expectations"];
    for name in checks {
        let is_expected = |it: &Value| it["name"] == *name && it["held"] == held;
        assert!(all.as_array().unwrap().iter().any(is_expected), "{name}: {all:#}");
    }
}

#[test]
#[ignore = "slow"]
fn a_node_that_stays_cut_off() {
    let cluster = TestCluster::local(3);
    let verify = start(&cluster);
    ok(&cluster, "chaos isolate 3");
    ok(&cluster, "put k v --timeout 30s");
    wait_until("node 3 stays ready", || cluster.json("cluster status")["ready"] == false);
    assert_broken(verify, &["recovery", "final reads", "equal replicas"]);
}

#[test]
#[ignore = "slow"]
fn watches_that_fall_behind() {
    let cluster = TestCluster::local(1);
    let endpoint = ok(&cluster, "env --client app -o name");
    ok(&cluster, "chaos client stall-watch app");
    let verify = start_with(&cluster, &format!("--workloads watch --endpoints {endpoint}"));
    assert_broken(verify, &["watches"]);
}

#[test]
#[ignore = "slow"]
fn a_lease_that_outlives_its_clients() {
    let cluster = TestCluster::local(1);
    let verify = start_with(&cluster, "--workloads lease");
    let key = ok(&cluster, "get verify/ --prefix -o name").lines().next().unwrap().to_owned();
    ok(&cluster, "lease grant 10m --id 7");
    ok(&cluster, &format!("put {key}-other value --lease 7"));
    assert_broken(verify, &["leases"]);
}

#[test]
#[ignore = "slow"]
fn a_store_that_acknowledges_no_write() {
    let home = Home::new();
    home.up_with(1, &["quota = \"64KiB\""]);
    // The values that still fit become smaller, until the first put of the run raises the alarm.
    for size in (0..16).rev().map(|bits| 1 << bits) {
        let put = home.run_with(&["put", &size.to_string(), "-"], &vec![b'x'; size]);
        if put.code != 0 {
            wait_until("no alarm is raised", || ok(&home, "alarm list").contains("nospace"));
            ok(&home, "alarm disarm");
        }
    }
    ok(&home, "cluster wait");
    let history = home.path().join("history.jsonl").display().to_string();
    let line =
        format!("verify --faults none --workloads multi-key --duration 2s --history {history}");
    let ended = home.run(&line.split(' ').collect::<Vec<_>>());
    assert_eq!(ended.code, 5, "{}{}", ended.out, ended.err);
    assert!(ended.out.contains("writes was acknowledged") && ended.out.contains("NOSPACE"));
    assert_eq!(home.run(&["check", &history]).code, 5);
}

#[test]
fn a_history_that_cannot_be_written() {
    let cluster = TestCluster::local(1);
    assert_undecided(start_with(&cluster, "--history /dev/full"), &["history"]);
}

#[test]
#[ignore = "slow"]
fn a_cluster_that_is_gone() {
    let it = UserCluster::of(1);
    let command = it.kvctl_as("root", &format!("{VERIFY} --users --workloads kubernetes"));
    let verify = start_as(&it.home, command);
    ok(&it.home, "cluster down");
    let ended = decode_output(verify.wait_with_output().unwrap());
    assert_results(&ended, 5, "unknown", &["healing", "final lists", "users removed"]);
}

#[test]
#[ignore = "slow"]
fn a_partition_from_before_the_run_is_no_violation() {
    let home = Home::new();
    // A node counts as ready for ten heartbeats after the cut, and the run must begin meanwhile.
    let timings = [
        "heartbeat_millis = 1000",
        "election_timeout_min_millis = 5000",
        "election_timeout_max_millis = 6000",
    ];
    home.up_with(3, &timings);
    let follower = home.leader() % 3 + 1;
    ok(&home, &format!("chaos partition {follower}"));
    let out = ok(&home, "verify --faults none --workloads register --duration 2s");
    assert!(out.contains(&format!("node {follower} is not checked")), "{out}");
    assert!(out.contains("held: 2 replicas"), "{out}");
}

#[test]
#[ignore = "slow"]
fn users_with_more_rights_than_the_trial_has_granted() {
    let it = UserCluster::of(1);
    let verify = start_as(&it.home, it.kvctl_as("root", &format!("{VERIFY} --users")));
    for user in it.ok_as("root", "user list -o name").lines() {
        it.ok_as("root", &format!("user grant-role {user} root"));
    }
    // The trial's own grants cannot explain so many requests in a row without a refusal.
    let puts_of_users = || {
        let found = it.ok_as("root", "get verify/users- --prefix -o json");
        let found: Value = serde_json::from_str(&found).unwrap();
        let keys = found["items"].as_array().unwrap().iter();
        let areas = keys.filter(|it| !it["key"].as_str().unwrap().ends_with("mark"));
        areas.map(|it| it["version"].as_u64().unwrap()).sum::<u64>()
    };
    let before = puts_of_users();
    wait_until("the users do not write", || puts_of_users() > before + 50);
    assert_broken(verify, &["rights"]);
}

#[test]
#[ignore = "slow"]
fn voters_that_forget_a_term() {
    let cluster = TestCluster::local(3);
    ok(&cluster, "cluster down");
    let file = cluster.path().join("default/cluster.toml");
    fs::write(&file, fs::read_to_string(&file).unwrap() + TIMEOUTS).unwrap();
    ok(&cluster, "cluster up");
    let logs = [2, 3].map(|node| cluster.path().join(format!("default/nodes/{node}/log")));
    for log in &logs {
        let copied = Command::new("cp").arg("-r").args([log, &log.with_extension("old")]).status();
        assert!(copied.unwrap().success());
    }
    ok(&cluster, "leader transfer 1");
    let verify = start(&cluster);
    ok(&cluster, "node stop 1 2 3 --yes");
    for log in &logs {
        fs::remove_dir_all(log).unwrap();
        fs::rename(log.with_extension("old"), log).unwrap();
    }
    ok(&cluster, "node start 2 3");
    ok(&cluster, "cluster wait");
    wait_for_progress(&cluster);
    assert_broken(verify, &["one leader a term"]);
}

#[test]
#[ignore = "slow"]
fn a_lie_that_no_fault_explains() {
    let cluster = TestCluster::start(Kind::Byzantine, 4);
    ok(&cluster, "chaos liar 3 --equivocate");
    let file = cluster.path().join("default/events.jsonl");
    let events = || fs::read_to_string(&file).unwrap();
    wait_until("the liar is not convicted", || {
        ok(&cluster, "put k v --timeout 30s");
        events().contains("liar-convicted")
    });
    ok(&cluster, "chaos heal");
    ok(&cluster, "cluster down");
    let others: String = events().split_inclusive('\n').filter(|it| !it.contains("wish")).collect();
    fs::write(&file, others).unwrap();
    ok(&cluster, "cluster up");
    assert_broken(start(&cluster), &["evidence"]);
}
