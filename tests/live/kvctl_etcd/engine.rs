//! A real etcd under the supervisor.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use super::real_etcd::words;
use crate::support::Home;
use crate::support::http::HttpClient;
use crate::support::wait::wait_until;

pub fn engine() -> String {
    let etcd = std::env::var("ETCD").unwrap_or("etcd".into());
    format!("--engine etcd --binary {etcd} --etcd-flag --strict-reconfig-check=false")
}

fn up(nodes: u32) -> Home {
    let home = Home::new();
    // Neither variable may reach etcd.
    let mut up = home.command(&words(&format!("cluster up -n {nodes} {}", engine())));
    let output = up.envs([("NO_PROXY", "*"), ("ETCD_NAME", "other")]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    home
}

fn status(home: &Home) -> Value {
    home.json("cluster status")
}

fn eventually(home: &Home, line: &str) {
    wait_until(line, || home.run(line).code == 0);
}

#[test]
#[ignore = "needs etcd"]
fn a_partition_outlives_the_supervisor_and_a_restart() {
    let home = up(3);
    home.ok("chaos partition 1|2,3");
    let before = status(&home);
    kill(Pid::from_raw(before["supervisor_pid"].as_i64().unwrap() as i32), Signal::SIGKILL)
        .unwrap();
    eventually(&home, "get a --prefix --node 2 --timeout 1s");
    home.fails(3, "get a --node 1 --timeout 500ms");
    assert_eq!(status(&home)["nodes"][0]["pid"], before["nodes"][0]["pid"]);
    home.ok("node restart 1");
    eventually(&home, "put a 1");
    home.fails(3, "get a --node 1 --timeout 500ms");
    home.ok("chaos heal");
    eventually(&home, "get a --node 1");
    assert!(home.ok("cluster down").contains("processes 0, sockets 0, ports 0"));
    assert!(home.fails(1, "put a 2").contains("not running"));
}

#[test]
#[ignore = "needs etcd"]
fn members_join_lead_and_leave_over_links_that_can_be_slow() {
    let home = up(1);
    home.ok("put a 1");
    home.ok("member add");
    home.ok("chaos delay 50ms");
    let is_delayed =
        |link: &Value| link["delivery_micros"].as_u64() > Some(500_000) && link["faulted"] != 0;
    wait_until("no delay", || is_delayed(&status(&home)["nodes"][0]["report"]["links"][0]));
    home.ok("chaos rate 50kB");
    home.fails(3, &["put", "large", &"x".repeat(100_000), "--timeout", "1s"]);
    home.ok("chaos heal");
    home.ok("member remove 1");
    assert_eq!((home.leader(), home.ok("get a").trim()), (2, "1"));
    assert!(!home.ok("cluster events").contains("node-exited"));
}

#[test]
#[ignore = "needs etcd"]
fn syncs_stall_and_fail_and_the_rest_is_refused_by_name() {
    let home = up(1);
    let metrics =
        HttpClient::at(status(&home)["nodes"][0]["http"].as_str().unwrap()).get("/metrics");
    for line in ["\nkvraft_role{role=\"leader\"} 1\n", "\nkvraft_log_fsync_", "\netcd_server_id{"] {
        assert!(metrics.text.contains(line), "{line}");
    }
    home.ok("chaos disk slow 1 60s");
    // A single member may acknowledge one write before its sync (etcd-io/etcd#14370).
    wait_until("no write waits", || home.run("put a 1 --timeout 500ms").code == 3);
    home.ok("chaos heal");
    home.ok("put a 2");
    home.ok("chaos disk sync-error 1");
    home.run("put b 1 --timeout 500ms");
    wait_until("no reason", || home.ok("cluster events").contains("input/output error"));
    assert!(home.ok("cluster logs --level error").contains("input/output error"));
    eventually(&home, "get a");
    for (code, line, name) in [
        (1, "chaos disk full 1", "`disk-full`"),
        (2, "chaos drill --exercise lossy-network", "`loss`"),
        (2, "verify --users", "--users"),
        (
            2,
            concat!("chaos run ", env!("CARGO_MANIFEST_DIR"), "/ops/scenarios/lossy-wan.toml"),
            "`loss`",
        ),
        (2, "cluster fork copy", "cluster fork"),
        (2, "cluster up --engine kvraft", "the engine etcd"),
    ] {
        assert!(home.fails(code, &words(line)).contains(name), "{line}");
    }
}

#[test]
#[ignore = "needs etcd"]
fn a_test_meets_the_faults_of_its_client() {
    let test = "--runs 1 --repeat 0 --faults error -- kvctl put a 1 --timeout 1s";
    let ended = Home::new().run(&words(&format!("chaos test -n 1 {} {test}", engine())));
    assert!(
        ended.out.contains("without faults: passed") && ended.out.contains("(fired "),
        "{}",
        ended.out
    );
}

#[test]
fn an_unusable_etcd_or_option_creates_no_cluster() {
    let home = Home::new();
    let old = home.path().join("old-etcd");
    fs::write(&old, "#!/bin/sh\necho etcd Version: 3.3.25\n").unwrap();
    fs::set_permissions(&old, fs::Permissions::from_mode(0o700)).unwrap();
    for (code, options, why) in [
        (1, "--engine etcd --binary no-such-etcd", "install etcd 3.4"),
        (1, "--engine etcd --binary true", "is not etcd"),
        (2, "--engine etcd --binary true --etcd-flag --data-dir=x", "--data-dir cannot"),
        (2, "--binary true", "need --engine etcd"),
        (1, &format!("--engine etcd --binary {}", old.display()), "3.3.25, which is not supported"),
    ] {
        let error = home.fails(code, &words(&format!("cluster up {options}")));
        assert!(error.contains(why) && !home.path().join("default").exists(), "{error}");
    }
}
