//! `kvctl verify` from end to end, on running clusters: output, cleanup and exit codes.

use kvraft_config::ClusterDirectory;
use kvraft_supervisor::leak_check;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use xxhash_rust::xxh3::xxh3_64;

use crate::support::{Background, Home, TestCluster, node_limit, wait_until};

fn active_faults(cluster: &TestCluster) -> usize {
    cluster.json("chaos status")["faults"].as_array().unwrap().len()
}

/// Starts a long run, and waits until one of its faults is active.
fn start_run(cluster: &TestCluster, options: &str) -> Background {
    let run = cluster.spawn(&format!("verify --duration 5m {options}"));
    wait_until("no fault is active", || active_faults(cluster) > 0);
    run
}

#[test]
fn a_valid_run_writes_all_reports_and_leaves_no_fault() {
    node_limit::reserve_a_core();
    let cluster = TestCluster::local(5);
    let history = cluster.file("history.jsonl");
    let report = cluster.file("report.html");
    let xml = cluster.file("junit.xml");
    let files = format!("--history {history} --report {report} --junit {xml}");
    let json = cluster.json(&format!("verify --duration 5s --seed 1 {files}"));
    assert_eq!((&json["verdict"], &json["seed"]), (&"valid".into(), &1.into()), "{json:#}");
    assert_eq!(json["interrupted"], false);
    let expectations = json["expectations"].as_array().unwrap();
    assert_eq!(expectations.len(), 11);
    assert!(expectations.iter().all(|it| it["held"] == "yes"), "{expectations:?}");
    let injected = |it: &Value| it["injected"].as_u64().unwrap();
    let faults: u64 = json["faults"].as_array().unwrap().iter().map(injected).sum();
    assert!(faults > 0, "{json:#}");
    assert!(json["final_reads"].as_u64().unwrap() >= 5, "{json:#}");
    assert_eq!(active_faults(&cluster), 0);

    let lines = std::fs::read(&history).unwrap();
    assert_eq!(json["history"]["xxh3"], format!("{:016x}", xxh3_64(&lines)));
    let has = |f| String::from_utf8_lossy(&lines).contains(&format!(r#""request":{{"{f}""#));
    assert!(has("range") && !has("compact"), "the default run lists keys, and keeps their past");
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
#[ignore = "slow"]
fn an_interrupted_run_has_a_verdict_and_a_killed_run_leaves_no_fault() {
    node_limit::reserve_a_core();
    let cluster = TestCluster::local(3);
    let run = start_run(&cluster, "--faults partition,pause -o json");
    let interrupted = run.interrupt();
    assert_eq!(interrupted.code, 0, "{}{}", interrupted.out, interrupted.err);
    let json: Value = serde_json::from_str(&interrupted.out).unwrap();
    assert_eq!((&json["interrupted"], &json["verdict"]), (&true.into(), &"valid".into()));
    assert_eq!(active_faults(&cluster), 0);
    // The history is saved even without `--history`.
    let history = json["history"]["path"].as_str().unwrap();
    assert!(history.starts_with(cluster.path().join("default/verify").to_str().unwrap()));
    cluster.ok(&["check", history]);

    // Dropping the run kills it.
    drop(start_run(&cluster, "--faults partition,pause,delay"));
    wait_until("faults end by themselves", || active_faults(&cluster) == 0);
    cluster.ok("cluster wait --ready");
    cluster.ok("put a b");
}

#[test]
#[ignore = "slow"]
fn an_interrupted_member_change_leaves_the_same_voters() {
    let cluster = TestCluster::local(3);
    let run = start_run(&cluster, "--faults member,isolate --yes --seed 1 -o json");
    wait_until("one voter has come and gone, and another node joins", || {
        let status = cluster.json("cluster status");
        status["nodes"][3]["node"].as_u64() > Some(4)
    });
    let ended = run.interrupt();
    assert_eq!(ended.code, 0, "{}{}", ended.out, ended.err);
    assert!(cluster.ok("cluster events").contains("member-removed"));
    assert_eq!(cluster.ok("member list -o name"), "1\n2\n3\n");
    assert_eq!(cluster.ok("cluster status -o name"), "1\n2\n3\n");
}

#[test]
#[ignore = "slow"]
fn random_faults_and_scenarios_compact_and_defragment() {
    let cluster = TestCluster::local(1);
    let scenario = cluster.file("maintenance.toml");
    let text = "name = 'maintenance'\nteaches = ''\nnodes = 1\nlasts = '5m'\n\
                etcd_flags = ['--snapshot-count=100']\n\
                step = [{ do = 'compact' }, { do = 'defrag leader' }]";
    std::fs::write(&scenario, text).unwrap();
    let report = |field: &str| {
        cluster.json("cluster status")["nodes"][0]["report"][field].as_u64().unwrap_or(0)
    };
    let verify =
        ["verify", "--yes", "--faults=compact,defrag", "--workloads", "cas,watch", "--rate=50"];
    for (arguments, code) in [(&["chaos", "run", &scenario, "--yes"][..], 130), (&verify, 0)] {
        let snapshot = report("snapshot_index");
        let old = cluster.json("put key old")["revision"].to_string();
        cluster.ok("put key new");
        let run = cluster.spawn(arguments);
        wait_until("the old value is compacted, and the node has a new snapshot", || {
            cluster.run(&["get", "key", "--rev", &old]).err.contains("compacted")
                && report("snapshot_index") > snapshot
        });
        let ended = run.interrupt();
        assert_eq!(ended.code, code, "{}{}", ended.out, ended.err);
    }
}

/// Finds the supervisor's process without kvctl, which would start a new one.
fn supervisor(cluster: &TestCluster) -> Option<Pid> {
    let directory = ClusterDirectory::at(cluster.path().join("default")).unwrap();
    leak_check::supervisor_of(&directory).unwrap().map(|process| Pid::from_raw(process.pid as i32))
}

#[test]
#[ignore = "slow"]
fn a_run_reaches_its_verdict_despite_a_supervisor_crash() {
    let cluster = TestCluster::local(3);
    let run = start_run(&cluster, "--faults partition,pause,kill,delay -o json");
    let another = |before: Option<Pid>| {
        wait_until("there is another", || {
            supervisor(&cluster).is_some_and(|pid| Some(pid) != before)
        });
    };
    let before = supervisor(&cluster);
    kill(before.unwrap(), Signal::SIGKILL).unwrap();
    another(before);
    // Now kill all nodes as well, as a fault might have done at the same time.
    let status = cluster.json("cluster status");
    let before = supervisor(&cluster);
    kill(before.unwrap(), Signal::SIGKILL).unwrap();
    for node in status["nodes"].as_array().unwrap() {
        let pid = node["pid"].as_u64().map(|pid| Pid::from_raw(pid as i32));
        // A fault may have killed this node already.
        let _ = pid.map(|pid| kill(pid, Signal::SIGKILL));
    }
    another(before);
    wait_until("another fault is in force", || active_faults(&cluster) > 0);
    let ended = run.interrupt();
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
    let run = start_run(&cluster, "--faults partition,delay,disk -o json");
    cluster.ok("cluster down");
    let ended = run.wait_for_exit();
    assert_eq!(ended.code, 5, "{}{}", ended.out, ended.err);
    assert!(ended.err.contains("the cluster was taken down"), "{}", ended.err);
    let json: Value = serde_json::from_str(&ended.out).unwrap();
    assert_eq!(json["verdict"], "unknown", "{json:#}");
    cluster.fails(1, "chaos status", "kvctl cluster up");
    cluster.ok("cluster up");
    wait_until("the active fault ends on schedule", || active_faults(&cluster) == 0);
    cluster.ok("cluster wait --ready");
    cluster.ok("put a b");
    // The history of the operations before the shutdown must still be valid.
    cluster.ok(&["check", json["history"]["path"].as_str().unwrap()]);
}

#[test]
#[ignore = "slow"]
fn writes_of_other_clients_cause_no_violation() {
    let cluster = TestCluster::local(3);
    let _bench = cluster.spawn("bench --duration 30s --clients 2");
    let ended = cluster.run("verify --duration 1s --faults none -o json");
    let json: Value = serde_json::from_str(&ended.out).unwrap();
    let is_equal = |it: &&Value| it["name"] == "equal replicas";
    let equal = json["expectations"].as_array().unwrap().iter().find(is_equal).unwrap();
    assert!(["yes", "unknown"].contains(&equal["held"].as_str().unwrap()), "{equal}");
    assert_ne!(json["verdict"], "violation", "{json:#}");
}

#[test]
#[ignore = "slow"]
fn the_files_of_a_run_outlive_a_temporary_cluster() {
    let home = Home::new();
    let output = home.ok("cluster run -- kvctl verify --duration 1s -o json");
    let json: Value = serde_json::from_str(&output).unwrap();
    assert!(std::fs::read_to_string(json["report"].as_str().unwrap()).unwrap().contains("<html"));
    home.ok(&["check", json["history"]["path"].as_str().unwrap()]);
}
