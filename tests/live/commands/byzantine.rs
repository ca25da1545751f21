//! Evidence against a node that lies, and what the lies do to each protocol.

use std::fs;

use serde_json::{Value, json};

use crate::support::{Home, Kind, TestCluster};

#[test]
fn a_liar_is_convicted_and_the_evidence_holds_without_the_cluster() {
    let cluster = TestCluster::start(Kind::Byzantine, 4);
    cluster.convict(3);
    assert!(cluster.ok("cluster events").contains("node 3 signed both"));
    assert!(cluster.run("cluster status").err.contains("node 3 has lied"));
    cluster.ok("cluster down");
    let file = cluster.file("default/evidence/node-3.json");
    let keys = cluster.file("default/public-keys.toml");

    let elsewhere = Home::new();
    let checked = elsewhere.json(&["check", "--evidence", &file, "--keys", &keys]);
    assert_eq!((&checked["verdict"], &checked["node"]), (&json!("convicted"), &json!(3)));
    elsewhere.fails(5, &["check", "--evidence", &file], "public-keys.toml with --keys");
    assert_eq!(cluster.run(&["check", "--evidence", &file]).err, "", "this home has the keys");

    let real: Value = serde_json::from_str(&fs::read_to_string(&file).unwrap()).unwrap();
    type Change = fn(&mut Value);
    let forgeries: [(Change, &str); 4] = [
        (|it| (0..2).for_each(|at| it["votes"][at]["signer"] = json!(2)), "signature of node 2"),
        (|it| it["votes"][1] = it["votes"][0].clone(), "an honest node may sign both"),
        (|it| it["votes"][0]["signature"] = json!("00"), "128 hexadecimal digits"),
        (|it| it["public_keys"]["cluster"] = json!(1), "other keys"),
    ];
    let forged = cluster.file("forged.json");
    for (change, reason) in forgeries {
        let mut evidence = real.clone();
        change(&mut evidence);
        fs::write(&forged, evidence.to_string()).unwrap();
        let checked = elsewhere.run(&["check", "--evidence", &forged, "--keys", &keys]);
        assert!(checked.code == 4 && checked.out.contains(reason), "{reason}: {}", checked.out);
    }
    fs::write(&forged, "{").unwrap();
    elsewhere.fails(2, &["check", "--evidence", &forged], "not a file of");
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
