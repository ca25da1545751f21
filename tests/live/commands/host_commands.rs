//! Commands that reach the hosts of a standalone cluster.
//!
//! Scripts stand in for ssh, journalctl and kubectl. `tests/hosts` uses the real journal.

use std::fs;
use std::io::Write;

use nix::sys::signal::Signal;
use serde_json::Value;

use crate::support::cluster::hosts::Host;
use crate::support::{Caller, CommandOutput, Kind, TestCluster, wait_for, wait_until};

const JOURNALCTL: &str = r#"for word; do case $word in
    --lines=*) lines=$word ;; --follow) follow=-f ;; esac; done
exec tail "$lines" $follow "$KVRAFT_HOME/$HOST.journal""#;

const KUBECTL: &str = r#"echo "$*" >> "$KVRAFT_HOME/kubectl.calls"
echo '2026-11-23T10:00:01.000000999Z 2026-11-23T10:00:01.000000Z  WARN a: b'
echo '2026-11-23T10:00:02.000000999Z error: it cannot start'"#;

/// Creates the hosts and their tools, without nodes.
fn stopped_hosts(count: u32) -> TestCluster {
    let cluster = TestCluster::builder(Kind::Standalone, count).without_starting();
    cluster.add_tool("journalctl", JOURNALCTL);
    cluster.add_tool("kubectl", KUBECTL);
    cluster
}

fn make_unreachable(host: &Host) {
    fs::write(format!("{}.dead", host.data.display()), "").unwrap();
}

/// Appends a line to the journal of a host. Without a `level`, systemd has written it.
fn log(host: &Host, second: u32, level: Option<&str>, message: &str) {
    let time = format!("2026-11-23T10:00:{second:02}.000000");
    let text = match level {
        Some(level) => format!("kvnode[7]: {time}Z {level:>5} {message}"),
        None => format!("systemd[1]: {message}"),
    };
    let path = host.data.with_file_name(format!("{}.journal", host.name));
    let journal = fs::File::options().create(true).append(true).open(path);
    journal.unwrap().write_all(format!("{time}+0000 host {text}\n").as_bytes()).unwrap();
}

#[track_caller]
fn assert_says(output: &CommandOutput, code: i32, text: &str) {
    let said = format!("{}{}", output.out, output.err);
    assert!(output.code == code && said.contains(text), "exit code {}: {said}", output.code);
}

/// Returns the doctor's checks, even if one has failed.
fn checks(caller: &Caller) -> Value {
    serde_json::from_str::<Value>(&caller.run("doctor -o json").out).unwrap()["checks"].take()
}

fn last_words(text: &str) -> Vec<&str> {
    text.lines().filter_map(|line| line.rsplit(' ').next()).collect()
}

#[test]
fn the_journals_are_merged_even_if_no_node_runs() {
    let cluster = stopped_hosts(3);
    let ssh = cluster.with_options(&cluster.ssh_option());
    log(&cluster.hosts[0], 1, Some("WARN"), "one");
    log(&cluster.hosts[1], 2, Some("INFO"), "two");
    log(&cluster.hosts[0], 3, None, "kvraft.service: three");
    log(&cluster.hosts[1], 4, Some("INFO"), "\u{1b}[2J four");
    make_unreachable(&cluster.hosts[2]);
    let all = ssh.run("cluster logs");
    assert_says(&all, 0, &format!("no route to {}", cluster.hosts[2].name));
    assert_eq!(last_words(&all.out), ["one", "two", "three", "four"]);
    assert!(all.out.starts_with(&format!("{} │ 2026", cluster.hosts[0].name)), "{}", all.out);
    assert!(all.out.contains(r"\u{1b}[2J"), "{}", all.out);
    assert_eq!(last_words(&ssh.ok("cluster logs -n 2")), ["three", "four"]);
    assert_eq!(last_words(&ssh.ok("cluster logs -n 2 --level warn")), ["one", "three"]);
    assert_eq!(ssh.json("cluster logs -n 1")["host"], cluster.hosts[1].name);
    assert_says(&ssh.run("cluster logs --node 1"), 1, "omit --node");
    assert_says(&cluster.run("cluster logs --exec 'false kvnode control'"), 1, "no host gave");
}

#[test]
fn following_shows_each_line_once() {
    let cluster = stopped_hosts(2);
    let ssh = cluster.with_options(&cluster.ssh_option());
    log(&cluster.hosts[0], 1, Some("INFO"), "old");
    log(&cluster.hosts[1], 2, Some("INFO"), "last");
    let follower = ssh.spawn("cluster logs -f -n 1");
    let mut seen = follower.line();
    for (at, second) in [(0, 3), (1, 4)] {
        log(&cluster.hosts[at], second, None, &format!("new-{at}"));
        seen += &format!("\n{}", follower.line());
    }
    follower.signal(Signal::SIGTERM);
    assert_eq!(follower.wait_for_exit().code, 130);
    assert_eq!(last_words(&seen), ["last", "new-0", "new-1"]);
}

#[test]
fn kubectl_keeps_its_options_for_logs_and_in_hints() {
    let cluster = stopped_hosts(1);
    let pod = &cluster.hosts[0].name;
    let exec = "kubectl -n shop exec -i {name} -c kvnode -- kvnode control";
    let logs = cluster.run(&format!("cluster logs -n 7 --exec '{exec}'"));
    assert_says(&logs, 0, "10:00:01.000000Z  WARN a: b\n");
    assert_says(&logs, 0, "10:00:02.000000Z       error: it cannot start\n");
    let calls = fs::read_to_string(cluster.path().join("kubectl.calls")).unwrap();
    assert_eq!(calls, format!("-n shop logs {pod} -c kvnode --timestamps --tail=7\n"));
    let restart = cluster.run(&format!("node restart 1 --exec '{exec}'"));
    assert_says(&restart, 1, &format!("with Kubernetes: kubectl -n shop delete pod {pod}\n"));
    assert!(!restart.err.contains("with systemd"), "{}", restart.err);
}

#[test]
fn logs_are_verified_on_their_hosts() {
    let mut cluster = TestCluster::start(Kind::Standalone, 3);
    let ssh = cluster.with_options(&cluster.ssh_option());
    cluster.ok("put k a-value-to-damage");
    assert!(ssh.ok("log verify 2").contains("the log of node 2 of"));
    let records = ssh.json("log inspect 3 --records --from 1 --to 1");
    assert_eq!(records["node"], 3);
    assert!(records["records"].as_array().unwrap().iter().all(|it| it["index"] == 1), "{records}");
    assert_says(&ssh.run("log verify 9"), 2, "the nodes are 1, 2, 3");
    let exec = format!("env kvnode control --data {}/{{host}}", cluster.path().display());
    assert_says(&cluster.run(&format!("log verify 1 --exec '{exec}'")), 0, "the log of node 1 of");

    cluster.ok("snapshot now --node 1");
    cluster.hosts.iter_mut().for_each(Host::kill);
    let name = &cluster.hosts[0].name;
    assert_says(&ssh.run("log verify 1"), 1, "log verify HOST\n");
    let snapshots = ssh.json(&format!("log inspect {name}"))["snapshots"].take();
    let file = snapshots.as_array().unwrap().last().unwrap()["file"].as_str().unwrap();
    fs::write(cluster.node_directory(1).join("log").join(file), "damage").unwrap();
    assert_says(&ssh.run(&format!("log verify {name}")), 4, "is damaged");
}

#[test]
fn the_doctor_checks_the_cluster_and_each_host() {
    let mut cluster = TestCluster::start(Kind::Standalone, 3);
    let ssh = cluster.with_options(&cluster.ssh_option());
    let api = cluster.with_options(&format!("--endpoints {}", cluster.endpoints().join(",")));
    let verdicts = |caller: &Caller, name: &str| {
        let checks = checks(caller);
        let named = checks.as_array().unwrap().iter().filter(|check| check["name"] == name);
        named.map(|check| check["verdict"].as_str().unwrap()).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(verdicts(&api, "versions"), "ok");
    // The doctor fails during an election, which a busy machine can cause at any time.
    let passes_with = |caller: &Caller, text: &str| {
        wait_until("the doctor fails", || {
            let ended = caller.run("doctor");
            assert_says(&ended, ended.code, text);
            ended.code == 0
        });
    };
    passes_with(&api, " doctor --ssh ");
    wait_until("the checks through etcd's API have a finding", || {
        let checks = checks(&api);
        let is_ok = |name: &&str| {
            checks.as_array().unwrap().iter().any(|it| it["name"] == *name && it["verdict"] == "ok")
        };
        ["alarms", "quota", "fragmentation", "lag", "hashes"].iter().all(is_ok)
    });
    assert_eq!(verdicts(&ssh, "open-files"), "ok ok ok");
    passes_with(&ssh, &format!("free at {}", cluster.node_directory(3).display()));
    assert_says(&cluster.run("doctor"), 0, "these checks are of this machine");

    cluster.host(3).kill();
    // That node may have been the leader.
    wait_until("the cluster is degraded", || verdicts(&ssh, "cluster") == "warn");
    assert_says(&ssh.run("doctor -o name"), 1, &format!("{}/node\n", cluster.hosts[2].name));
    cluster.hosts.iter_mut().for_each(Host::kill);
    make_unreachable(&cluster.hosts[0]);
    assert_eq!(verdicts(&ssh, "cluster"), "fail");
    assert_eq!(verdicts(&ssh, "host"), "fail");
    assert_eq!(verdicts(&ssh, "node"), "fail fail");
}

#[test]
fn random_faults_outlast_the_election_timeout_of_the_hosts() {
    let builder = TestCluster::builder(Kind::Standalone, 3);
    let cluster = builder.setting("timings.election_timeout_max_millis = 3000").start();
    let line = "verify --duration 60s --faults delay --workloads register --rate 20 --yes";
    let verify = cluster.spawn(&format!("{line} {}", cluster.ssh_option()));
    let fault =
        wait_for(|| cluster.json("chaos status")["faults"].get(0).cloned().ok_or("no fault"));
    verify.signal(Signal::SIGTERM);
    verify.wait_for_exit();
    let lasts = fault["until_millis"].as_u64().unwrap() - fault["since_millis"].as_u64().unwrap();
    assert!(lasts >= 2_950, "{fault}");
}
