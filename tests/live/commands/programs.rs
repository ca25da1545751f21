//! How kvctl finds and starts other programs: on PATH, behind links and scripts, and under Cargo.

use std::fs::{self, File};
use std::net::TcpListener;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use super::ops::FAKE_GRAFANA;
use crate::support::wait::{wait_for, wait_until};
use crate::support::{CommandOutput, Home, TestCluster, decode_output};
use kvraft_process::path_search::first_program;

fn write_file(path: &Path, text: &str) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}

fn write_program(path: &Path, text: &str) {
    write_file(path, text);
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
}

/// Runs kvctl in its home, with `directories` at the beginning of PATH.
fn run_with_path(home: &Home, directories: &str, line: &str) -> CommandOutput {
    let mut command = home.command(&Vec::from_iter(line.split(' ')));
    command.env("PATH", format!("{directories}:{}", std::env::var("PATH").unwrap()));
    command.env_remove("KUBEBUILDER_ASSETS").current_dir(home.path());
    decode_output(command.output().unwrap())
}

#[track_caller]
fn assert_ok(ended: &CommandOutput) {
    assert_eq!(ended.code, 0, "{}{}", ended.out, ended.err);
}

/// Each program fails with its name, which shows that kvctl has started the right file.
#[test]
fn a_search_passes_over_plain_files_and_keeps_the_name_of_a_link() {
    let cluster = TestCluster::local(1);
    let launcher = cluster.path().join(".links/launcher");
    write_program(&launcher, "#!/bin/sh\necho \"started as ${0##*/}\" >&2\nexit 3\n");
    for (name, line) in [
        ("etcd", "cluster up --name other --engine etcd"),
        ("kube-apiserver", "cluster run -n 1 --kubernetes -- true"),
        ("prometheus", "ops up --prometheus prometheus --no-grafana"),
        ("grafana-server", "ops up --prometheus prometheus"),
    ] {
        write_file(&cluster.path().join(".plain").join(name), "notes");
        fs::create_dir_all(cluster.path().join(".directories").join(name)).unwrap();
        symlink(&launcher, launcher.with_file_name(name)).unwrap();
        let ended = run_with_path(&cluster, ".plain:.directories:.links", line);
        assert!(ended.err.contains(&format!("started as {name}")), "{line}: {}", ended.err);
    }
}

/// Installs Grafana below `.usr`, as its packages do below `/usr`. Returns its home directory.
fn install_grafana(home: &Home) -> PathBuf {
    let grafana = home.path().join(".usr/share/grafana");
    let checks = r#"use strict;
die "wrong arguments" if $ARGV[0] ne 'server' || !-f "$ARGV[-1]/conf/defaults.ini";
die "a variable overrides the file" if $ENV{GF_PATHS_PROVISIONING};"#;
    write_program(&grafana.join("bin/grafana"), &FAKE_GRAFANA.replace("use strict;", checks));
    write_file(&grafana.join("conf/defaults.ini"), "");
    let script = "#!/bin/sh\neval \"${0%/*}/../share/grafana/bin/grafana server $*\"\n";
    write_program(&home.path().join(".usr/sbin/grafana-server"), script);
    grafana
}

#[test]
#[ignore = "needs Prometheus"]
fn a_packaged_grafana_starts_with_any_path_and_environment() {
    let home = Home::within(tempfile::Builder::new().prefix("it's my home").tempdir().unwrap());
    let mut up = home.command("cluster up -n 1");
    assert_ok(&decode_output(up.env("GF_PATHS_PROVISIONING", "/nowhere").output().unwrap()));
    install_grafana(&home);
    symlink(".usr/sbin/grafana-server", home.path().join("link")).unwrap();
    for line in ["ops up", "ops up --grafana ./link"] {
        let ended = run_with_path(&home, ".usr/sbin", line);
        assert!(ended.out.contains("grafana     running"), "{}{}", ended.out, ended.err);
    }
}

#[test]
#[ignore = "needs Prometheus and network namespaces"]
fn a_packaged_grafana_is_found_outside_the_path() {
    let script = r#"
        mount --bind "$KVRAFT_HOME/.usr/share" /usr/share
        "$1" cluster up -n 1
        "$1" ops up
        "$1" cluster down --purge
    "#;
    let home = Home::new();
    install_grafana(&home);
    let ended = decode_output(in_namespace(&home, script, &[]).output().unwrap());
    assert!(ended.out.contains("grafana     running"), "{}{}", ended.out, ended.err);
}

#[test]
#[ignore = "needs Prometheus"]
fn a_server_is_restarted_and_stopped_with_the_script_that_started_it() {
    let cluster = TestCluster::local(1);
    let grafana = cluster.path().join("server");
    write_program(&grafana, FAKE_GRAFANA);
    let prometheus = std::env::var("PROMETHEUS").unwrap_or("prometheus".into());
    for (name, server) in [("one", first_program([prometheus]).unwrap()), ("two", grafana)] {
        let script = format!("#!/bin/sh\n'{}' \"$@\" &\necho $! >$0.pid\nwait\n", server.display());
        write_program(&cluster.path().join(name), &script);
    }
    let server_of = |name: &str| {
        let file = cluster.path().join(name).with_extension("pid");
        let pid = wait_for(|| fs::read_to_string(&file).unwrap_or_default().trim().parse());
        fs::remove_file(file).unwrap();
        kvraft_process::Identity::of(pid).unwrap().unwrap()
    };
    let up = "ops up --prometheus ./one --grafana ./two";
    assert_ok(&run_with_path(&cluster, ".", up));
    for line in [up, "ops down"] {
        let servers = ["one", "two"].map(server_of);
        assert_ok(&run_with_path(&cluster, ".", line));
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

/// Directory like the one that Cargo builds into. At first, it has only kvctl.
struct Build {
    home: Home,
    directory: PathBuf,
}

impl Build {
    fn new(profile: &str) -> Build {
        let home = Home::new();
        let directory = home.path().join(".my target").join(profile);
        write_file(&directory.join("kvctl.d"), "");
        let build = Build { home, directory };
        build.add("kvctl");
        build
    }

    fn add(&self, name: &str) {
        // A child of this process could inherit a copy that is open for writing, and block it.
        let copy = Command::new("cp").arg(real_programs().join(name)).arg(&self.directory).status();
        assert!(copy.unwrap().success());
    }

    fn set_modified(&self, name: &str, seconds: u64) {
        let file = File::open(self.directory.join(name)).unwrap();
        file.set_modified(UNIX_EPOCH + Duration::from_secs(seconds)).unwrap();
    }

    /// Returns `kvctl cluster up`, with an empty PATH.
    fn up(&self) -> Command {
        let mut command = Command::new(self.directory.join("kvctl"));
        command.args(["cluster", "up", "-n", "1"]);
        command.env_clear().env("KVRAFT_HOME", self.home.path());
        command
    }

    /// Runs it as `cargo run` does, for a user who has also installed kvraft.
    fn up_under_cargo(&self) -> CommandOutput {
        let output = self.up().env("CARGO", "cargo").env("PATH", real_programs()).output();
        decode_output(output.unwrap())
    }
}

fn real_programs() -> &'static Path {
    Path::new(env!("CARGO_BIN_EXE_kvctl")).parent().unwrap()
}

#[test]
fn a_missing_program_is_named_before_anything_is_created() {
    let build = Build::new("debug");
    for name in ["kvsupd", "kvnode"] {
        let alone = decode_output(build.up().output().unwrap());
        let under_cargo = build.up_under_cargo();
        for (ended, advice) in [(alone, "KVRAFT_BIN_DIR"), (under_cargo, "`cargo build --bins`")] {
            assert_eq!(ended.code, 1, "{}", ended.err);
            assert!(ended.err.contains(name) && ended.err.contains(advice), "{}", ended.err);
        }
        assert!(!build.home.path().join("default").exists());
        build.add(name);
    }
    assert_ok(&build.up_under_cargo());
}

#[test]
fn a_program_that_cargo_run_has_not_rebuilt_is_named() {
    let build = Build::new("release");
    build.add("kvsupd");
    build.add("kvnode");
    let escaped = build.directory.to_str().unwrap().replace(' ', "\\ ");
    let rule = format!("{escaped}/kvnode: {escaped}/raft.rs\n");
    write_file(&build.directory.join("kvnode.d"), &rule);
    write_file(&build.directory.join("raft.rs"), "");
    build.set_modified("kvnode", 20);
    build.set_modified("kvctl", 40);
    for (edited, is_outdated) in [(10, false), (30, true), (50, false)] {
        build.set_modified("raft.rs", edited);
        let ended = build.up_under_cargo();
        assert_ok(&ended);
        for part in ["sources of kvnode have", "`cargo build --bins --release`"] {
            assert_eq!(ended.err.contains(part), is_outdated, "{}", ended.err);
        }
    }
}
