//! Scenarios on running clusters: `kvctl chaos run` and `kvctl chaos lint`.

use crate::support::background::kill_process;
use crate::support::{Background, CommandOutput, Home, TestCluster, node_limit, wait_until};

fn shipped(name: &str) -> String {
    format!("{}/ops/scenarios/{name}", env!("CARGO_MANIFEST_DIR"))
}

/// The cluster of `--up` has the default timings, and a scenario's expectations have time limits.
fn home_with_a_core() -> Home {
    node_limit::reserve_a_core();
    Home::new()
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

fn write(home: &Home, text: &str) -> String {
    let path = home.file("short.toml");
    std::fs::write(&path, text).unwrap();
    path
}

/// Returns the JSON from which an HTML report draws itself.
fn data_of_report(path: &str) -> serde_json::Value {
    let page = std::fs::read_to_string(path).unwrap();
    let start = page.find("{\"verdict\"").unwrap();
    serde_json::Deserializer::from_str(&page[start..]).into_iter().next().unwrap().unwrap()
}

#[test]
fn expectations_are_evaluated_and_reported() {
    let home = home_with_a_core();
    let path = write(&home, &short("a new leader within 30s", ""));
    // A deadline after the end of the scenario is refused, with its line number.
    let CommandOutput { code, out, .. } = home.run(&["chaos", "lint", &path]);
    assert!(code == 2 && out.contains("short.toml:11:10: 30s is longer than"), "{out}");
    let path = write(&home, &short("at least 1 election", "then = \"ready within 3s\"\n"));
    let CommandOutput { code, out, err } = home.run(&["chaos", "run", &path, "--up", "-o", "json"]);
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
    let home = home_with_a_core();
    let path = write(&home, &short("no election", ""));
    let report = home.file("report.html");
    let junit = home.file("junit.xml");
    let CommandOutput { code, out, err } =
        home.run(&["chaos", "run", &path, "--up", "--report", &report, "--junit", &junit]);
    assert_eq!(code, 4, "{out} {err}");
    let junit = std::fs::read_to_string(junit).unwrap();
    let (_, case) = junit.split_once(": no election\"").expect(&junit);
    assert!(case.lines().nth(1).unwrap().contains("<failure"), "{junit}");
    let data = data_of_report(&report);
    let reason = data["summary"]["reason"].as_str().unwrap();
    assert!(reason.starts_with("`no election` did not hold"), "{reason}");
    assert_eq!(out.lines().last().unwrap(), format!("violation: {reason}"));
    assert_eq!(data["verdict"], "violation");
    assert_eq!(data["expectations"][0]["held"], "no");
    let line = out.lines().find(|line| line.contains("no election")).unwrap_or_default();
    assert!(line.contains("NO") && !line.contains("0 elections"), "{out}");
    assert!(out.contains(" s  isolate "), "steps are printed as they happen: {out}");
}

/// Runs on an existing cluster, where no fault may remain active afterwards.
#[test]
#[ignore = "slow"]
fn half_dead_leader() {
    let cluster = TestCluster::local(3);
    let path = shipped("half-dead-leader.toml");
    let out = cluster.ok(&["chaos", "run", &path]);
    assert!(out.contains("node 1 leads") && out.contains("valid: "), "{out}");
    assert_eq!(cluster.ok("chaos status"), "no fault is active\n");
}

#[test]
#[ignore = "slow"]
fn all_killed() {
    home_with_a_core().ok(&["chaos", "run", &shipped("all-killed.toml"), "--up"]);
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
    let home = home_with_a_core();
    let path = write(&home, &lease("0.1"));
    let history = home.file("history.jsonl");
    // A run shows the fault only if a client reads at the old leader at the right moment.
    let run =
        |seed| home.run(&["chaos", "run", &path, "--up", "--history", &history, "--seed", seed]);
    let mut runs = ["0", "1", "2", "3", "4", "5"].into_iter().map(run);
    let CommandOutput { code, out, err } =
        runs.find(|it| it.code != 0).expect("a run with a stale read");
    assert_eq!(code, 4, "{out} {err}");
    assert!(out.contains("linearizability of `scenario/"), "{out}");
    let read = out.lines().find(|line| line.contains("(at node 1) read")).unwrap_or_default();
    assert!(read.contains("and received"), "the old leader's read is the stale one: {out}");
    // The history outlives the cluster.
    let CommandOutput { code, out, .. } = home.run(&["check", &history]);
    assert_eq!(code, 4, "{out}");
}

#[test]
#[ignore = "slow"]
fn clock_drift_within_the_lease_bound_is_harmless() {
    let home = home_with_a_core();
    let path = write(&home, &lease("0.98"));
    let report = home.json(&["chaos", "run", &path, "--up"]);
    assert_eq!(report["verdict"], "valid", "{report:#}");
    let history = report["history"]["path"].as_str().unwrap();
    assert!(history.starts_with(home.path().join(".verify").to_str().unwrap()), "{history}");
    home.ok(&["check", history]);
}

/// Starts a scenario, and waits until one of its faults is active.
fn start_scenario(cluster: &TestCluster, scenario: &str) -> Background {
    let run = cluster.spawn(&["chaos", "run", scenario]);
    wait_until("no fault is active", || cluster.json("chaos status")["faults"][0].is_object());
    run
}

#[test]
#[ignore = "slow"]
fn a_run_reaches_its_verdict_despite_a_supervisor_crash() {
    let cluster = TestCluster::local(3);
    let path = shipped("half-dead-leader.toml");
    let run = start_scenario(&cluster, &path);
    kill_process(&cluster.status()["supervisor_pid"]);
    let ended = run.wait_for_exit();
    assert_eq!(ended.code, 0, "{}{}", ended.out, ended.err);
    assert!(ended.err.contains("a new one has adopted the nodes"), "{}", ended.err);
    assert_eq!(cluster.ok("chaos status"), "no fault is active\n");
}

#[test]
fn killing_the_command_leaves_no_fault() {
    let cluster = TestCluster::local(3);
    let path = write(&cluster, &short("at least 1 election", ""));
    drop(start_scenario(&cluster, &path));
    wait_until("it ends in its time", || cluster.ok("chaos status") == "no fault is active\n");
    cluster.ok("cluster wait --ready");
    cluster.ok("put a b");
}

/// Returns a scenario that no test waits for. Its second step is far away.
fn endless() -> String {
    let later = "[[step]]\nat = \"50m\"\ndo = \"snapshot now\"\nexpect = \"at least 1 write\"\n";
    short("at least 9 elections", later).replace("10s", "60m").replace("4s", "40m")
}

#[test]
fn an_interrupted_run_reports_the_part_that_ran() {
    let cluster = TestCluster::local(3);
    let path = write(&cluster, &endless());
    let report = cluster.file("report.html");
    let run = cluster.spawn(&["chaos", "run", &path, "--report", &report, "-o", "json"]);
    wait_until("no fault is active", || cluster.json("chaos status")["faults"][0].is_object());
    let CommandOutput { code, out, err } = run.interrupt();
    assert_eq!(code, 130, "{out} {err}");
    let printed: serde_json::Value = serde_json::from_str(&out).unwrap();
    assert!(printed["interrupted"] == true && printed["verdict"] == "unknown", "{out}");
    let data = data_of_report(&report);
    assert_eq!(data["verdict"], "unknown");
    assert_eq!(data["expectations"], printed["expectations"]);
    assert_eq!(data["injuries"][0]["kind"], "isolate");
    assert_eq!(cluster.ok("chaos status"), "no fault is active\n");

    // A run that ends without a verdict leaves this report as it is.
    let run = cluster.spawn(&["chaos", "run", &path, "--report", &report]);
    wait_until("no fault is active", || cluster.json("chaos status")["faults"][0].is_object());
    drop(run);
    assert_eq!(data_of_report(&report), data);
}
