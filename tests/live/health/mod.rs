//! The judgement of health, compared with what a client really gets.

mod alarms;
mod faults;
mod leader_change;

use serde_json::Value;

use crate::support::Home;
use crate::support::wait::wait_for;

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

fn ok(home: &Home, line: &str) -> String {
    home.ok(line)
}

fn status(home: &Home, options: &str) -> Value {
    home.json(&format!("cluster status {options}"))
}

fn has_problem(status: &Value, kind: &str) -> bool {
    status["problems"].as_array().unwrap().iter().any(|problem| problem["kind"] == kind)
}

/// Starts three members of a real etcd.
fn etcd_cluster(flags: &str) -> Home {
    let (home, etcd) = (Home::new(), std::env::var("ETCD").unwrap_or("etcd".into()));
    ok(&home, &format!("cluster up -n 3 --engine etcd --binary {etcd} {flags}"));
    home
}

/// Returns the option with which kvctl reaches the cluster without its supervisor.
fn endpoints_option(home: &Home) -> String {
    format!("--endpoints {}", ok(home, "env -o name").trim().replace('\n', ","))
}

/// True if a client can write a key and read it.
fn serves(home: &Home) -> bool {
    let succeeds = |line| home.run(line).code == 0;
    succeeds("put probe value --timeout 2s") && succeeds("get probe --timeout 2s")
}

/// Waits until the status says `health`, and real requests agree with it. Returns that status.
fn assert_health(home: &Home, options: &str, health: &str, cause: &str) -> Value {
    assert_health_while(home, options, health, cause, || ())
}

/// Same as [`assert_health`], but calls `keep_cause` after each look that disagrees.
fn assert_health_while(
    home: &Home,
    options: &str,
    health: &str,
    cause: &str,
    mut keep_cause: impl FnMut(),
) -> Value {
    wait_for(|| {
        let (serves, status) = (serves(home), status(home, options));
        if status["health"] == health && serves == (health != "not-ready") {
            assert!(serves || status["ready"] == false, "{cause}: {status:#}");
            return Ok(status);
        }
        keep_cause();
        let (said, problems) = (&status["health"], &status["problems"]);
        Err(format!("{cause}: expected {health}, but got {said} and serves={serves}: {problems:#}"))
    })
}
