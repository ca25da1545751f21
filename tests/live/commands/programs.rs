//! kvctl finds and starts Prometheus and Grafana: on PATH, and behind links and scripts.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::symlink;
use std::path::PathBuf;

use kvraft_host::process::path_search::first_program;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use super::ops::FAKE_GRAFANA;
use crate::support::programs::{search_path, tool, write_executable};
use crate::support::{Home, TestCluster, decode_output, wait_for, wait_until};

/// Installs Grafana below `.usr`, as its packages do below `/usr`. Returns its home directory.
fn install_grafana(home: &Home) -> PathBuf {
    let grafana = home.path().join(".usr/share/grafana");
    let checks = r#"use strict;
die "wrong arguments" if $ARGV[0] ne 'server' || !-f "$ARGV[-1]/conf/defaults.ini";
die "a variable overrides the file" if $ENV{GF_PATHS_PROVISIONING};"#;
    write_executable(&grafana.join("bin/grafana"), &FAKE_GRAFANA.replace("use strict;", checks));
    fs::create_dir(grafana.join("conf")).unwrap();
    fs::write(grafana.join("conf/defaults.ini"), "").unwrap();
    let script = "#!/bin/sh\neval \"${0%/*}/../share/grafana/bin/grafana server $*\"\n";
    write_executable(&home.path().join(".usr/sbin/grafana-server"), script);
    grafana
}

#[test]
#[ignore = "needs Prometheus"]
fn a_packaged_grafana_starts_with_any_path_and_environment() {
    let home = Home::within(tempfile::Builder::new().prefix("it's my home").tempdir().unwrap());
    home.with_variable("GF_PATHS_PROVISIONING", "/nowhere").ok("cluster up -n 1");
    install_grafana(&home);
    symlink(".usr/sbin/grafana-server", home.path().join("link")).unwrap();
    let user =
        home.in_directory(home.path()).with_variable("PATH", search_path(".usr/sbin".as_ref()));
    for line in ["ops up", "ops up --grafana ./link"] {
        let ended = user.run(line);
        assert!(ended.out.contains("grafana     running"), "{}{}", ended.out, ended.err);
    }
}

#[test]
#[ignore = "needs Prometheus and network namespaces"]
fn a_packaged_grafana_is_found_outside_the_path() {
    let script = r#"
        mount --bind "$KVRAFT_HOME/.usr/share" /usr/share
        kvctl cluster up -n 1
        kvctl ops up
        kvctl cluster down --purge
    "#;
    let home = Home::new();
    install_grafana(&home);
    let ended = decode_output(home.in_namespace(script).output().unwrap());
    assert!(ended.out.contains("grafana     running"), "{}{}", ended.out, ended.err);
}

#[test]
#[ignore = "needs Prometheus"]
fn a_server_is_restarted_and_stopped_with_the_script_that_started_it() {
    let cluster = TestCluster::local(1);
    let grafana = cluster.path().join("server");
    write_executable(&grafana, FAKE_GRAFANA);
    let prometheus = tool("prometheus");
    for (name, server) in [("one", first_program([prometheus]).unwrap()), ("two", grafana)] {
        let script = format!("#!/bin/sh\n'{}' \"$@\" &\necho $! >$0.pid\nwait\n", server.display());
        write_executable(&cluster.path().join(name), &script);
    }
    let server_of = |name: &str| {
        let file = cluster.path().join(name).with_extension("pid");
        let pid = wait_for(|| fs::read_to_string(&file).unwrap_or_default().trim().parse());
        fs::remove_file(file).unwrap();
        kvraft_host::process::Identity::of(pid).unwrap().unwrap()
    };
    let up = "ops up --prometheus ./one --grafana ./two";
    cluster.in_directory(cluster.path()).ok(up);
    for line in [up, "ops down"] {
        let servers = ["one", "two"].map(server_of);
        cluster.in_directory(cluster.path()).ok(line);
        assert!(servers.iter().all(|server| !server.is_alive().unwrap()), "{line}");
    }
}

#[test]
#[ignore = "needs Prometheus"]
fn grafana_is_restarted_when_prometheus_loses_its_port() {
    let cluster = TestCluster::local(1);
    let program = install_grafana(&cluster).join("bin/grafana");
    let status = cluster.json(&["ops", "up", "--grafana", program.to_str().unwrap()]);
    let before = &status["side_cars"];
    let send = |pid: &Value, signal: Signal| {
        kill(Pid::from_raw(pid.as_i64().unwrap().try_into().unwrap()), signal).unwrap();
    };
    let supervisor = &cluster.json("cluster status")["supervisor_pid"];
    send(supervisor, Signal::SIGSTOP);
    send(&before[0]["pid"], Signal::SIGKILL);
    let _other = wait_for(|| TcpListener::bind(before[0]["address"].as_str().unwrap()));
    send(supervisor, Signal::SIGCONT);
    wait_until("Grafana keeps the old address of Prometheus", || {
        let now = &cluster.json("ops status")["side_cars"];
        (0..2).all(|it| now[it]["state"] == "running" && now[it]["pid"] != before[it]["pid"])
    });
}
