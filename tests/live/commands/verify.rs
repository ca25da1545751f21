//! `kvctl verify` from end to end, on running clusters: output, cleanup and exit codes.

use std::process::{Child, Stdio};

use crate::support::wait::wait_until;
use crate::support::{Home, TestCluster, decode_output};
use kvraft::config::ClusterDirectory;
use kvraft::supervisor::leak_check;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use xxhash_rust::xxh3::xxh3_64;

fn path(home: &Home, name: &str) -> String {
    home.path().join(name).to_str().unwrap().to_owned()
}

fn active_faults(home: &Home) -> usize {
    home.json("chaos status")["faults"].as_array().unwrap().len()
}

/// Starts a long run, and waits until one of its faults is active.
fn start_run(home: &Home, arguments: &[&str]) -> Child {
    let mut command = home.command(&[&["verify", "--duration", "5m"], arguments].concat());
    let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    wait_until("a fault is in force", || active_faults(home) > 0);
    child
}

#[test]
fn a_valid_run_writes_all_reports_and_leaves_no_fault() {
    let cluster = TestCluster::local(5);
    let [history, report, xml] =
        ["history.jsonl", "report.html", "junit.xml"].map(|name| path(&cluster, name));
    let json = cluster.json(&[
        "verify",
        "--duration",
        "5s",
        "--seed",
        "1",
        "--history",
        &history,
        "--report",
        &report,
        "--junit",
        &xml,
    ]);
    assert_eq!((&json["verdict"], &json["seed"]), (&"valid".into(), &1.into()), "{json:#}");
    assert_eq!(json["interrupted"], false);
    let expectations = json["expectations"].as_array().unwrap();
    assert_eq!(expectations.len(), 9);
    assert!(expectations.iter().all(|it| it["held"] == "yes"), "{expectations:?}");
    let injected = |it: &Value| it["injected"].as_u64().unwrap();
    let faults: u64 = json["faults"].as_array().unwrap().iter().map(injected).sum();
    assert!(faults > 0, "{json:#}");
    assert!(json["final_reads"].as_u64().unwrap() >= 5, "{json:#}");
    assert_eq!(active_faults(&cluster), 0);

    let lines = std::fs::read(&history).unwrap();
    assert_eq!(json["history"]["xxh3"], format!("{:016x}", xxh3_64(&lines)));
    let has = |f| String::from_utf8_lossy(&lines).contains(&format!(r#""f":"{f}""#));
    assert!(has("listed") && !has("compact"), "the default run lists keys, and keeps their past");
    let again = cluster.json(&["check", &history]);
    assert_eq!(again["verdict"], "valid");
    assert_eq!(again["operations"], json["operations"]);

    let page = std::fs::read_to_string(&report).unwrap();
    assert!(page.contains("\"verdict\":\"valid\"") && page.contains(&history), "{}", page.len());
    for elsewhere in ["http:", "https:", "<link", " src=", "@import", "url("] {
        assert!(!page.contains(elsewhere), "the page needs nothing else: {elsewhere}");
    }
    let xml = std::fs::read_to_string(&xml).unwrap();
    assert!(xml.contains("<testsuites name=\"kvctl verify\""), "{xml}");
    assert!(xml.contains("failures=\"0\"") && xml.contains("name=\"recovery\""), "{xml}");
}

#[test]
fn an_interrupted_run_has_a_verdict_and_a_killed_run_leaves_no_fault() {
    let cluster = TestCluster::local(3);
    let child = start_run(&cluster, &["--faults", "partition,pause", "-o", "json"]);
    send_signal(child.id(), Signal::SIGINT);
    let interrupted = decode_output(child.wait_with_output().unwrap());
    assert_eq!(interrupted.code, 0, "{}{}", interrupted.out, interrupted.err);
    let json: Value = serde_json::from_str(&interrupted.out).unwrap();
    assert_eq!((&json["interrupted"], &json["verdict"]), (&true.into(), &"valid".into()));
    assert_eq!(active_faults(&cluster), 0);
    // The history is saved even without `--history`.
    let history = json["history"]["path"].as_str().unwrap();
    assert!(history.starts_with(cluster.path().join("default/verify").to_str().unwrap()));
    cluster.ok(&["check", history]);

    let mut child = start_run(&cluster, &["--faults", "partition,pause,delay"]);
    child.kill().unwrap();
    child.wait().unwrap();
    wait_until("faults end by themselves", || active_faults(&cluster) == 0);
    cluster.ok("cluster wait --ready");
    cluster.ok("put a b");
}

#[test]
#[ignore = "slow"]
fn an_interrupted_member_change_leaves_the_same_voters() {
    let cluster = TestCluster::local(3);
    let child = start_run(&cluster, &["--faults", "member,isolate", "--seed", "1", "-o", "json"]);
    wait_until("one voter has come and gone, and another node joins", || {
        let status = cluster.json("cluster status");
        status["nodes"][3]["node"].as_u64() > Some(4)
    });
    send_signal(child.id(), Signal::SIGINT);
    let ended = decode_output(child.wait_with_output().unwrap());
    assert_eq!(ended.code, 0, "{}{}", ended.out, ended.err);
    assert!(cluster.ok("cluster events").contains("member-removed"));
    assert_eq!(cluster.ok("member list -o name"), "1\n2\n3\n");
    assert_eq!(cluster.ok("cluster status -o name"), "1\n2\n3\n");
}

#[test]
fn random_faults_and_scenarios_compact_and_defragment() {
    let cluster = TestCluster::local(1);
    let scenario = path(&cluster, "maintenance.toml");
    let text = "name = 'maintenance'\nteaches = ''\nnodes = 1\nlasts = '5m'\n\
                etcd_flags = ['--snapshot-count=100']\n\
                step = [{ do = 'compact' }, { do = 'defrag leader' }]";
    std::fs::write(&scenario, text).unwrap();
    assert!(home.fails(2, &["sim", "--scenario", &scenario]).contains("kvctl chaos run"));
    let report = |field: &str| {
        home.json("cluster status")["nodes"][0]["report"][field].as_u64().unwrap_or(0)
    };
    let verify = ["verify", "--faults", "compact,defrag", "--workloads", "cas,watch", "--rate=50"];
    for (arguments, code) in [(&["chaos", "run", &scenario][..], 130), (&verify, 0)] {
        let snapshot = report("snapshot_index");
        let old = home.json("put key old")["revision"].to_string();
        home.ok("put key new");
        let mut command = home.command(arguments);
        let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        wait_until("the old value is compacted, and the node has a new snapshot", || {
            home.run(&["get", "key", "--rev", &old]).err.contains("compacted")
                && report("snapshot_index") > snapshot
        });
        send_signal(child.id(), Signal::SIGINT);
        let ended = decode_output(child.wait_with_output().unwrap());
        assert_eq!(ended.code, code, "{}{}", ended.out, ended.err);
    }
}

/// Finds the supervisor's process without kvctl, which would start a new one.
fn supervisor(home: &Home) -> Option<u32> {
    let directory = ClusterDirectory::at(home.path().join("default")).unwrap();
    leak_check::supervisor_of(&directory).unwrap().map(|process| process.pid)
}

fn send_signal(pid: u32, signal: Signal) {
    kill(Pid::from_raw(pid as i32), signal).unwrap();
}

#[test]
#[ignore = "slow"]
fn a_run_reaches_its_verdict_despite_a_supervisor_crash() {
    let cluster = TestCluster::local(3);
    let faults = ["--faults", "partition,pause,kill,delay", "-o", "json"];
    let child = start_run(&cluster, &faults);
    let another = |before: Option<u32>| {
        wait_until("there is another", || {
            supervisor(&cluster).is_some_and(|pid| Some(pid) != before)
        });
    };
    let before = supervisor(&cluster);
    send_signal(before.unwrap(), Signal::SIGKILL);
    another(before);
    // Now kill all nodes as well, as a fault might have done at the same time.
    let status = cluster.json("cluster status");
    let before = supervisor(&cluster);
    send_signal(before.unwrap(), Signal::SIGKILL);
    for node in status["nodes"].as_array().unwrap() {
        let pid = node["pid"].as_u64().map(|pid| Pid::from_raw(pid as i32));
        // A fault may have killed this node already.
        let _ = pid.map(|pid| kill(pid, Signal::SIGKILL));
    }
    another(before);
    wait_until("another fault is in force", || active_faults(&cluster) > 0);
    send_signal(child.id(), Signal::SIGINT);
    let ended = decode_output(child.wait_with_output().unwrap());
    assert_eq!(ended.code, 0, "{}{}", ended.out, ended.err);
    let json: Value = serde_json::from_str(&ended.out).unwrap();
    assert_eq!(json["verdict"], "valid", "{json:#}");
    assert_eq!(active_faults(&cluster), 0);
    cluster.ok("cluster wait --ready");
}

#[test]
#[ignore = "slow"]
fn cluster_down_gives_an_unknown_verdict_and_leaves_no_fault() {
    let cluster = TestCluster::local(3);
    let child = start_run(&cluster, &["--faults", "partition,delay,disk", "-o", "json"]);
    cluster.ok("cluster down");
    let ended = decode_output(child.wait_with_output().unwrap());
    assert_eq!(ended.code, 5, "{}{}", ended.out, ended.err);
    assert!(ended.err.contains("the cluster was taken down"), "{}", ended.err);
    let json: Value = serde_json::from_str(&ended.out).unwrap();
    assert_eq!(json["verdict"], "unknown", "{json:#}");
    assert!(cluster.fails(1, "chaos status").contains("kvctl cluster up"));
    cluster.ok("cluster up");
    wait_until("the active fault ends on schedule", || active_faults(&cluster) == 0);
    cluster.ok("cluster wait --ready");
    cluster.ok("put a b");
    // The history of the operations before the shutdown must still be valid.
    cluster.ok(&["check", json["history"]["path"].as_str().unwrap()]);
}

#[test]
fn a_violation_is_reported_and_can_be_checked_again() {
    let cluster = TestCluster::local(3);
    let [history, report, xml] =
        ["history.jsonl", "report.html", "junit.xml"].map(|name| path(&cluster, name));
    // A follower that lags serves stale reads. That is not a bug: this test requests them.
    // With a longer lag, its clients would spend the run in writes that time out.
    cluster.ok("chaos delay 60ms --links leader:follower");
    let found = cluster.run(&[
        "verify",
        "--duration",
        "3s",
        "--reads",
        "stale",
        "--faults",
        "none",
        "--workloads",
        "register",
        "--history",
        &history,
        "--report",
        &report,
        "--junit",
        &xml,
    ]);
    assert_eq!(found.code, 4, "{}{}", found.out, found.err);
    assert!(found.out.contains("is violated:\n  1. process "), "{}", found.out);
    assert!(found.out.contains("\nviolation: "), "{}", found.out);
    assert!(found.out.contains(&format!("kvctl check {history}")), "{}", found.out);
    let page = std::fs::read_to_string(&report).unwrap();
    assert!(page.contains("\"verdict\":\"violation\"") && page.contains("\"story\":[\"1. process"));
    assert!(std::fs::read_to_string(&xml).unwrap().contains("<failure"));
    assert_eq!(cluster.run(&["check", &history]).code, 4);
}

#[test]
#[ignore = "slow"]
fn writes_of_other_clients_cause_no_violation() {
    let cluster = TestCluster::local(3);
    let mut bench = cluster.command("bench --duration 30s --clients 2");
    let mut bench = bench.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    let ended = cluster.run("verify --duration 1s --faults none -o json");
    bench.kill().unwrap();
    bench.wait().unwrap();
    let json: Value = serde_json::from_str(&ended.out).unwrap();
    let is_equal = |it: &&Value| it["name"] == "equal replicas";
    let equal = json["expectations"].as_array().unwrap().iter().find(is_equal).unwrap();
    assert!(["yes", "unknown"].contains(&equal["held"].as_str().unwrap()), "{equal}");
    assert_ne!(json["verdict"], "violation", "{json:#}");
}

#[test]
fn invalid_arguments_are_refused_before_the_run() {
    let home = Home::new();
    let message = home.fails(2, "verify --faults earthquake");
    assert!(
        message.contains("`earthquake` is not a kind of fault; choose from partition"),
        "{message}"
    );
    assert_eq!(home.run("verify --workloads queue").code, 2);
    assert!(home.fails(1, "verify").contains("there is no cluster"));
}

#[test]
#[ignore = "slow"]
fn the_files_of_a_run_outlive_a_temporary_cluster() {
    let home = Home::new();
    let verify = [env!("CARGO_BIN_EXE_kvctl"), "verify", "--duration", "1s", "-o", "json"];
    let output = home.ok(&[&["cluster", "run", "--"], &verify[..]].concat());
    let json: Value = serde_json::from_str(&output).unwrap();
    assert!(std::fs::read_to_string(json["report"].as_str().unwrap()).unwrap().contains("<html"));
    home.ok(&["check", json["history"]["path"].as_str().unwrap()]);
}
