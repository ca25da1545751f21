//! Rescues, restores and recoveries that meet a crash or a full disk. The storage crate's tests do
//! the same for repairs, and add power cuts.

use std::os::unix::net::UnixStream;

use nix::sys::signal::Signal;

use super::file_accidents::{kvnode, shell, stop_and_keep_ports};
use crate::support::cluster::hosts::Host;
use crate::support::failing_disk::{DiskFailure, at_every_step};
use crate::support::{Background, CommandOutput, TestCluster, decode_output, wait_until};

/// Replaces the stopped cluster with its copy.
const RESET: &str = "rm -r default; cp -a .saved default";

const OLDER_DIRECTORY: &str = "rm -r $NODE; cp -a .old $NODE";

/// A node that stops removes its three sockets, and may write to its log once more.
const STEPS_BEFORE_MARKER: usize = 6;

/// Returns a stopped cluster with the key `a`, its copy `.saved` and its backup `.backup`. `.old`
/// is the directory of node 1 from before that write.
fn saved_cluster(nodes: u32) -> TestCluster {
    let cluster = TestCluster::local(nodes);
    shell(&cluster, "cp -a default/nodes/1 .old");
    cluster.ok("put a kept --node 1");
    cluster.ok(&["snapshot", "save", &cluster.file(".backup")]);
    stop_and_keep_ports(&cluster);
    shell(&cluster, "cp -a default .saved");
    cluster
}

fn assert_starts_with_its_key(cluster: &TestCluster) {
    cluster.ok("cluster up");
    assert_eq!(cluster.ok("get a"), "kept\n");
    cluster.ok("cluster down");
}

/// Stops a node right after `accident`, and returns its output.
fn stop_after(
    cluster: &TestCluster,
    accident: &str,
    failure: Option<&DiskFailure>,
) -> CommandOutput {
    shell(cluster, RESET);
    let mut command = kvnode(cluster);
    failure.inspect(|it| it.inject(&mut command));
    let node = Background::start(command);
    cluster.eventually_ok("get a");
    let pid = node.pid();
    shell(cluster, &format!("kill -STOP {pid}"));
    failure.inspect(|it| it.arm());
    shell(cluster, &format!("NODE=default/nodes/1; {accident}; kill {pid}; kill -CONT {pid}"));
    node.wait_for_exit()
}

/// After a rescue from an older copy has failed, the node has its data or refuses the copy.
fn fail_rescue(accident: &str) {
    let cluster = saved_cluster(1);
    at_every_step(15, |failure| {
        let stopped = stop_after(&cluster, accident, Some(failure));
        let has_marker =
            "find default -name '*.required-end' -o -name '*.incomplete.seg' | grep -q .";
        let is_marked = cluster.in_directory(cluster.path()).shell(has_marker).code == 0;
        if !is_marked && stopped.code != 0 {
            // The node has not got as far as its first change, as if it had been killed earlier.
            assert!(failure.step <= STEPS_BEFORE_MARKER, "{}", stopped.err);
            return stopped.err;
        }
        let started = cluster.run("cluster up");
        if started.code == 0 {
            assert_eq!(cluster.ok("get a"), "kept\n");
        } else {
            let reasons = ["the node refuses the log", "incomplete.seg is not part of this log"];
            assert!(reasons.iter().any(|it| started.err.contains(it)), "{}", started.err);
            assert_ne!(stopped.code, 0);
            shell(&cluster, "! find default -path '*/log*set-aside*' | grep .");
        }
        cluster.ok("cluster down");
        stopped.err
    });
}

#[test]
#[ignore = "slow"]
fn the_rescue_of_an_overwritten_segment() {
    fail_rescue("cp .old/log/*.seg $NODE/log");
}

#[test]
#[ignore = "slow"]
fn the_rescue_of_a_replaced_log() {
    fail_rescue("rm -r $NODE/log; cp -a .old/log $NODE");
}

#[test]
#[ignore = "slow"]
fn the_rescue_of_a_replaced_directory() {
    fail_rescue(OLDER_DIRECTORY);
}

#[test]
fn the_start_that_finishes_a_rescue() {
    let cluster = saved_cluster(1);
    assert_eq!(stop_after(&cluster, OLDER_DIRECTORY, None).code, 0);
    shell(&cluster, "rm -r .saved; cp -a default .saved");
    at_every_step(9, |failure| {
        shell(&cluster, RESET);
        let mut command = kvnode(&cluster);
        failure.inject(&mut command);
        failure.arm();
        let mut node = Background::start(command);
        let socket = cluster.path().join("default/nodes/1/control.sock");
        wait_until("the start hangs", || {
            node.has_exited() || crate::support::at_socket(&socket, UnixStream::connect).is_ok()
        });
        if !node.has_exited() {
            node.signal(Signal::SIGKILL);
        }
        let stopped = node.wait_for_exit();
        assert_starts_with_its_key(&cluster);
        stopped.err
    });
}

/// Runs the kvctl command `line` with `failure`, and then again, as an operator would. It may then
/// refuse with `is_done`. Returns the standard error of the first run.
fn fail_and_repeat(
    cluster: &TestCluster,
    line: &str,
    failure: &DiskFailure,
    is_done: &str,
) -> String {
    let caller = cluster.in_directory(cluster.path());
    let mut failing = caller.command(line);
    failure.inject(&mut failing);
    failure.arm();
    let first = decode_output(failing.output().unwrap());
    if first.code != 0 {
        assert!(!failure.is_full || first.err.contains("space"), "{}", first.err);
        let second = caller.run(line);
        assert!(second.code == 0 || second.err.contains(is_done), "{}", second.err);
    }
    first.err
}

#[test]
#[ignore = "slow"]
fn a_restore_into_a_new_or_an_empty_directory() {
    let cluster = saved_cluster(1);
    for prepare in ["rm -r default", "rm -r default; mkdir -m 700 default"] {
        at_every_step(29, |failure| {
            shell(&cluster, prepare);
            let restore = "snapshot restore .backup -n 1 --no-start";
            let stderr = fail_and_repeat(&cluster, restore, failure, "exists");
            assert_starts_with_its_key(&cluster);
            shell(&cluster, "! ls -d .default.restoring-* 2>/dev/null");
            stderr
        });
    }
}

fn fail_recovery(line: &str) {
    let cluster = saved_cluster(2);
    shell(&cluster, "rm -r .saved/nodes/2/log");
    at_every_step(23, |failure| {
        shell(&cluster, RESET);
        let stderr = fail_and_repeat(&cluster, line, failure, "nothing is lost");
        assert_starts_with_its_key(&cluster);
        stderr
    });
}

#[test]
#[ignore = "slow"]
fn a_recovery() {
    fail_recovery("cluster recover --from 1 --yes --keep-revisions");
}

#[test]
#[ignore = "slow"]
fn a_recovery_with_a_jump_of_the_revision() {
    fail_recovery("cluster recover --from 1 --yes");
}

#[test]
#[ignore = "slow"]
fn the_restore_and_the_recovery_of_a_standalone_node() {
    let cluster = saved_cluster(1);
    let mut host = Host::standalone(&cluster, 1, "", "").remove(0);
    let get = format!("--endpoints {} get a", host.client);
    let restore = format!("snapshot restore .backup --data {} --host {}", host.name, host.peer);
    let recover = format!("cluster recover --data {} --force --yes", host.name);
    for (line, remove) in [(restore, "*"), (recover, "/recovery-*")] {
        at_every_step(19, |failure| {
            shell(&cluster, &format!("rm -rf {}{remove}", host.name));
            let stderr = fail_and_repeat(&cluster, &line, failure, "has a log");
            host.start();
            assert_eq!(cluster.eventually_ok(&get), "kept\n");
            host.kill();
            stderr
        });
    }
}
