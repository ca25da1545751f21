//! Scenarios on running clusters: `kvctl chaos run` and `kvctl chaos lint`.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use crate::support::node_limit;
use crate::support::wait::wait_until;
use crate::support::{Home, TestCluster, decode_output};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

fn shipped(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("ops/scenarios").join(name)
}

/// Runs kvctl in an empty home. Returns the exit code, standard output and standard error.
fn kvctl(arguments: &[&str]) -> (i32, String, String) {
    // The cluster of a scenario has the default timings, and its expectations have time limits.
    node_limit::reserve_a_core();
    let ended = Home::new().run(arguments);
    (ended.code, ended.out, ended.err)
}

/// Returns a scenario that leaves a busy machine time for an election.
fn short(expectation: &str, more: &str) -> String {
    format!(
        "name = \"short\"\nteaches = \"Something.\"\nnodes = 3\nlasts = \"10s\"\n\
         expect = [\"the verdict holds\", \"all replicas are equal\"]\n\n[[step]]\n\
         when = \"20 writes\"\ndo = \"isolate leader\"\nfor = \"4s\"\n\
         expect = \"{expectation}\"\n{more}"
    )
}

fn write(text: &str) -> (tempfile::TempDir, String) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("short.toml");
    std::fs::write(&path, text).unwrap();
    let path = path.display().to_string();
    (directory, path)
}

#[test]
fn expectations_are_evaluated_and_reported() {
    let (_directory, path) = write(&short("a new leader within 30s", ""));
    // A deadline after the end of the scenario is refused, with its line number.
    let (code, out, _) = kvctl(&["chaos", "lint", &path]);
    assert!(code == 2 && out.contains("short.toml:11:10: 30s is longer than"), "{out}");
    let (_directory, path) = write(&short("at least 1 election", "then = \"ready within 3s\"\n"));
    let (code, out, err) = kvctl(&["chaos", "run", &path, "--up", "-o", "json"]);
    assert!(code == 0 || code == 5, "{code}: {out} {err}");
    let report: serde_json::Value = serde_json::from_str(&out).unwrap();
    assert_eq!(report["scenario"], "short");
    assert_eq!(report["expectations"][0]["text"], "at least 1 election");
    assert_eq!(report["expectations"][0]["held"], "yes", "{out}");
    assert!(report["steps"][0]["began_seconds"].is_number(), "{out}");
    assert_eq!(report["expectations"][2]["held"], "yes", "the verdict: {out}");
}

#[test]
#[ignore = "slow"]
fn a_failed_expectation_exits_with_4() {
    let (_directory, path) = write(&short("no election", ""));
    let (code, out, err) = kvctl(&["chaos", "run", &path, "--up"]);
    assert_eq!(code, 4, "{out} {err}");
    let line = out.lines().find(|line| line.contains("no election")).unwrap_or_default();
    assert!(line.contains("NO") && !line.contains("0 elections"), "{out}");
    assert!(out.contains(" s  isolate "), "steps are printed as they happen: {out}");
}

#[test]
fn a_scenario_that_does_not_fit_the_cluster_is_refused_with_its_line() {
    let cluster = TestCluster::local(3);
    let five = shipped("paused-leader.toml").display().to_string();
    let message = cluster.fails(2, &["chaos", "run", &five]);
    assert!(message.contains("the scenario is for 5 nodes, but the cluster has 3"), "{message}");
    assert!(message.contains("paused-leader.toml:7:9"), "{message}");
    assert!(message.contains("--up"), "{message}");
    let (code, _, err) = kvctl(&["chaos", "run", &five]);
    assert!(code == 1 && err.contains("cluster up") && err.contains("--up"), "{err}");
    let (_directory, path) = write(&short("no election", "\n[[step]]\ndo = \"isolate 7\"\n"));
    let message = cluster.fails(2, &["chaos", "run", &path]);
    assert!(message.contains("there is no node 7") && message.contains("no end"), "{message}");
}

/// Runs on an existing cluster, where no fault may remain active afterwards.
#[test]
#[ignore = "slow"]
fn half_dead_leader() {
    let cluster = TestCluster::local(3);
    let path = shipped("half-dead-leader.toml").display().to_string();
    let out = cluster.ok(&["chaos", "run", &path]);
    assert!(out.contains("node 1 leads") && out.contains("valid: "), "{out}");
    assert_eq!(cluster.ok("chaos status"), "no fault is active\n");
}

#[test]
#[ignore = "slow"]
fn all_killed() {
    let path = shipped("all-killed.toml").display().to_string();
    let (code, out, err) = kvctl(&["chaos", "run", &path, "--up"]);
    assert_eq!(code, 0, "{out} {err}");
}

/// Returns a scenario with lease reads, in which the isolated leader's clock runs at `rate`.
fn lease(rate: &str) -> String {
    format!(
        "name = \"short\"\nteaches = \"Something.\"\nnodes = 3\nlasts = \"6s\"\nlease = true\n\
         expect = \"the verdict holds\"\n\n\
         [workload]\nclients = 12\nkeys = 2\nreads = \"70%\"\npause = \"5ms\"\n\n\
         [[step]]\ndo = \"leader transfer 1\"\n\n\
         [[step]]\nwhen = \"ready\"\ndo = \"clock drift 1 {rate}\"\nfor = \"4s\"\n\n\
         [[step]]\nwait = \"500ms\"\ndo = \"isolate 1\"\nfor = \"2500ms\"\n"
    )
}

#[test]
#[ignore = "slow"]
fn clock_drift_beyond_the_lease_bound_is_caught() {
    let (directory, path) = write(&lease("0.1"));
    let history = directory.path().join("history.jsonl").display().to_string();
    // A run shows the fault only if a client reads at the old leader at the right moment.
    let run = |seed| kvctl(&["chaos", "run", &path, "--up", "--history", &history, "--seed", seed]);
    let mut runs = ["0", "1", "2", "3", "4", "5"].into_iter().map(run);
    let (code, out, err) = runs.find(|(code, ..)| *code != 0).expect("a run with a stale read");
    assert_eq!(code, 4, "{out} {err}");
    assert!(out.contains("linearizability of `scenario/"), "{out}");
    let read = out.lines().find(|line| line.contains("(at node 1) read")).unwrap_or_default();
    assert!(read.contains("and received"), "the old leader's read is the stale one: {out}");
    // The history outlives the cluster.
    let (code, out, _) = kvctl(&["check", &history]);
    assert_eq!(code, 4, "{out}");
}

#[test]
#[ignore = "slow"]
fn clock_drift_within_the_lease_bound_is_harmless() {
    let (_directory, path) = write(&lease("0.98"));
    let home = Home::new();
    let report = home.json(&["chaos", "run", &path, "--up"]);
    assert_eq!(report["verdict"], "valid", "{report:#}");
    let history = report["history"]["path"].as_str().unwrap();
    assert!(history.starts_with(home.path().join(".verify").to_str().unwrap()), "{history}");
    home.ok(&["check", history]);
}

/// Starts a scenario, and waits until one of its faults is active.
fn start_scenario(home: &Home, scenario: &str) -> std::process::Child {
    let mut command = home.command(&["chaos", "run", scenario]);
    let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let has_active_fault = || !home.json("chaos status")["faults"].as_array().unwrap().is_empty();
    wait_until("a fault is in force", has_active_fault);
    child
}

#[test]
#[ignore = "slow"]
fn a_run_reaches_its_verdict_despite_a_supervisor_crash() {
    let cluster = TestCluster::local(3);
    let path = shipped("half-dead-leader.toml").display().to_string();
    let child = start_scenario(&cluster, &path);
    let pid = cluster.json("cluster status")["supervisor_pid"].as_i64().unwrap() as i32;
    kill(Pid::from_raw(pid), Signal::SIGKILL).unwrap();
    let ended = decode_output(child.wait_with_output().unwrap());
    assert_eq!(ended.code, 0, "{}{}", ended.out, ended.err);
    assert!(ended.err.contains("a new one has adopted the nodes"), "{}", ended.err);
    assert_eq!(cluster.ok("chaos status"), "no fault is active\n");
}

#[test]
fn killing_the_command_leaves_no_fault() {
    let cluster = TestCluster::local(3);
    let (_directory, path) = write(&short("at least 1 election", ""));
    let mut child = start_scenario(&cluster, &path);
    child.kill().unwrap();
    child.wait().unwrap();
    wait_until("it ends in its time", || cluster.ok("chaos status") == "no fault is active\n");
    cluster.ok("cluster wait --ready");
    cluster.ok("put a b");
}

#[test]
fn a_node_that_was_already_stopped_is_ignored() {
    let cluster = TestCluster::local(3);
    cluster.ok("node stop 3");
    let text = "name = \"short\"\nteaches = \"Something.\"\nnodes = 3\nlasts = \"2s\"\n\
                expect = [\"the verdict holds\", \"at least 5 writes\"]\n\n\
                [[step]]\nwait = \"1s\"\nexpect = \"no election\"\n";
    let (_directory, path) = write(text);
    let report = cluster.json(&["chaos", "run", &path]);
    assert_eq!(report["verdict"], "valid", "{report:#}");
}
