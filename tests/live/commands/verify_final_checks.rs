//! The checks at the end of `kvctl verify` fail on a live cluster that breaks them.

use std::fs;
use std::time::Duration;

use kvraft_chaos::{Fault, FaultId, FaultSpec, Injection, NodeSelector};
use kvraft_control::{ClusterStatus, NodeClient};
use nix::sys::signal::Signal;
use serde_json::Value;

use crate::support::{Background, Caller, CommandOutput, Kind, TestCluster, block_on, wait_until};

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

/// Starts a run with further options.
fn start(caller: &Caller, options: &str) -> Background {
    let verify = caller.spawn(&format!("{VERIFY} {options}"));
    wait_for_progress(caller);
    verify
}

fn wait_for_progress(caller: &Caller) {
    let revision = || {
        let status = caller.json("cluster status");
        let nodes = status["nodes"].as_array().unwrap().iter();
        let running = nodes.filter(|it| it["state"] == "running");
        running.filter_map(|it| it["report"]["revision"].as_u64()).max().unwrap_or(0)
    };
    let before = revision();
    wait_until("the clients do not write", || revision() > before + 30);
}

fn assert_broken(verify: Background, checks: &[&str]) {
    verify.signal(Signal::SIGTERM);
    assert_results(&verify.wait_for_exit(), 4, "no", checks);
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
fn a_node_that_stays_cut_off_without_a_known_fault() {
    let cluster = TestCluster::local(3);
    let verify = start(&cluster, "");
    // Only the nodes learn of this fault, as if their network had failed.
    let status: ClusterStatus = serde_json::from_value(cluster.json("cluster status")).unwrap();
    let node = &status.nodes[2];
    let spec = FaultSpec::Isolate { nodes: vec![NodeSelector::Node(node.node)] };
    let injection = Injection::new(spec, "");
    let fault = injection.start(FaultId(1), &status.view(), status.fault_model(), 0).unwrap();
    block_on(async {
        for node in &status.nodes {
            let table = Fault::table(1_000, std::slice::from_ref(&fault), node.node).to_json();
            let client = NodeClient::connect(node.node, &node.control).await.unwrap();
            client.set_faults(&table, Duration::from_secs(30)).await.unwrap();
        }
    });
    cluster.ok("put k v --timeout 30s");
    wait_until("node 3 stays ready", || {
        let status = cluster.json("cluster status");
        status["ready"] == false && status["nodes"][2]["report"]["ready"] == false
    });
    assert_broken(verify, &["recovery", "final reads", "equal replicas"]);
}

#[test]
#[ignore = "slow"]
fn watches_that_fall_behind() {
    let cluster = TestCluster::local(1);
    let endpoint = cluster.ok("env --client app -o name");
    cluster.ok("chaos client stall-watch app");
    let verify = start(&cluster, &format!("--workloads watch --endpoints {endpoint}"));
    assert_broken(verify, &["watches"]);
}

#[test]
#[ignore = "slow"]
fn a_lease_that_outlives_its_clients() {
    let cluster = TestCluster::local(1);
    let verify = start(&cluster, "--workloads lease");
    let key = cluster.ok("get verify/ --prefix -o name").lines().next().unwrap().to_owned();
    cluster.ok("lease grant 10m --id 7");
    cluster.ok(&format!("put {key}-other value --lease 7"));
    assert_broken(verify, &["leases"]);
}

#[test]
#[ignore = "slow"]
fn a_store_that_acknowledges_no_write() {
    let cluster = TestCluster::local(1).with_users();
    let root = cluster.as_user("root");
    root.ok("role add reader");
    root.ok("role grant-permission reader read verify/ --prefix");
    root.ok("user grant-role alice reader");
    let history = cluster.file("history.jsonl");
    let line =
        format!("verify --faults none --workloads multi-key --duration 2s --history {history}");
    let ended = cluster.as_user("alice").run(&line);
    assert_eq!(ended.code, 5, "{}{}", ended.out, ended.err);
    assert!(ended.out.contains("writes was acknowledged") && ended.out.contains("denied"));
    assert_eq!(cluster.run(&["check", &history]).code, 5);
}

#[test]
fn a_history_that_cannot_be_written() {
    let cluster = TestCluster::local(1);
    let ended = cluster.run(&format!("{VERIFY} --history /dev/full"));
    assert_results(&ended, 5, "unknown", &["history"]);
}

#[test]
#[ignore = "slow"]
fn a_cluster_that_is_gone() {
    let cluster = TestCluster::local(1).with_users();
    let verify = start(&cluster.as_user("root"), "--users --workloads kubernetes");
    cluster.ok("cluster down");
    let ended = verify.wait_for_exit();
    assert_results(&ended, 5, "unknown", &["healing", "final lists", "users removed"]);
}

#[test]
#[ignore = "slow"]
fn users_with_more_rights_than_the_trial_has_granted() {
    let cluster = TestCluster::local(1).with_users();
    let root = cluster.as_user("root");
    let verify = start(&root, "--users");
    for user in root.ok("user list -o name").lines() {
        root.ok(&format!("user grant-role {user} root"));
    }
    // The trial's own grants cannot explain so many requests in a row without a refusal.
    let puts_of_users = || {
        let found = root.json("get verify/users- --prefix");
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
    cluster.ok("cluster down");
    cluster.edit_settings(TIMEOUTS);
    // Without syncs, the supervisor notes no progress, so it does not notice the older logs.
    cluster.ok("config set durability=none");
    cluster.ok("cluster up");
    let logs = [2, 3].map(|node| cluster.node_directory(node).join("log"));
    for log in &logs {
        let copied = cluster.tool("cp", "-r").args([log, &log.with_extension("old")]).status();
        assert!(copied.unwrap().success());
    }
    cluster.ok("leader transfer 1");
    let verify = start(&cluster, "");
    cluster.ok("node stop 1 2 3 --yes");
    for log in &logs {
        fs::remove_dir_all(log).unwrap();
        fs::rename(log.with_extension("old"), log).unwrap();
    }
    cluster.ok("node start 2 3");
    cluster.ok("cluster wait");
    wait_for_progress(&cluster);
    assert_broken(verify, &["one leader a term"]);
}

#[test]
#[ignore = "slow"]
fn a_lie_that_no_fault_explains() {
    let cluster = TestCluster::start(Kind::Byzantine, 4);
    cluster.ok("chaos liar 3 --yes --equivocate");
    let file = cluster.path().join("default/events.jsonl");
    let events = || fs::read_to_string(&file).unwrap();
    wait_until("the liar is not convicted", || {
        cluster.ok("put k v --timeout 30s");
        events().contains("liar-convicted")
    });
    cluster.ok("chaos heal");
    cluster.ok("cluster down");
    let others: String = events().split_inclusive('\n').filter(|it| !it.contains("wish")).collect();
    fs::write(&file, others).unwrap();
    cluster.ok("cluster up");
    assert_broken(start(&cluster, ""), &["evidence"]);
}
