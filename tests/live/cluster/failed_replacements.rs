//! Rescues, restores and recoveries that meet a crash or a full disk. The storage crate's tests do
//! the same for repairs, and add power cuts.

use std::os::unix::net::UnixStream;
use std::process::{Command, Stdio};

use super::file_accidents::shell;
use crate::support::failing_disk::{DiskFailure, at_every_step};
use crate::support::standalone_node::{CLIENT_PORT, PEER_PORT, StandaloneNode, new_host};
use crate::support::wait::wait_until;
use crate::support::{CommandOutput, Home, TestCluster, decode_output};

/// Replaces the stopped cluster with its copy.
const RESET: &str = "rm -r default; cp -a .saved default";

const OLDER_DIRECTORY: &str = "rm -r $NODE; cp -a .old $NODE";

/// A node that stops removes its three sockets, and may write to its log once more.
const STEPS_BEFORE_MARKER: usize = 6;

/// Returns a stopped cluster with the key `a`, its copy `.saved` and its backup `.backup`. `.old`
/// is the directory of node 1 from before that write.
fn saved_cluster(nodes: u32) -> Home {
    let cluster = TestCluster::local(nodes);
    shell(&cluster, "cp -a default/nodes/1 .old");
    cluster.ok("put a kept --node 1");
    cluster.ok(&["snapshot", "save", cluster.path().join(".backup").to_str().unwrap()]);
    cluster.ok("cluster down");
    shell(&cluster, "cp -a default .saved");
    cluster
}

fn assert_starts_with_its_key(home: &Home) {
    home.ok("cluster up");
    assert_eq!(home.ok("get a"), "kept\n");
    home.ok("cluster down");
}

/// Stops a node right after `accident`, and returns its output.
fn stop_after(home: &Home, accident: &str, failure: Option<&DiskFailure>) -> CommandOutput {
    shell(home, RESET);
    let mut command = kvnode(home);
    failure.inspect(|it| it.inject(&mut command));
    let node = command.spawn().unwrap();
    wait_until("the node does not serve", || home.run("get a").code == 0);
    let pid = node.id();
    shell(home, &format!("kill -STOP {pid}"));
    failure.inspect(|it| it.arm());
    shell(home, &format!("NODE=default/nodes/1; {accident}; kill {pid}; kill -CONT {pid}"));
    decode_output(node.wait_with_output().unwrap())
}

fn kvnode(home: &Home) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvnode"));
    command.args(["run", "--config"]).arg(home.path().join("default/nodes/1/node.toml"));
    command.stderr(Stdio::piped());
    command
}

/// After a rescue from an older copy has failed, the node has its data or refuses the copy.
fn fail_rescue(accident: &str) {
    let home = saved_cluster(1);
    at_every_step(15, |failure| {
        let stopped = stop_after(&home, accident, Some(failure));
        let has_marker =
            "find default -name '*.required-end' -o -name '*.incomplete.seg' | grep -q .";
        let marked = Command::new("sh").args(["-c", has_marker]).current_dir(home.path()).status();
        if !marked.unwrap().success() && stopped.code != 0 {
            // The node has not got as far as its first change, as if it had been killed earlier.
            assert!(failure.step <= STEPS_BEFORE_MARKER, "{}", stopped.err);
            return stopped.err;
        }
        let started = home.run("cluster up");
        if started.code == 0 {
            assert_eq!(home.ok("get a"), "kept\n");
        } else {
            let reasons = ["the node refuses the log", "incomplete.seg is not part of this log"];
            assert!(reasons.iter().any(|it| started.err.contains(it)), "{}", started.err);
            assert_ne!(stopped.code, 0);
            shell(&home, "! find default -path '*/log*set-aside*' | grep .");
        }
        home.ok("cluster down");
        stopped.err
    });
}

#[test]
fn the_rescue_of_an_overwritten_segment() {
    fail_rescue("cp .old/log/*.seg $NODE/log");
}

#[test]
fn the_rescue_of_a_replaced_log() {
    fail_rescue("rm -r $NODE/log; cp -a .old/log $NODE");
}

#[test]
fn the_rescue_of_a_replaced_directory() {
    fail_rescue(OLDER_DIRECTORY);
}

#[test]
fn the_start_that_finishes_a_rescue() {
    let home = saved_cluster(1);
    assert_eq!(stop_after(&home, OLDER_DIRECTORY, None).code, 0);
    shell(&home, "rm -r .saved; cp -a default .saved");
    at_every_step(9, |failure| {
        shell(&home, RESET);
        let mut command = kvnode(&home);
        failure.inject(&mut command);
        failure.arm();
        let mut node = command.spawn().unwrap();
        let socket = home.path().join("default/nodes/1/control.sock");
        wait_until("the start hangs", || {
            node.try_wait().unwrap().is_some() || UnixStream::connect(&socket).is_ok()
        });
        node.kill().unwrap();
        let stopped = decode_output(node.wait_with_output().unwrap());
        assert_starts_with_its_key(&home);
        stopped.err
    });
}

/// Runs the kvctl command `line` with `failure`, and then again, as an operator would. It may then
/// refuse with `is_done`. Returns the standard error of the first run.
fn fail_and_repeat(home: &Home, line: &str, failure: &DiskFailure, is_done: &str) -> String {
    let command = || {
        let mut command = home.command(&Vec::from_iter(line.split(' ')));
        command.current_dir(home.path());
        command
    };
    let mut failing = command();
    failure.inject(&mut failing);
    failure.arm();
    let first = decode_output(failing.output().unwrap());
    if first.code != 0 {
        assert!(!failure.is_full || first.err.contains("space"), "{}", first.err);
        let second = decode_output(command().output().unwrap());
        assert!(second.code == 0 || second.err.contains(is_done), "{}", second.err);
    }
    first.err
}

#[test]
fn a_restore_into_a_new_or_an_empty_directory() {
    let home = saved_cluster(1);
    for prepare in ["rm -r default", "rm -r default; mkdir -m 700 default"] {
        at_every_step(29, |failure| {
            shell(&home, prepare);
            let restore = "snapshot restore .backup -n 1 --no-start";
            let stderr = fail_and_repeat(&home, restore, failure, "exists");
            assert_starts_with_its_key(&home);
            shell(&home, "! ls -d .default.restoring-* 2>/dev/null");
            stderr
        });
    }
}

fn fail_recovery(line: &str) {
    let home = saved_cluster(2);
    shell(&home, "rm -r .saved/nodes/2/log");
    at_every_step(23, |failure| {
        shell(&home, RESET);
        let stderr = fail_and_repeat(&home, line, failure, "nothing is lost");
        assert_starts_with_its_key(&home);
        stderr
    });
}

#[test]
fn a_recovery() {
    fail_recovery("cluster recover --from 1 --yes");
}

#[test]
fn a_recovery_with_a_jump_of_the_revision() {
    fail_recovery("cluster recover --from 1 --yes --bump-revision 1000 --mark-compacted");
}

#[test]
fn the_restore_and_the_recovery_of_a_standalone_node() {
    let home = saved_cluster(1);
    let address = new_host();
    let host = format!("{address}:{PEER_PORT}");
    let get = ["--endpoints", &format!("{address}:{CLIENT_PORT}"), "get", "a"];
    let restore = format!("snapshot restore .backup --data {host} --host {host}");
    let recover = format!("cluster recover --data {host} --force --yes");
    for (line, remove) in [(restore, "*"), (recover, "/recovery-*")] {
        at_every_step(19, |failure| {
            shell(&home, &format!("rm -rf {host}{remove}"));
            let stderr = fail_and_repeat(&home, &line, failure, "has a log");
            let _node = StandaloneNode::start(&home, &host, &["--peers", &host]);
            wait_until("the key is lost", || home.run(&get).out == "kept\n");
            stderr
        });
    }
}
