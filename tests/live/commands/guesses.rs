//! Short forms, other tools' words and the notes that prevent surprises, on real clusters.

use std::process::Command;

use serde_json::json;

use crate::support::runbook;
use crate::support::wait::wait_until;
use crate::support::{Home, TestCluster, decode_output};

#[test]
fn a_session_needs_only_short_forms_and_synonyms() {
    let home = Home::new();
    home.ok("up -n 3");
    home.ok("set a/1 one");
    home.ok("set a/2 two");
    assert_eq!(home.ok("get a/1 --print-value-only"), "one\n");
    assert_eq!(home.ok("get a/ --prefix --print-value-only"), "one\ntwo\n");
    assert!(home.ok("get a/1 -w json").contains("\"value\": \"one\""));
    assert_eq!(home.json("status")["nodes"].as_array().unwrap().len(), 3);
    assert_eq!(home.ok("ls -o name"), "default\n");
    assert!(!home.ok("logs").is_empty());
    home.ok("chaos delay 1ms --duration 1h");
    assert_eq!(home.json("heal")["healed"].as_array().unwrap().len(), 1);
    assert_eq!(home.ok("version"), home.ok("--version"));
    assert_eq!(home.json("version")["version"], env!("CARGO_PKG_VERSION"));
    home.ok("down");
    assert!(home.fails(1, "get a/1").contains("not running"));
}

#[test]
fn a_guess_never_deletes_or_stops_anything() {
    let cluster = TestCluster::local(1);
    cluster.ok("put a 1");
    for (guess, meant) in [
        (&["delete", "a"][..], "kvctl del a"),
        (&["stop"], "kvctl cluster down"),
        (&["delete", "cluster"], "kvctl cluster down --purge"),
        (&["down", "-v"], "kvctl cluster down --purge"),
    ] {
        let error = cluster.fails(2, guess);
        assert!(error.ends_with(&format!("next: did you mean: {meant}\n")), "{error}");
    }
    assert_eq!(cluster.ok("get a"), "1\n");
    assert!(cluster.fails(1, "get nodes").contains("did you mean: kvctl cluster status"));
}

#[test]
fn the_hint_for_another_tools_listing_finds_the_keys() {
    let home = Home::new();
    home.ok("up -n 1 --name other");
    for key in ["user:1", "it's:1", "zebra"] {
        home.ok(&["put", key, "a", "--name", "other"]);
    }
    for (guess, key) in [
        (&["keys", "user:*"][..], "user:1"),
        (&["keys", "it's:?"], "it's:1"),
        (&["get", "user:*"], "user:1"),
        (&["scan", "0", "MATCH", "user:*"], "user:1"),
        (&["kv", "get", "-recurse", "user:"], "user:1"),
    ] {
        let error = home.run(&[guess, &["--name", "other"]].concat()).err;
        let (_, hint) = error.trim_end().split_once("did you mean: ").expect(&error);
        runbook::follow(&home, &format!("test \"$({hint} -o name)\" = \"{key}\""));
    }
}

#[test]
fn follower_is_one_node_that_suits_the_command() {
    let cluster = TestCluster::local(5);
    let stopped = cluster.json("node stop follower")["nodes"][0].as_u64().unwrap();
    let paused = cluster.json("chaos pause follower")["fault"]["nodes"].clone();
    assert_eq!(paused.as_array().unwrap().len(), 1);
    assert_ne!(paused, json!([stopped]));
    assert_eq!(cluster.json("node start follower")["nodes"], json!([stopped]));
    cluster.ok("heal");
    cluster.ok("cluster wait --ready");

    let fault = cluster.json("chaos cut leader:follower")["fault"].clone();
    let [link] = &fault["links"].as_array().unwrap()[..] else { panic!("{fault}") };
    assert_eq!(link[0], fault["at_begin"]["leader"], "{fault}");

    let error = cluster.fails(2, "chaos kill follower,boss");
    assert!(error.contains("follower,boss\n           ^"), "{error}");
}

#[test]
fn a_client_may_still_be_called_follower() {
    let cluster = TestCluster::local(3);
    cluster.ok("env --client follower");
    cluster.ok("chaos partition 1,follower");
    let status = cluster.json("chaos status");
    assert_eq!(status["client_faults"][0]["spec"]["client"], "follower", "{status}");
}

#[test]
fn a_single_node_has_no_follower() {
    let cluster = TestCluster::local(1);
    assert!(cluster.fails(1, "node kill follower").contains("has no follower"));
}

#[test]
fn kill_and_del_say_how_they_differ_from_other_tools() {
    let cluster = TestCluster::local(3);
    let killed = cluster.run("node kill 2");
    assert_eq!(killed.out, "node 2 killed\n");
    assert!(killed.err.ends_with("until `heal`: kvctl chaos kill 2\n"), "{}", killed.err);

    for key in ["a", "b", "c d"] {
        cluster.ok(&["put", key, "1"]);
    }
    let deleted = cluster.run(&["del", "a", "c d"]);
    assert!(deleted.err.contains("for the range: kvctl del a --range 'c d'"), "{}", deleted.err);
    assert_eq!(cluster.ok("scan -o name"), "b\n");
}

#[test]
fn a_partition_that_the_shell_has_cut_short_is_explained() {
    let cluster = TestCluster::local(3);
    let mut shell = Command::new("sh");
    shell.args(["-c", "\"$0\" chaos partition 1|cat", env!("CARGO_BIN_EXE_kvctl")]);
    shell.env_clear().env("KVRAFT_HOME", cluster.path()).env("PATH", "/usr/bin:/bin");
    let note = decode_output(shell.output().unwrap()).err;
    for part in ["until healed", "cluster `default`", "kvctl chaos heal 1", "partition 1/2/3"] {
        assert!(note.contains(part), "{note}");
    }
    cluster.ok("heal 1");
    assert!(!cluster.run("chaos partition 1/2,3").err.contains("pipe"));
}

#[test]
fn a_put_through_a_node_of_the_minority_is_not_acknowledged() {
    let cluster = TestCluster::local(3);
    cluster.ok("chaos partition 1/2,3");
    cluster.fails(3, "put k minority --node 1 --timeout 1s");
    wait_until("the majority does not write", || cluster.run("put k majority --node 2").code == 0);
}
