//! `kvctl chaos drill` from end to end: hidden faults, scoring, and cleanup.

use regex::Regex;
use serde_json::Value;

use crate::support::background::kill_process;
use crate::support::{Background, Home, TestCluster, runbook, wait_until};

/// Starts a drill, and waits until it has injected its fault.
fn start_drill(home: &Home, exercise: &str, timeout: &str) -> Background {
    let options = format!("--within 200ms -o json --exercise {exercise} --patience {timeout}");
    // The event follows the write to disk, so the fault then survives a supervisor crash.
    let begun = || home.ok("cluster events --lines 1000").matches("fault-began").count();
    let before = begun();
    let mut drill = home.spawn(&format!("chaos drill {options}"));
    drill.close_input();
    wait_until("something has gone wrong", || begun() > before);
    drill
}

fn score(drill: Background, code: i32) -> Value {
    let ended = drill.wait_for_exit();
    assert_eq!(ended.code, code, "{}{}", ended.out, ended.err);
    serde_json::from_str(&ended.out).unwrap()
}

/// Returns the nodes that are in this state.
fn nodes(home: &Home, state: &str) -> Vec<String> {
    let status = home.json("cluster status");
    let nodes = status["nodes"].as_array().unwrap().iter();
    nodes.filter(|node| node["state"] == state).map(|node| node["node"].to_string()).collect()
}

/// Returns the commands with which the runbooks repair the fault of an exercise.
fn printed_repair(home: &Home, exercise: &str) -> String {
    let first_block = |page, heading| runbook::blocks(page, heading).remove(0);
    // Runs `block` for each node in `state`, in place of the runbook's node 3.
    let for_each = |state, block: &str| {
        wait_until("no node has failed", || !nodes(home, state).is_empty());
        String::from_iter(
            nodes(home, state).iter().map(|it| block.replace(" 3", &format!(" {it}"))),
        )
    };
    let bring_back = |state| {
        let choices = first_block("member-down", "2. Bring the node back");
        let line = choices.lines().find(|line| line.ends_with(state)).unwrap();
        for_each(state, &format!("{line}\n")) + &first_block("member-down", "4. Confirm")
    };
    match exercise {
        "dead-follower" | "dead-leader" | "rotten-log" => bring_back("stopped"),
        "frozen-leader" => bring_back("paused"),
        "lost-majority" => {
            wait_until("a majority runs", || nodes(home, "stopped").len() == 2);
            for_each("stopped", &first_block("quorum-loss", "1. Bring the nodes back"))
        }
        "cut-off-leader" | "deaf-leader" | "slow-network" | "lossy-network" | "full-disk"
        | "slow-disks" => first_block("fault-left-in-force", "2. Heal it"),
        _ => panic!("no runbook repairs {exercise}"),
    }
}

#[test]
#[ignore = "slow"]
fn the_runbooks_repair_every_exercise() {
    let manual = include_str!("../../../docs/drills.md");
    let table = manual.split("\n## ").find(|it| it.starts_with("Exercises")).unwrap();
    let row = Regex::new(r"\n\| `(\w[\w-]+)`").unwrap();
    let exercises: Vec<_> = row.captures_iter(table).map(|found| found[1].to_owned()).collect();
    assert!(exercises.len() > 10, "{exercises:?}");
    let cluster = TestCluster::local(3);
    for exercise in exercises {
        let drill = start_drill(&cluster, &exercise, "5m");
        runbook::follow(&cluster, &printed_repair(&cluster, &exercise));
        let score = score(drill, 0);
        assert_eq!(score["needless"], 0, "{score:#}");
        cluster.ok(&["put", &exercise, "repaired"]);
    }
}

#[test]
fn the_score_reveals_the_fault_and_needless_actions() {
    let cluster = TestCluster::local(5);
    let drill = start_drill(&cluster, "dead-leader", "5m");
    // Neither the list of faults nor the events reveal the fault.
    let faults = cluster.json("chaos status");
    assert_eq!(faults["faults"][0]["wish"], serde_json::json!({ "kind": "hidden" }));
    assert_eq!(faults["faults"][0].get("nodes"), None);
    // The cluster's status does not even show that there is a fault.
    let status = cluster.run("cluster status");
    assert!(!status.err.contains("injected"), "{}", status.err);
    assert_eq!(cluster.json("cluster status")["faults"], 0);
    let events = cluster.ok("cluster events");
    let began = events.lines().find(|line| line.contains("fault-began")).unwrap();
    assert!(began.contains("something") && !began.contains("leader"), "{began}");

    wait_until("the status shows which nodes are down", || nodes(&cluster, "stopped").len() == 1);
    let healthy = nodes(&cluster, "running").remove(0);
    cluster.ok(&["node", "restart", &healthy]);
    runbook::follow(&cluster, &printed_repair(&cluster, "dead-leader"));
    let score = score(drill, 0);
    assert_eq!((&score["exercise"], &score["needless"]), (&"dead-leader".into(), &1.into()));
    let actions = score["deeds"].as_array().unwrap();
    let helped: Vec<_> = actions.iter().map(|action| action["helped"].as_bool().unwrap()).collect();
    assert_eq!(helped, [false, true], "{score:#}");
    let seconds = |name: &str| score[name].as_f64().unwrap();
    assert!(seconds("noticed_seconds") <= seconds("mended_seconds"), "{score:#}");
    assert_eq!((&score["verdict"], &score["violated_keys"]), (&"valid".into(), &0.into()));
    assert!(score["acknowledged_writes"].as_u64().unwrap() > 0, "{score:#}");
    assert_eq!(cluster.ok("chaos status"), "no fault is active\n");

    let drill = start_drill(&cluster, "cut-off-leader", "5m");
    runbook::follow(&cluster, &printed_repair(&cluster, "cut-off-leader"));
    let score = self::score(drill, 0);
    assert_eq!((&score["needless"], &score["verdict"]), (&0.into(), &"valid".into()), "{score:#}");
}

#[test]
fn an_unrepaired_fault_is_healed_when_the_drill_ends() {
    let cluster = TestCluster::local(3);
    let drill = start_drill(&cluster, "frozen-leader", "1s");
    cluster.fails(1, "chaos drill", "faults already active");
    let score = score(drill, 4);
    assert_eq!((&score["mended_seconds"], &score["noticed_seconds"]), (&Value::Null, &Value::Null));
    // The report agrees with the exit code, although the data is fine.
    let page = std::fs::read_to_string(score["report"].as_str().unwrap()).unwrap();
    assert!(page.contains(r#"{"verdict":"violation""#) && page.contains("repaired in time"));
    assert_eq!(score["verdict"], "valid", "{score:#}");
    assert_eq!(cluster.ok("chaos status"), "no fault is active\n");
    cluster.ok("cluster wait --ready");
    assert_eq!(nodes(&cluster, "running").len(), 3);
}

#[test]
fn a_drill_outlives_its_supervisor_and_leaves_evidence() {
    let cluster = TestCluster::local(3);
    let drill = start_drill(&cluster, "cut-off-leader", "5m");
    kill_process(&cluster.status()["supervisor_pid"]);
    // The next command starts a new supervisor, which also keeps the fault hidden.
    wait_until("it is still there", || cluster.ok("chaos status").contains("something"));
    cluster.ok("chaos heal");
    let score = score(drill, 0);
    assert_eq!(score["verdict"], "valid", "{score:#}");
    cluster.ok(&["check", score["history"].as_str().unwrap()]);
    let page = std::fs::read_to_string(score["report"].as_str().unwrap()).unwrap();
    assert!(page.contains("cut-off-leader"));
}
