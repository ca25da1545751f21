//! Live clusters with `--consensus bft`, and nodes that lie.

use std::fs;

use serde_json::{Value, json};

use crate::support::wait::wait_until;
use crate::support::{Home, Kind, TestCluster};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn get(home: &Home, key: &str) -> String {
    home.ok(&["get", key]).trim_end().to_owned()
}

fn has_equal_replicas(home: &Home) -> bool {
    let status = home.json("cluster status");
    let hash = |at: usize| &status["nodes"][at]["report"]["state_hash"];
    status["health"] == "ready" && (1..4).all(|at| hash(at) == hash(0))
}

#[test]
fn data_survives_a_lost_node_and_a_restart_of_all() {
    let cluster = TestCluster::start(Kind::Byzantine, 4);
    let status = cluster.json("cluster status");
    assert_eq!((&status["consensus"], &status["health"]), (&json!("bft"), &json!("ready")));
    cluster.ok("put a 1");
    cluster.ok("node stop 2");
    cluster.ok("put a 2");
    cluster.ok("node stop 3");
    let why = cluster.fails(3, "put a 3 --timeout 1s");
    assert!(why.contains("has no effect") && why.contains("3 of 4 nodes must be"), "{why}");
    cluster.ok("cluster down");
    cluster.ok("cluster up");
    assert_eq!(get(&cluster, "a"), "2");
    cluster.ok("cluster restart");
    wait_until("the replicas differ", || has_equal_replicas(&cluster));
    assert!(!cluster.ok("cluster events --lines 1000").contains("leader-changed"));
}

#[test]
fn a_client_believes_only_what_two_nodes_say() {
    let cluster = TestCluster::start(Kind::Byzantine, 4);
    cluster.ok("chaos liar 1 --deceive-clients");
    for round in 2..12 {
        let put = cluster.json(&["put", "a", &round.to_string()]);
        assert!(put["revision"].as_u64().unwrap() < 1_000, "{put}");
        assert_eq!(get(&cluster, "a"), round.to_string());
    }
    assert_eq!(cluster.ok("get a --node 1"), "forged\n", "one node is taken at its word");
    assert!(!cluster.ok("export").contains("forged"));
}

#[test]
fn a_liar_is_convicted_and_the_evidence_holds_without_the_cluster() {
    let cluster = TestCluster::start(Kind::Byzantine, 4);
    cluster.convict(3);
    assert!(cluster.ok("cluster events").contains("node 3 signed both"));
    assert!(cluster.run("cluster status").err.contains("node 3 has lied"));
    cluster.ok("cluster down");
    let path = |name: &str| cluster.path().join(name).display().to_string();
    let (file, keys) = (path("default/evidence/node-3.json"), path("default/public-keys.toml"));

    let elsewhere = Home::new();
    let checked = elsewhere.json(&["check", "--evidence", &file, "--keys", &keys]);
    assert_eq!((&checked["verdict"], &checked["node"]), (&json!("convicted"), &json!(3)));
    assert!(elsewhere.run(&["check", "--evidence", &file]).err.contains("made it up"));
    assert_eq!(cluster.run(&["check", "--evidence", &file]).err, "", "this home has the keys");

    let real: Value = serde_json::from_str(&fs::read_to_string(&file).unwrap()).unwrap();
    type Change = fn(&mut Value);
    let forgeries: [(Change, &str); 4] = [
        (|it| (0..2).for_each(|at| it["votes"][at]["signer"] = json!(2)), "signature of node 2"),
        (|it| it["votes"][1] = it["votes"][0].clone(), "an honest node may sign both"),
        (|it| it["votes"][0]["signature"] = json!("00"), "128 hexadecimal digits"),
        (|it| it["public_keys"]["cluster"] = json!(1), "other keys"),
    ];
    let forged = path("forged.json");
    for (change, reason) in forgeries {
        let mut evidence = real.clone();
        change(&mut evidence);
        fs::write(&forged, evidence.to_string()).unwrap();
        let checked = elsewhere.run(&["check", "--evidence", &forged, "--keys", &keys]);
        assert!(checked.code == 4 && checked.out.contains(reason), "{reason}: {}", checked.out);
    }
    fs::write(&forged, "{").unwrap();
    assert!(elsewhere.fails(2, &["check", "--evidence", &forged]).contains("not a file of"));
}

#[test]
fn a_trial_with_every_lie_is_valid() {
    let cluster = TestCluster::start(Kind::Byzantine, 4);
    cluster.ok("chaos liar 2 --all");
    let trial = cluster.json("verify --duration 6s --faults none --rate 100");
    assert_eq!(trial["verdict"], "valid", "{trial}");
    assert!(trial["expectations"].to_string().contains("node 2 has lied"), "{trial}");
}

#[test]
#[ignore = "slow"]
fn one_scenario_breaks_raft_but_not_simplex() {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/ops/scenarios/byzantine/lying-leader.toml");
    let home = Home::new();
    let ran = home.run(&["chaos", "run", file, "--up", "--consensus", "raft,bft", "-ojson"]);
    assert_eq!(ran.code, 4, "{} {}", ran.out, ran.err);
    let result: Value = serde_json::from_str(&ran.out).unwrap();
    let held = |run: usize, text: &str| {
        let all = result["runs"][run]["expectations"].as_array().unwrap();
        all.iter().find(|it| it["text"] == text).unwrap()["held"].as_str().unwrap()
    };
    for text in ["the verdict holds", "all replicas are equal"] {
        assert_eq!((held(0, text), held(1, text)), ("no", "yes"), "{text}: {result}");
    }
}

/// Forgotten votes convict the liar in any view. An equivocation convicts it only in some, and a
/// busy machine completes few views.
#[test]
#[ignore = "slow"]
fn evidence_outlasts_the_temporary_cluster_of_a_scenario() {
    let home = Home::new();
    let file = home.path().join("forgetful.toml");
    let scenario = r#"
        name = "forgetful"
        teaches = "Two votes that contradict each other convict a node."
        nodes = 4
        lasts = "6s"
        expect = ["the verdict holds"]

        [[step]]
        when = "ready"
        do = "liar 2 --forget-votes"
        for = "4s"
    "#;
    fs::write(&file, scenario).unwrap();
    let file = file.to_str().unwrap();
    let result = home.ok(&["chaos", "run", file, "--up", "--consensus", "bft", "-ojson"]);
    let (_, rest) = result.split_once("has lied: ").unwrap_or_else(|| panic!("{result}"));
    home.ok(&["check", "--evidence", rest.split('"').next().unwrap()]);
}

#[test]
fn a_scenario_about_elections_is_refused_with_its_line() {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/ops/scenarios/paused-leader.toml");
    let why = Home::new().fails(2, &["chaos", "run", file, "--up", "--consensus", "bft"]);
    assert!(why.contains("this needs Raft") && why.contains("a new leader within"), "{why}");
}

#[test]
fn a_damaged_log_is_repaired_while_a_peer_forges_entries() {
    let cluster = TestCluster::start(Kind::Byzantine, 4);
    cluster.ok("bench --duration 1s --clients 4");
    cluster.ok("chaos liar 4 --forge-history");
    cluster.ok("chaos corrupt 1 --for 200ms");
    wait_until("node 1 is not repaired", || {
        cluster.run("log verify 1").code == 0 && has_equal_replicas(&cluster)
    });
}

#[test]
fn transactions_and_compaction_work() {
    let cluster = TestCluster::start(Kind::Byzantine, 4);
    let script = b"version(\"a\") = \"0\"\n\nput a first\n\nput a again\n\n";
    for expected in ["first", "again"] {
        let done = cluster.run_with("txn -", script);
        assert_eq!(get(&cluster, "a"), expected, "{}", done.err);
    }
    assert!(cluster.run_with("txn -", b"\nget a\n\n\n").out.contains("again"));
    assert_eq!(cluster.ok("get a --rev 2"), "first\n");
    cluster.ok("compact");
    assert!(cluster.run("get a --rev 2").err.contains("compacted"));
}

#[test]
fn a_recording_is_replayed() {
    let home = Home::new();
    home.ok("cluster up --consensus bft --record");
    home.ok("put a 1");
    home.ok("cluster down");
    assert!(home.ok("replay 1").contains("all effects match"));
}

#[test]
fn what_would_rest_on_one_node_is_refused_by_name() {
    let cluster = TestCluster::start(Kind::Byzantine, 4);
    for (line, reason) in [
        ("member add", "changes of the members"),
        ("member remove 2", "changes of the members"),
        ("leader transfer", "propose in turn"),
        ("lease grant 10s", "leases"),
        ("user add root --no-password", "users"),
        ("snapshot now", "snapshots on request"),
        ("verify --workloads lock", "leases"),
        ("cluster up --consensus raft", "--consensus"),
    ] {
        let done = cluster.run(line);
        let said = format!("{}{}", done.out, done.err);
        assert!(done.code != 0 && said.contains(reason), "{line}: {said}");
    }
}

#[test]
fn sizes_that_waste_a_node_or_tolerate_no_liar_are_reported() {
    let home = Home::new();
    assert!(home.fails(2, "cluster up -n 3 --consensus bft").contains("tolerate no liar"));
    let five = home.run("cluster up -n 5 --consensus bft");
    assert!(five.code == 0 && five.err.contains("no more than 4 nodes do"), "{}", five.err);
    assert_eq!(home.run("chaos liar 1").err, "");
    assert!(home.run("chaos liar 2").err.contains("5 nodes tolerate only 1"));
}

#[test]
fn faults_are_described_with_quorums_and_views() {
    let cluster = TestCluster::start(Kind::Byzantine, 4);
    let warning = cluster.run("chaos partition 1,2|3,4").err;
    assert!(warning.contains("no quorum of more than two thirds"), "{warning}");
    for said in [cluster.ok("chaos heal"), cluster.ok("cluster events")] {
        assert!(said.contains("new view") && !said.contains("leader"), "{said}");
    }
}

#[test]
fn raft_warns_of_a_liar_and_refuses_lies_about_certificates() {
    let cluster = TestCluster::local(1);
    assert!(cluster.run("chaos liar 1 --deceive-clients").err.contains("trusts every node"));
    cluster.ok("put a 1");
    assert_eq!(get(&cluster, "a"), "forged");
    cluster.ok("chaos heal");
    assert_eq!(get(&cluster, "a"), "1");
    assert!(cluster.fails(1, "chaos liar 1 --forge-proofs").contains("--consensus bft"));
}

#[test]
fn a_node_with_a_missing_or_foreign_key_does_not_start() {
    let cluster = TestCluster::start(Kind::Byzantine, 4);
    let key = |node: u64| cluster.path().join(format!("default/nodes/{node}/node.key"));
    let own = fs::read(key(1)).unwrap();
    cluster.ok("node stop 1");
    fs::remove_file(key(1)).unwrap();
    assert!(cluster.run("node start 1").err.contains("nodes/1/node.key"));
    fs::copy(key(2), key(1)).unwrap();
    assert!(cluster.run("node start 1").err.contains("does not belong to the public key"));
    fs::write(key(1), own).unwrap();
    let public = key(1).with_file_name("public-keys.toml");
    let all = fs::read_to_string(&public).unwrap();
    fs::write(&public, &all[..all.rfind("4 = ").unwrap()]).unwrap();
    assert!(cluster.run("node start 1").err.contains("founding entry"));
    fs::write(&public, all).unwrap();
    cluster.ok("node start 1");
    cluster.ok("cluster down");

    let settings = cluster.path().join("default/cluster.toml");
    let text = fs::read_to_string(&settings).unwrap();
    fs::write(&settings, text.replace("consensus = \"bft\"", "")).unwrap();
    let started = cluster.run("cluster up");
    assert!(started.code != 0 && started.err.contains("was created with"), "{}", started.err);
}

#[test]
#[ignore = "slow"]
fn a_trial_reports_a_liar_that_it_has_not_injected() {
    let cluster = TestCluster::start(Kind::Byzantine, 4);
    cluster.ok("chaos liar 3 --propose-nothing");
    let report = cluster.json("verify --duration 1s --clients 2 --faults none").to_string();
    assert!(report.contains("still active: ") && report.contains(r#""kind":"liar""#), "{report}");
}

#[test]
fn a_liar_under_two_names_is_one_witness() {
    let home = Home::new();
    home.ok("cluster up --consensus bft -n 4 --transport tcp");
    home.ok("put k true");
    home.ok("chaos liar 1 --deceive-clients");
    let status = home.json("cluster status");
    let port = |at: usize| status["nodes"][at]["client"].as_str().unwrap().rsplit(':').next();
    let [liar, honest] = [0, 1].map(|at| format!("localhost:{0},127.0.0.1:{0}", port(at).unwrap()));
    // Each of the two nodes is alone with its answer.
    let read = home.run(&format!("get k --timeout 2s --endpoints {liar},{honest}"));
    assert_eq!((read.code, &read.out[..]), (3, ""));
}
