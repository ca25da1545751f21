//! The judgement of health, compared with what a client really gets.

mod agreement;
mod alarms;
mod cases;
mod idle;
mod sick_nodes;
mod witness;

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
    wait_for(|| {
        let serves = serves(cluster);
        let status = status(cluster, options);
        if status["health"] == health && serves == (health != "not-ready") {
            assert!(serves || status["ready"] == false, "{cause}: {status:#}");
            return Ok(status);
        }
        let said = &status["health"];
        let problems = &status["problems"];
        Err(format!("{cause}: expected {health}, but got {said} and serves={serves}: {problems:#}"))
    })
}
