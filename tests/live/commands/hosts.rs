//! Recoveries, restores and removals of standalone nodes, in the orders that operators use.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;

use crate::support::standalone_node::{
    CLIENT_PORT, HTTP_PORT, PEER_PORT, StandaloneNode, new_host,
};
use crate::support::wait::wait_until;
use crate::support::{CommandOutput, Home};

/// Three hosts, numbered from 0.
struct Hosts {
    running: BTreeMap<usize, StandaloneNode>,
    home: Home,
    names: [String; 3],
}

impl Hosts {
    /// Starts a cluster in which `k` is `old`, and saves a backup of it.
    fn new() -> Hosts {
        let mut names = [(); 3].map(|()| new_host());
        names.sort();
        let mut hosts = Hosts { running: BTreeMap::new(), home: Home::new(), names };
        hosts.start(&[0, 1, 2]);
        hosts.put(0, "old");
        hosts.wait_for(&[0, 1, 2], "old");
        let saved = hosts.on(0, &["snapshot", "save", &hosts.path("backup.snap")]);
        assert_eq!(saved.code, 0, "{}", saved.err);
        hosts
    }

    fn peer(&self, at: usize) -> String {
        format!("{}:{PEER_PORT}", self.names[at])
    }

    fn path(&self, name: &str) -> String {
        self.home.path().join(name).display().to_string()
    }

    fn start(&mut self, hosts: &[usize]) {
        self.start_listing(hosts, &[0, 1, 2]);
    }

    fn start_listing(&mut self, hosts: &[usize], listed: &[usize]) {
        let peers = listed.iter().map(|at| self.peer(*at)).collect::<Vec<_>>().join(",");
        for at in hosts {
            let node = StandaloneNode::start(&self.home, &self.names[*at], &["--peers", &peers]);
            self.running.insert(*at, node);
        }
    }

    fn stop(&mut self, hosts: &[usize]) {
        self.running.retain(|at, _| !hosts.contains(at));
    }

    fn wipe(&mut self, hosts: &[usize]) {
        self.stop(hosts);
        for at in hosts {
            std::fs::remove_dir_all(self.path(&self.names[*at])).unwrap();
        }
    }

    fn on(&self, at: usize, arguments: &[&str]) -> CommandOutput {
        let endpoint = format!("{}:{CLIENT_PORT}", self.names[at]);
        self.home.run(&[arguments, &["--endpoints", &endpoint]].concat())
    }

    fn put(&self, at: usize, value: &str) {
        wait_until("a write succeeds", || self.on(at, &["put", "k", value]).code == 0);
    }

    /// Returns the answer of `/ready`, or nothing.
    fn readiness(&self, at: usize) -> String {
        let mut answer = String::new();
        if let Ok(mut stream) = TcpStream::connect((&*self.names[at], HTTP_PORT)) {
            let request = format!("GET /ready HTTP/1.0\r\nHost: {}\r\n\r\n", self.names[at]);
            let _ = stream.write_all(request.as_bytes());
            let _ = stream.read_to_string(&mut answer);
        }
        answer
    }

    fn wait_for_reason(&self, at: usize, reason: &str) {
        wait_until(reason, || self.readiness(at).contains(reason));
    }

    /// Waits until the hosts are ready voters, and `k` has `value` on each.
    fn wait_for(&self, hosts: &[usize], value: &str) {
        for at in hosts {
            self.wait_for_reason(*at, " 200 ");
            wait_until(value, || self.on(*at, &["get", "k"]).out.trim() == value);
        }
    }

    fn recover(&self, at: usize, options: &[&str]) -> CommandOutput {
        let data = self.path(&self.names[at]);
        self.home.run(&[&["cluster", "recover", "--yes", "--data", &data], options].concat())
    }

    fn restore(&self, at: usize, options: &[&str]) -> CommandOutput {
        let (file, data, host) =
            (self.path("backup.snap"), self.path(&self.names[at]), self.peer(at));
        let restore = ["snapshot", "restore", &file, "--data", &data, "--host", &host];
        self.home.run(&[&restore, options].concat())
    }

    /// Stops host 0, after which the others acknowledge that `k` is `new`.
    fn leave_behind(&mut self) {
        self.stop(&[0]);
        self.put(1, "new");
    }
}

#[track_caller]
fn assert_says(output: CommandOutput, code: i32, text: &str) {
    assert!(output.code == code && output.err.contains(text), "{}{}", output.out, output.err);
}

#[test]
fn a_recovery_replaces_a_serving_majority_only_with_force() {
    let mut hosts = Hosts::new();
    hosts.leave_behind();
    assert_says(hosts.recover(0, &["--dry-run"]), 1, "--force");
    assert_says(hosts.recover(0, &[]), 1, "nothing was changed");
    hosts.stop(&[2]);
    assert_says(hosts.recover(0, &[]), 1, "quorum");
    hosts.start(&[2]);
    hosts.wait_for(&[1, 2], "new");
    let forced = hosts.recover(0, &["--force"]);
    assert!(forced.out.contains("(0 of 3)"), "no node is missing: {}", forced.out);
    assert_says(forced, 0, "will set it aside");
    hosts.start(&[0]);
    hosts.wait_for(&[0, 1, 2], "old");
}

#[test]
fn a_recovery_does_not_replace_the_newer_log_of_another_survivor() {
    let home = Home::new();
    let names = [(); 5].map(|()| new_host());
    let peers = names.each_ref().map(|name| format!("{name}:{PEER_PORT}")).join(",");
    let start = |name: &String| StandaloneNode::start(&home, name, &["--peers", &peers]);
    let mut running = Vec::from_iter(names.iter().map(start));
    let run_on = |at: usize, arguments: &[&str]| {
        let endpoint = format!("{}:{CLIENT_PORT}", names[at]);
        let arguments = [arguments, &["--endpoints", &endpoint]].concat();
        wait_until("a request fails", || home.run(&arguments).code == 0);
    };
    run_on(3, &["put", "k", "old"]);
    running.truncate(3);
    run_on(0, &["put", "k", "new"]);
    running.truncate(1);
    // Two of five hosts are no majority.
    let data = home.path().join(&names[3]).display().to_string();
    let recover = ["cluster", "recover", "--dry-run", "--data", &data];
    let hint = format!("run this command on {}:{PEER_PORT}", names[0]);
    wait_until("no refusal names the newer log", || home.run(&recover).err.contains(&hint));
    home.ok(&[&recover[..], &["--force"]].concat());
}

#[test]
fn a_recovered_host_joins_a_majority_that_has_returned() {
    let mut hosts = Hosts::new();
    hosts.leave_behind();
    hosts.stop(&[1, 2]);
    assert_says(hosts.recover(0, &[]), 0, "no answer from");
    hosts.start(&[1, 2]);
    hosts.wait_for(&[1, 2], "new");
    // The operator has taken the others for lost, and no longer lists them.
    hosts.start_listing(&[0], &[0]);
    let log = hosts.home.path().join(&hosts.names[0]).join("log");
    wait_until("the recovered log is set aside", || !log.exists());
    hosts.stop(&[0]);
    hosts.start(&[0]);
    hosts.wait_for(&[0, 1, 2], "new");
}

#[test]
fn a_restore_replaces_a_serving_majority_only_with_force() {
    let mut hosts = Hosts::new();
    hosts.put(0, "new");
    // The restored node gets the id 1, which the others know from another host.
    hosts.wipe(&[2]);
    assert_says(hosts.restore(2, &[]), 1, "still has the data");
    assert_says(hosts.restore(2, &["--force"]), 0, "will set it aside");
    hosts.start(&[2]);
    hosts.wait_for(&[0, 1, 2], "old");
}

#[test]
fn a_restored_host_keeps_waiting_for_a_cluster_that_it_has_seen() {
    let mut hosts = Hosts::new();
    hosts.leave_behind();
    hosts.wipe(&[0]);
    hosts.stop(&[1, 2]);
    assert_says(hosts.restore(0, &[]), 0, "no answer from");
    hosts.start(&[1, 2, 0]);
    hosts.wait_for_reason(0, "still has the data");
    hosts.stop(&[0, 1, 2]);
    hosts.start(&[0]);
    hosts.wait_for_reason(0, "before falling silent");
    hosts.wipe(&[1, 2]);
    hosts.start(&[1, 2]);
    hosts.wait_for(&[0, 1, 2], "old");
}

#[test]
fn the_same_restore_again_is_refused_or_takes_effect() {
    let mut hosts = Hosts::new();
    hosts.wipe(&[0, 1, 2]);
    assert_eq!(hosts.restore(0, &[]).code, 0);
    hosts.start(&[0, 1, 2]);
    hosts.wait_for(&[0, 1, 2], "old");
    hosts.leave_behind();
    hosts.wipe(&[0]);
    assert_says(hosts.restore(0, &[]), 1, "would be discarded");
    hosts.stop(&[1, 2]);
    assert_eq!(hosts.restore(0, &[]).code, 0);
    hosts.start(&[1, 2, 0]);
    hosts.wait_for_reason(0, "began with the same backup");
    hosts.wait_for(&[1, 2], "new");
    hosts.wipe(&[0]);
    assert_eq!(hosts.restore(0, &["--force"]).code, 0);
    hosts.start(&[0]);
    hosts.wait_for(&[0, 1, 2], "old");
}

#[test]
fn a_removed_host_ends_its_watches_and_takes_no_connections() {
    let mut hosts = Hosts::new();
    let address = (hosts.names[2].clone(), CLIENT_PORT);
    let (mut watch, body) =
        (TcpStream::connect(&address).unwrap(), r#"{"create_request":{"key":"aw=="}}"#);
    let head = format!("Host: {}\r\nContent-Length: {}", address.0, body.len());
    write!(watch, "POST /v3/watch HTTP/1.1\r\n{head}\r\n\r\n{body}").unwrap();
    let mut status = [0; 12];
    watch.read_exact(&mut status).unwrap();
    assert_eq!(&status, b"HTTP/1.1 200");
    let retained =
        hosts.on(2, &["member", "retain", &format!("{},{}", hosts.peer(0), hosts.peer(1))]);
    assert_eq!(retained.code, 0, "{}", retained.err);
    hosts.wait_for_reason(2, "joins again at its next start");
    assert!(TcpStream::connect(&address).is_err());
    watch.set_read_timeout(Some(kvraft::testing::TIMEOUT)).unwrap();
    watch.read_to_end(&mut Vec::new()).expect("the watch ends");
    hosts.put(0, "new");
    hosts.stop(&[2]);
    hosts.start(&[2]);
    hosts.wait_for(&[2], "new");
}

#[test]
fn a_surviving_host_gives_a_backup_even_after_a_restart() {
    let mut hosts = Hosts::new();
    hosts.put(0, "new");
    // A follower may pass the leader's answer on before it has applied the write itself.
    wait_until("host 0 lacks the value", || hosts.on(0, &["get", "k", "--stale"]).out == "new\n");
    hosts.stop(&[1, 2]);
    let [live, logged, data] =
        ["live.snap", "logged.snap", &hosts.names[0]].map(|it| hosts.path(it));
    assert_says(hosts.on(0, &["snapshot", "save", &live, "--stale"]), 0, "possibly behind");
    hosts.stop(&[0]);
    hosts.start(&[0]);
    hosts.wait_for_reason(0, "no leader");
    assert_says(hosts.on(0, &["snapshot", "save", &logged, "--stale"]), 1, "--data");
    assert_says(hosts.home.run(&["snapshot", "save", &logged, "--data", &data]), 0, "behind");
    for (name, file) in [("live", &live), ("logged", &logged)] {
        hosts.home.ok(&["snapshot", "restore", file, "--name", name, "-n", "1"]);
        assert_eq!(hosts.home.ok(&["get", "k", "--name", name]), "new\n");
    }
}
