//! The judgement of health, compared with what a client really gets.

mod alarms;
mod faults;
mod sick_nodes;

use serde_json::Value;

use crate::support::{TestCluster, wait_for};

fn status(cluster: &TestCluster, options: &str) -> Value {
    cluster.json(&format!("cluster status {options}"))
}

fn has_problem(status: &Value, kind: &str) -> bool {
    status["problems"].as_array().unwrap().iter().any(|problem| problem["kind"] == kind)
}

/// Returns the option with which kvctl reaches the cluster without its supervisor.
fn endpoints_option(cluster: &TestCluster) -> String {
    format!("--endpoints {}", cluster.endpoints().join(","))
}

/// True if a client can write a key and read it.
fn serves(cluster: &TestCluster) -> bool {
    let succeeds = |line| cluster.run(line).code == 0;
    succeeds("put probe value --timeout 2s") && succeeds("get probe --timeout 2s")
}

/// Waits until the status says `health`, and real requests agree with it. Returns that status.
fn assert_health(cluster: &TestCluster, options: &str, health: &str, cause: &str) -> Value {
    assert_health_while(cluster, options, health, cause, || ())
}

/// Same as [`assert_health`], but calls `keep_cause` after each look that disagrees.
fn assert_health_while(
    cluster: &TestCluster,
    options: &str,
    health: &str,
    cause: &str,
    mut keep_cause: impl FnMut(),
) -> Value {
    wait_for(|| {
        let serves = serves(cluster);
        let status = status(cluster, options);
        if status["health"] == health && serves == (health != "not-ready") {
            assert!(serves || status["ready"] == false, "{cause}: {status:#}");
            return Ok(status);
        }
        keep_cause();
        let said = &status["health"];
        let problems = &status["problems"];
        Err(format!("{cause}: expected {health}, but got {said} and serves={serves}: {problems:#}"))
    })
}
