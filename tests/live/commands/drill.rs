//! `kvctl chaos drill` from end to end: hidden faults, scoring, and cleanup.

use std::process::{Child, Stdio};

use crate::support::kvctl_home::{Home, decode_output};
use crate::support::wait::wait_until;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

/// Starts a drill, and waits until it has injected its fault.
fn start_drill(home: &Home, exercise: &str, timeout: &str) -> Child {
    let arguments = ["chaos", "drill", "--within", "200ms", "-o", "json", "--exercise", exercise];
    let mut command = home.command(&[&arguments[..], &["--patience", timeout]].concat());
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    // The event follows the write to disk, so the fault then survives a supervisor crash.
    let begun = || home.ok(&["cluster", "events"]).matches("fault-began").count();
    let before = begun();
    let child = command.spawn().unwrap();
    wait_until("something has gone wrong", || begun() > before);
    child
}

fn score(child: Child, code: i32) -> Value {
    let ended = decode_output(child.wait_with_output().unwrap());
    assert_eq!(ended.code, code, "{}{}", ended.out, ended.err);
    serde_json::from_str(&ended.out).unwrap()
}

/// Returns the nodes that are in this state.
fn nodes(home: &Home, state: &str) -> Vec<String> {
    let status = home.json(&["cluster", "status"]);
    let nodes = status["nodes"].as_array().unwrap().iter();
    nodes.filter(|node| node["state"] == state).map(|node| node["node"].to_string()).collect()
}

#[test]
fn the_score_reveals_the_fault_and_needless_actions() {
    let home = Home::with(5);
    let drill = start_drill(&home, "dead-leader", "5m");
    // Neither the list of faults nor the events reveal the fault.
    let faults = home.json(&["chaos", "status"]);
    assert_eq!(faults["faults"][0]["wish"], serde_json::json!({ "kind": "hidden" }));
    assert_eq!(faults["faults"][0].get("nodes"), None);
    // The cluster's status does not even show that there is a fault.
    let status = home.run(&["cluster", "status"]);
    assert!(!status.err.contains("injected"), "{}", status.err);
    assert_eq!(home.json(&["cluster", "status"])["faults"], 0);
    let events = home.ok(&["cluster", "events"]);
    let began = events.lines().find(|line| line.contains("fault-began")).unwrap();
    assert!(began.contains("something") && !began.contains("leader"), "{began}");

    wait_until("the status shows which nodes are down", || nodes(&home, "stopped").len() == 1);
    let dead = nodes(&home, "stopped").remove(0);
    let healthy = nodes(&home, "running").remove(0);
    home.ok(&["node", "restart", &healthy]);
    home.ok(&["node", "start", &dead]);
    let score = score(drill, 0);
    assert_eq!((&score["exercise"], &score["needless"]), (&"dead-leader".into(), &1.into()));
    let actions = score["deeds"].as_array().unwrap();
    let helped: Vec<_> = actions.iter().map(|action| action["helped"].as_bool().unwrap()).collect();
    assert_eq!(helped, [false, true], "{score:#}");
    let seconds = |name: &str| score[name].as_f64().unwrap();
    assert!(seconds("noticed_seconds") <= seconds("mended_seconds"), "{score:#}");
    assert_eq!((&score["verdict"], &score["violated_keys"]), (&"valid".into(), &0.into()));
    assert!(score["acknowledged_writes"].as_u64().unwrap() > 0, "{score:#}");
    assert_eq!(home.ok(&["chaos", "status"]), "no fault is active\n");

    let drill = start_drill(&home, "cut-off-leader", "5m");
    home.ok(&["chaos", "heal"]);
    let score = self::score(drill, 0);
    assert_eq!((&score["needless"], &score["verdict"]), (&0.into(), &"valid".into()), "{score:#}");
}

#[test]
fn an_unrepaired_fault_is_healed_when_the_drill_ends() {
    let home = Home::with(3);
    let drill = start_drill(&home, "frozen-leader", "1s");
    assert!(home.fails(1, &["chaos", "drill"]).contains("faults already active"));
    let score = score(drill, 4);
    assert_eq!((&score["mended_seconds"], &score["noticed_seconds"]), (&Value::Null, &Value::Null));
    assert_eq!(home.ok(&["chaos", "status"]), "no fault is active\n");
    home.ok(&["cluster", "wait", "--ready"]);
    assert_eq!(nodes(&home, "running").len(), 3);
}

#[test]
fn a_drill_outlives_its_supervisor_and_leaves_evidence() {
    let home = Home::with(3);
    let drill = start_drill(&home, "cut-off-leader", "5m");
    let pid = home.json(&["cluster", "status"])["supervisor_pid"].as_i64().unwrap() as i32;
    kill(Pid::from_raw(pid), Signal::SIGKILL).unwrap();
    // The next command starts a new supervisor, which also keeps the fault hidden.
    wait_until("it is still there", || home.ok(&["chaos", "status"]).contains("something"));
    home.ok(&["chaos", "heal"]);
    let score = score(drill, 0);
    assert_eq!(score["verdict"], "valid", "{score:#}");
    home.ok(&["check", score["history"].as_str().unwrap()]);
    let page = std::fs::read_to_string(score["report"].as_str().unwrap()).unwrap();
    assert!(page.contains("cut-off-leader"));
}
