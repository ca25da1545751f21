//! `kvctl ops`: a real Prometheus that monitors a running cluster.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;

use crate::support::prometheus::Prometheus;
use crate::support::wait::wait_until;
use crate::support::{Home, TestCluster};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

fn sidecar(home: &Home) -> Value {
    let status = home.json("ops status");
    assert_eq!(status["side_cars"].as_array().unwrap().len(), 1, "{status}");
    status["side_cars"][0].clone()
}

fn pid(process: &Value) -> i64 {
    process["pid"].as_i64().unwrap()
}

fn kill_process(pid: i64) {
    kill(Pid::from_raw(pid.try_into().unwrap()), Signal::SIGKILL).unwrap();
}

/// Returns true if a process is alive. Zombies are still listed in `/proc`, but do not count.
fn is_alive(pid: i64) -> bool {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit_once(") ").is_some_and(|(_, rest)| !rest.starts_with('Z'))
}

fn is_back(home: &Home, old: i64) -> bool {
    let it = sidecar(home);
    it["state"] == "running" && pid(&it) != old
}

#[test]
#[ignore = "needs Prometheus"]
fn prometheus_scrapes_all_targets_across_membership_changes() {
    let cluster = TestCluster::local(1);
    cluster.ok("ops up --no-grafana");
    let prometheus = Prometheus::of_cluster(&cluster);
    let asks = |targets: &[&str]| {
        let targets: BTreeSet<String> = targets.iter().map(|it| it.to_string()).collect();
        wait_until(&format!("Prometheus does not ask {targets:?}"), || {
            prometheus.healthy() == targets
        });
    };
    asks(&["1", "supervisor"]);
    cluster.ok("member add");
    asks(&["1", "2", "supervisor"]);
    cluster.ok("member remove 2");
    asks(&["1", "supervisor"]);
}

/// Paths need escaping: Prometheus reads them as patterns, and Grafana's files have comments and
/// variables.
#[test]
#[ignore = "needs Prometheus"]
fn a_directory_of_any_name_is_monitored() {
    let directory = tempfile::Builder::new().prefix("it's [a] *\"b\" #1;").tempdir().unwrap();
    let home = Home::within(directory);
    home.ok("cluster up -n 1");
    let program = home.path().join("grafana-server");
    fs::write(&program, FAKE_GRAFANA).unwrap();
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    home.ok(&["ops", "up", "--grafana", program.to_str().unwrap()]);
    let prometheus = Prometheus::of_cluster(&home);
    let rules = prometheus.get("/api/v1/rules");
    assert!(rules["groups"].as_array().unwrap().len() > 5, "{rules}");
    wait_until("the node and the supervisor are up", || prometheus.healthy().len() == 2);
    let status = home.json("ops status");
    assert_eq!(status["problems"], Value::Array(Vec::new()), "{status}");
    let process = status["side_cars"][0]["pid"].clone();
    home.ok("cluster down");
    assert!(!is_alive(process.as_i64().unwrap()));
}

#[test]
#[ignore = "needs Prometheus"]
fn an_alert_that_fires_is_shown() {
    let cluster = TestCluster::local(3);
    cluster.ok("ops up --no-grafana --windows short");
    assert!(cluster.ok("ops status").contains("no alerts are firing"));
    cluster.ok("chaos kill 2 --for 60s");
    let shown = || cluster.json("ops status")["alerts"].clone();
    let is_down = |alert: &Value| alert["name"] == "KvraftMemberDown" && alert["node"] == 2;
    wait_until("no alert fires", || shown().as_array().unwrap().iter().any(is_down));
    let alerts = shown();
    let alert = alerts.as_array().unwrap().iter().find(|it| is_down(it)).unwrap().clone();
    assert!(alert["since_millis"].as_u64().is_some_and(|at| at > 1_700_000_000_000), "{alert}");
    assert_eq!(alert["runbook"], "ops/runbooks/member-down.md");
    let table = cluster.ok("ops status");
    let line = table.lines().find(|line| line.starts_with("KvraftMemberDown")).unwrap();
    assert!(line.contains(alert["summary"].as_str().unwrap()), "{line}");
    assert!(line.contains("kvctl help runbook member-down "), "{line}");
}

#[test]
#[ignore = "needs Prometheus"]
fn sidecars_start_and_stop_with_the_cluster() {
    let cluster = TestCluster::local(1);
    assert!(cluster.run("ops status").err.contains("kvctl ops up"));
    cluster.ok("ops up --no-grafana");
    // Prometheus is restarted after a crash. It keeps its port, unless another test has taken it.
    let restart = |count| {
        let before = sidecar(&cluster);
        kill_process(pid(&before));
        wait_until("it does not come back", || is_back(&cluster, pid(&before)));
        let after = sidecar(&cluster);
        assert_eq!(after["restarts"], count);
        (after["address"] == before["address"]).then_some(after)
    };
    let second = (1..=3).find_map(restart).expect("it never keeps its port");
    // A new supervisor adopts it.
    kill_process(cluster.json("cluster status")["supervisor_pid"].as_i64().unwrap());
    wait_until("it is not adopted", || sidecar(&cluster)["state"] == "running");
    assert_eq!(pid(&sidecar(&cluster)), pid(&second));
    // It stops and starts with the cluster.
    cluster.ok("cluster down");
    assert!(!is_alive(pid(&second)));
    cluster.ok("cluster up");
    wait_until("it does not come with the cluster", || is_back(&cluster, pid(&second)));
    // It keeps its data.
    let prometheus = Prometheus::of_cluster(&cluster);
    assert!(prometheus.query("count_over_time(kvraft_term[1h])").is_array());
    let third = sidecar(&cluster);
    cluster.ok("ops down");
    assert!(!is_alive(pid(&third)));
    assert_eq!(cluster.json("ops status")["side_cars"], Value::Array(Vec::new()));
}

#[test]
#[ignore = "needs Prometheus"]
fn a_missing_or_failing_program_is_reported_with_a_hint() {
    let cluster = TestCluster::local(1);
    let mut command = cluster.command("ops up");
    command.env_remove("PROMETHEUS").env("PATH", "/nowhere");
    let ended = crate::support::kvctl_home::decode_output(command.output().unwrap());
    assert_eq!(ended.code, 2);
    assert!(ended.err.contains("make ops") && ended.err.contains("--prometheus"), "{}", ended.err);
    let stderr = cluster.fails(2, "ops up --prometheus /nowhere/prometheus");
    assert!(stderr.contains("/nowhere/prometheus"), "{stderr}");
    // If a program exits at once, the error includes its last output.
    let program = cluster.path().join("grafana-server");
    fs::write(&program, "#!/bin/sh\necho this is no Grafana, $2 >&2\nexit 3\n").unwrap();
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    let ended = cluster.run(&["ops", "up", "--grafana", program.to_str().unwrap()]);
    assert_eq!(ended.code, 1, "{}{}", ended.out, ended.err);
    assert!(ended.out.contains("prometheus  running"), "{}", ended.out);
    assert!(ended.out.contains("grafana     backing-off"), "{}", ended.out);
    assert!(ended.err.contains("exit code 3: this is no Grafana"), "{}", ended.err);
    // Check the configuration that was written for it.
    let grafana_dir = cluster.path().join("default/ops/grafana");
    assert!(ended.err.contains(grafana_dir.join("grafana.ini").to_str().unwrap()), "{}", ended.err);
    let source =
        fs::read_to_string(grafana_dir.join("provisioning/datasources/kvraft.yaml")).unwrap();
    let address = Prometheus::of_cluster(&cluster).address;
    assert!(source.contains(&format!("url: http://{address}")), "{source}");
}

/// Fake Grafana that does only what the supervisor can observe: it reads its port from the
/// configuration, and answers health checks there. (Every Debian system has Perl.)
pub(super) const FAKE_GRAFANA: &str = r#"#!/usr/bin/perl
use strict;
use IO::Socket::INET;
my ($config) = grep { /grafana.ini$/ } @ARGV;
open(my $ini, '<', $config) or die "no $config";
my ($port) = map { /^http_port\s*=\s*(\d+)/ ? $1 : () } <$ini>;
my $door = IO::Socket::INET->new(
    LocalAddr => '127.0.0.1', LocalPort => $port, Listen => 5, ReuseAddr => 1,
) or die "cannot listen at $port: $!";
while (my $guest = $door->accept) {
    my $asked = <$guest>;
    while (<$guest>) { last if /^\r?\n$/ }
    my $answer = $asked =~ m{^GET /api/health } ? '200 OK' : '404 Not Found';
    print $guest "HTTP/1.1 $answer\r\nContent-Length: 2\r\nConnection: close\r\n\r\nok";
    close $guest;
}
"#;

#[test]
#[ignore = "needs Prometheus"]
fn visitors_cannot_edit_dashboards_and_other_sites_cannot_query_prometheus() {
    use std::io::Write;
    let cluster = TestCluster::local(1);
    let program = cluster.path().join("grafana-server");
    fs::write(&program, FAKE_GRAFANA).unwrap();
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    cluster.ok(&["ops", "up", "--grafana", program.to_str().unwrap()]);
    let ini = fs::read_to_string(cluster.path().join("default/ops/grafana/grafana.ini")).unwrap();
    for setting in ["org_role = Viewer", "[auth.basic]\nenabled = false", "enforce_domain = true"] {
        assert!(ini.contains(setting), "{ini}");
    }

    let status = cluster.json("ops status");
    let address = status["side_cars"][0]["address"].as_str().unwrap().trim_start_matches("http://");
    let mut stream = std::net::TcpStream::connect(address).unwrap();
    stream.write_all(b"GET /api/v1/targets HTTP/1.0\r\nOrigin: http://x.example\r\n\r\n").unwrap();
    let response = std::io::read_to_string(stream).unwrap().to_lowercase();
    assert!(response.starts_with("http/1.0 200"), "{response}");
    assert!(!response.contains("access-control-allow-origin"), "{response}");
}

#[test]
#[ignore = "needs Prometheus"]
fn what_grafana_writes_to_standard_output_explains_its_failure() {
    let cluster = TestCluster::local(1);
    let program = cluster.path().join("grafana-server");
    fs::write(&program, "#!/bin/sh\necho 'Error: the database is locked'\nexit 1\n").unwrap();
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    // The start empties a log of this size.
    let log = cluster.path().join("default/ops/grafana.log");
    fs::create_dir_all(log.parent().unwrap()).unwrap();
    fs::write(&log, "earlier output\n".repeat(30_000)).unwrap();
    let ended = cluster.run(&["ops", "up", "--grafana", program.to_str().unwrap()]);
    assert_eq!(ended.code, 1, "{}{}", ended.out, ended.err);
    assert!(ended.err.contains("exit code 1: Error: the database is locked"), "{}", ended.err);
    assert!(fs::read_to_string(log).unwrap().contains("the database is locked"));
}

#[test]
#[ignore = "needs Prometheus"]
fn grafana_opens_at_the_overview_and_keeps_only_the_plugin_for_prometheus() {
    let cluster = TestCluster::local(1);
    let program = cluster.path().join("grafana-server");
    fs::write(&program, FAKE_GRAFANA).unwrap();
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    cluster.ok(&["ops", "up", "--grafana", program.to_str().unwrap()]);
    let ini = fs::read_to_string(cluster.path().join("default/ops/grafana/grafana.ini")).unwrap();
    let setting = |section: &str, key: &str| {
        let lines = ini.lines().skip_while(|line| *line != section).skip(1);
        let mut lines = lines.take_while(|line| !line.starts_with('['));
        lines.find_map(|line| line.strip_prefix(key)?.strip_prefix(" = "))
    };

    let path = setting("[dashboards]", "default_home_dashboard_path").unwrap().trim_matches('`');
    let dashboard: Value = serde_json::from_slice(&fs::read(path).unwrap()).unwrap();
    assert_eq!(dashboard["uid"], "kvraft-overview");

    let disabled: Vec<_> = setting("[plugins]", "disable_plugins").unwrap().split(',').collect();
    assert!(disabled.contains(&"grafana-lokiexplore-app"), "{ini}");
    assert_eq!(setting("[plugins]", "preinstall_auto_update"), Some("false"));
    // Since Grafana 13.2, either of these can leave it without the data source.
    assert!(!disabled.contains(&"prometheus"), "{ini}");
    assert_eq!(setting("[plugins]", "preinstall_disabled"), None);
}

/// Since version 13, Grafana is one program with subcommands. Its assets are next to its `bin`.
#[test]
#[ignore = "needs Prometheus"]
fn grafana_is_found_and_started_under_either_name() {
    let cluster = TestCluster::local(1);
    let grafana_dir = cluster.path().join("grafana-13");
    for directory in ["bin", "conf"] {
        fs::create_dir_all(grafana_dir.join(directory)).unwrap();
    }
    fs::write(grafana_dir.join("conf/defaults.ini"), "").unwrap();
    let is_server = "die \"$ARGV[0]\" if $ARGV[0] ne 'server' || $ARGV[-1] !~ /grafana-13$/;";
    let program = grafana_dir.join("bin/grafana");
    fs::write(&program, FAKE_GRAFANA.replace("use strict;", &format!("use strict;\n{is_server}")))
        .unwrap();
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    let path = std::env::var("PATH").unwrap();
    let mut command = cluster.command("ops up");
    command.env("PATH", format!("{}:{path}", grafana_dir.join("bin").display()));
    let ended = crate::support::kvctl_home::decode_output(command.output().unwrap());
    assert_eq!(ended.code, 0, "{}{}", ended.out, ended.err);
    assert!(ended.out.contains("grafana     running"), "{}", ended.out);
}

#[test]
#[ignore = "needs Prometheus"]
fn grafana_is_restarted_adopted_and_stopped_with_the_cluster() {
    let cluster = TestCluster::local(1);
    let program = cluster.path().join("grafana-server");
    fs::write(&program, FAKE_GRAFANA).unwrap();
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    cluster.ok(&["ops", "up", "--grafana", program.to_str().unwrap()]);
    let grafana = || cluster.json("ops status")["side_cars"][1].clone();
    let first = grafana();
    assert_eq!((&first["name"], &first["state"]), (&"grafana".into(), &"running".into()));
    kill_process(pid(&first));
    let is_back = || grafana()["state"] == "running" && pid(&grafana()) != pid(&first);
    wait_until("it does not come back", is_back);
    let second = grafana();
    assert_eq!((&second["restarts"], &second["address"]), (&1.into(), &first["address"]));
    kill_process(cluster.json("cluster status")["supervisor_pid"].as_i64().unwrap());
    wait_until("it is not adopted", || grafana()["state"] == "running");
    assert_eq!(pid(&grafana()), pid(&second));
    cluster.ok("cluster down");
    assert!(!is_alive(pid(&second)));
}
