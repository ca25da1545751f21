//! `kvctl chaos test` with signals and a taken port. `tests/scripts/chaos` has its other tests.

use std::fs;
use std::path::Path;

use nix::sys::signal::Signal;

use crate::support::{Background, Home, plain_directory, wait_until};
use kvraft_host::process::Identity;

const HEAD: &str = "name = 't'\nteaches = 't'\nnodes = 1\nlasts = '1m'\nclients = ['app']\n";

fn is_without_clusters(directory: &Path) -> bool {
    let mut names = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().file_name());
    names.all(|name| !name.to_string_lossy().starts_with("kvraft-run-"))
}

#[test]
fn a_taken_port_is_reported_as_that() {
    let home = Home::new();
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let line = format!("chaos test -n 1 --client-port {port} -- true");
    home.fails(1, &line, &format!("127.0.0.1:{port} is taken"));
}

#[test]
fn no_service_stays_paused_after_an_interrupted_or_killed_test() {
    for signal in [Signal::SIGINT, Signal::SIGKILL] {
        let home = Home::new();
        let step = "[[step]]\nwhen = '1 LeaseGrant call by a'\ndo = 'service pause a'\nfor = '1m'";
        fs::write(home.path().join("s.toml"), format!("{HEAD}{step}")).unwrap();
        let service = "a=echo $$ >new; mv new pid; kvctl lease grant 60; exec sleep 300";
        let script = "if [ -e second ]; then sleep 300; fi; kvctl lease grant 60; touch second";
        let mut command = home.command("chaos test --scenario s.toml --junit out.xml");
        command.args(["--service", service, "--", "sh", "-c", script]).current_dir(home.path());
        let clusters = plain_directory();
        command.env("TMPDIR", clusters.path());
        let child = Background::start(command);
        let service = || {
            let pid = fs::read_to_string(home.path().join("pid")).ok()?;
            Identity::of(pid.trim().parse().unwrap()).unwrap()
        };
        wait_until("the service is not paused", || service().is_some_and(|it| it.is_stopped()));
        child.signal(signal);
        child.wait_for_exit();
        wait_until("the service is left", || service().is_none());
        let junit = fs::read_to_string(home.path().join("out.xml")).unwrap();
        assert_eq!(junit.contains("without faults"), signal == Signal::SIGINT);
        wait_until("a cluster is left", || is_without_clusters(clusters.path()));
    }
}

#[test]
fn no_descendant_outlives_an_interrupted_or_killed_test() {
    for signal in [Signal::SIGINT, Signal::SIGKILL] {
        let home = Home::new();
        let daemon = "trap '' TERM; echo $$ >new; mv new started; exec sleep 300";
        let mut command = home.command("chaos test -n 1 -- sh -c");
        command.args(["(setsid sh -c \"$0\" &); sleep 300", daemon]).current_dir(home.path());
        let clusters = plain_directory();
        command.env("TMPDIR", clusters.path());
        let child = Background::start(command);
        let file = home.path().join("started");
        wait_until("the command does not start", || file.exists());
        let pid = fs::read_to_string(file).unwrap().trim().parse().unwrap();
        let is_clean =
            || Identity::of(pid).unwrap().is_none() && is_without_clusters(clusters.path());
        assert!(!is_without_clusters(clusters.path()));
        child.signal(signal);
        let code = child.wait_for_exit().code;
        assert!(signal == Signal::SIGKILL || (code == 130 && is_clean()));
        wait_until("something is left", is_clean);
    }
}
